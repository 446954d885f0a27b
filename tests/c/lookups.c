/* Stands in for a resolver that is slow or silent, loses a question, or forgets a name. */
#include "stress.h"
#include <dlfcn.h>
#include <netdb.h>
#include <sys/wait.h>

static atomic_bool is_slow, is_silent, loses_next, is_gone;
static atomic_int running, answered;

/* The library calls this function instead of that of the C library. */
int getaddrinfo(const char *host, const char *service, const struct addrinfo *hints,
                struct addrinfo **found)
{
    int (*real)(const char *, const char *, const struct addrinfo *, struct addrinfo **);
    void *symbol = dlsym(RTLD_NEXT, "getaddrinfo");
    memcpy(&real, &symbol, sizeof real);
    CHECK(strcmp(host, "localhost") == 0);
    CHECK(++running <= 10);
    if (atomic_exchange(&loses_next, false))
        check_sleep(10L * LONG_MS);
    if (is_slow)
        check_sleep(30);
    while (is_silent)
        check_sleep(5);
    running--;
    answered++;
    return is_gone ? EAI_NONAME : real("127.0.0.1", service, hints, found);
}

static long threads(void)
{
    char line[256];
    FILE *status = fopen("/proc/self/status", "r");
    CHECK(status != NULL);
    do
        CHECK(fgets(line, sizeof line, status) != NULL);
    while (strncmp(line, "Threads:", 8) != 0);
    fclose(status);
    return strtol(line + 8, NULL, 10);
}

static void crowd(const char *url)
{
    static atomic_int grants;
    pl_client *client = NULL;
    is_silent = true;
    for (int i = 0; i < 200; i++) {
        char name[32];
        snprintf(name, sizeof name, "job%d", i);
        if (i % 5 == 0)
            client = shared_client(url);
        start_acquire(check_lock(client, name), &grants);
    }
    /* Long enough to pass the limit, with one new look-up each second. */
    for (long long end = check_ms() + 11500; check_ms() < end;) {
        int64_t rtt_us;
        ANSWERS(PL_UNREACHABLE, pl_client_ping(client, 50, &rtt_us, &error));
        CHECK(threads() <= 16);
    }
    is_silent = false;
    AWAIT(grants == 200);
    AWAIT(threads() <= 3);
}

static void lost_question(const char *url)
{
    pl_lock *lock = NULL;
    pl_lock_options *options = NULL;
    ANSWERS(PL_OK, pl_lock_options_new(&options, &error));
    ANSWERS(PL_OK, pl_lock_options_set_reconnect(options, true, &error));
    ANSWERS(PL_OK, pl_lock_options_set_session_timeout(options, 10000, &error));
    ANSWERS(PL_OK, pl_lock_new(check_client(url), "job", options, &lock, &error));
    loses_next = true;
    ANSWERS(PL_OK, pl_lock_acquire(lock, LONG_MS, &error));

    answered = 0;
    loses_next = true;
    check_ask("kill subscribers");
    AWAIT(answered > 0);
    ANSWERS(PL_OK, pl_lock_verify(lock, LONG_MS, &error));
    CHECK(running >= 2);
}

static void forgotten_name(const char *url)
{
    pl_client *client = check_client(url);
    /* The look-up that hangs keeps the library's record of the name alive. */
    loses_next = true;
    ANSWERS(PL_OK, pl_lock_acquire(check_lock(client, "first"), LONG_MS, &error));
    is_gone = true;
    ANSWERS(PL_UNREACHABLE, pl_lock_acquire(check_lock(client, "second"), 300, &error));
}

static void questions(const char *url)
{
    pl_client *client = check_client(url);
    long long begun = check_ms();
    for (int i = 0; i < 200; i++) {
        pl_holders *holders = NULL;
        ANSWERS(PL_OK, pl_probe_holders(client, "job", LONG_MS, &holders, &error));
        pl_holders_free(holders);
    }
    CHECK(answered <= 2 + (check_ms() - begun) / 1000);
}

/* The URL names sentinels that replace a master after 4 s. */
static void outage(const char *url)
{
    pl_client *client = check_client(url);
    pl_lock *lock = check_lock(client, "first");
    ANSWERS(PL_OK, pl_lock_acquire(lock, LONG_MS, &error));
    /* By then the client has the connection on which it watches a sentinel. */
    answered = 0;
    AWAIT(answered >= 3);
    is_gone = true;
    check_sleep(6000);
    ANSWERS(PL_OK, pl_lock_verify(lock, LONG_MS, &error));
    ANSWERS(PL_UNREACHABLE, pl_lock_acquire(check_lock(client, "second"), 300, &error));
    is_gone = false;
    ANSWERS(PL_OK, pl_lock_acquire(check_lock(client, "second"), LONG_MS, &error));
}

/* Forks as soon as a look-up runs. A silent name server answers only after the fork has returned. */
static void fork_during_lookup(const char *url, atomic_bool *fault)
{
    static atomic_int grants;
    long long begun = check_ms();
    int status;
    *fault = true;
    start_acquire(check_lock(check_client(url), "job"), &grants);
    AWAIT(running > 0 || grants > 0);
    pid_t child = fork();
    CHECK(child >= 0);
    /* A fork stops waiting when the look-up has run for 100 ms. On a busy machine, that can happen to any look-up. */
    if (child == 0)
        _exit(running == 0 || check_ms() - begun >= 100 ? 0 : 1);
    CHECK(check_ms() - begun < check_at_most(500));
    *fault = false;
    CHECK(waitpid(child, &status, 0) == child && status == 0);
    AWAIT(grants == 1);
}

int main(int argc, char **argv)
{
    CHECK(argc == 4);
    alarm(90);
    if (strcmp(argv[1], "crowd") == 0)
        crowd(argv[2]);
    else if (strcmp(argv[1], "lost") == 0)
        lost_question(argv[2]);
    else if (strcmp(argv[1], "questions") == 0)
        questions(argv[2]);
    else if (strcmp(argv[1], "slow fork") == 0)
        fork_during_lookup(argv[2], &is_slow);
    else if (strcmp(argv[1], "silent fork") == 0)
        fork_during_lookup(argv[2], &is_silent);
    else if (strcmp(argv[1], "outage") == 0)
        outage(argv[2]);
    else
        forgotten_name(argv[2]);
    return 0;
}
