/* Uses the library before and after a fork, under rules of macOS. Arguments: the URL, and "waits" or "roots". */
#include <dlfcn.h>
#include <fcntl.h>
#include <linux/futex.h>
#include <stdarg.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "check.h"

static _Thread_local int is_caller;

/* Rust parks a thread by a futex wait for the value -1. */
long syscall(long number, ...)
{
    long (*real)(long, ...) = NULL;
    long words[6];
    va_list rest;

    va_start(rest, number);
    for (int at = 0; at < 6; at++)
        words[at] = va_arg(rest, long);
    va_end(rest);
    int parks = number == SYS_futex && (words[1] & 127) == FUTEX_WAIT_BITSET && (int)words[2] == -1;
    CHECK(!(is_caller && parks));
    *(void **)&real = dlsym(RTLD_NEXT, "syscall");
    return real(number, words[0], words[1], words[2], words[3], words[4], words[5]);
}

/* CHECK_BUNDLE stands for the certificate file of macOS. The library creates no files, so there is no mode. */
int open64(const char *path, int flags, ...)
{
    const char *bundle = getenv("CHECK_BUNDLE");
    int is_bundle = bundle != NULL && strcmp(path, "/etc/ssl/cert.pem") == 0;
    return openat(AT_FDCWD, is_bundle ? bundle : path, flags, 0);
}

static void ignore_term(void *context, const pl_term *term)
{
    (void)context;
    (void)term;
}

static void wait_in_each_way(const char *url)
{
    pl_client *client = check_client(url);
    pl_lock *locks[2] = {check_lock(client, "lock"), NULL};
    pl_election *election = NULL;
    pl_term_callback callback = {NULL, ignore_term, NULL};
    int64_t round_trip = 0;

    is_caller = 1;
    ANSWERS(PL_OK, pl_client_ping(client, 60000, &round_trip, &error));
    ANSWERS(PL_OK, pl_semaphore_new(client, "permits", 3, NULL, &locks[1], &error));
    for (int at = 0; at < 2; at++) {
        ANSWERS(PL_OK, pl_lock_acquire(locks[at], -1, &error));
        ANSWERS(PL_OK, pl_lock_release(locks[at], &error));
        pl_lock_free(locks[at]);
    }
    ANSWERS(PL_OK, pl_election_new(client, "lead", NULL, -1, callback, &election, &error));
    while (!pl_election_is_leader(election))
        check_sleep(1);
    pl_election_free(election);
    pl_client_free(client);
}

static void print_trust(const char *url)
{
    pl_client *client = NULL;
    int64_t round_trip = 0;
    pl_status status = pl_client_new(url, NULL, &client, NULL);

    if (status == PL_OK)
        status = pl_client_ping(client, 60000, &round_trip, NULL);
    CHECK(status == PL_OK || status == PL_TLS);
    puts(status == PL_OK ? "trusts" : "refuses");
    fflush(stdout);
    pl_client_free(client);
}

int main(int argc, char **argv)
{
    int status = 0;

    CHECK(argc == 3);
    void (*use)(const char *) = strcmp(argv[2], "waits") == 0 ? wait_in_each_way : print_trust;
    use(argv[1]);
    if (fork() == 0) {
        use(argv[1]);
        _exit(0);
    }
    CHECK(wait(&status) > 0 && status == 0);
    return 0;
}
