/* Checks which signals the library's threads take, and suspends a caller in a signal handler, as some collectors do. */
#include "stress.h"
#include <errno.h>
#include <pthread.h>
#include <signal.h>
#include <ucontext.h>

static pthread_t main_thread;
static atomic_int lines, losses, terms;
static atomic_bool is_suspended, may_go_on;

static void check_mask(atomic_int *count)
{
    sigset_t mask;
    CHECK(pthread_sigmask(SIG_BLOCK, NULL, &mask) == 0);
    for (int number = 1; number <= SIGRTMAX; number++) {
        bool is_synchronous = number == SIGSEGV || number == SIGBUS || number == SIGFPE ||
                              number == SIGILL || number == SIGTRAP || number == SIGSYS;
        bool can_be_blocked =
            number != SIGKILL && number != SIGSTOP && (number < 32 || number >= SIGRTMIN);
        if (can_be_blocked)
            CHECK(sigismember(&mask, number) == !is_synchronous);
    }
    ++*count;
}

static void on_line(void *count, pl_log_level level, const char *message)
{
    (void)level;
    (void)message;
    if (!pthread_equal(pthread_self(), main_thread))
        check_mask(count);
}

static void on_loss(void *count, const pl_loss *loss)
{
    (void)loss;
    check_mask(count);
}

static void on_term(void *count, const pl_term *term)
{
    (void)term;
    check_mask(count);
}

static void masks(const pl_client *client)
{
    pl_log_handler handler = {&lines, on_line, NULL};
    pl_lost_callback lost = {&losses, on_loss, NULL};
    pl_term_callback told = {&terms, on_term, NULL};
    pl_election *election = NULL;
    pl_lock *lock = check_lock(client, "job");
    main_thread = pthread_self();
    ANSWERS(PL_OK, pl_set_log_handler(PL_LOG_DEBUG, handler, &error));
    ANSWERS(PL_OK, pl_lock_on_lost(lock, lost, &error));
    ANSWERS(PL_OK, pl_lock_acquire(lock, LONG_MS, &error));
    check_ask("kill subscribers");
    ANSWERS(PL_OK, pl_election_new(client, "lead", NULL, PL_WAIT_FOREVER, told, &election, &error));
    AWAIT(lines > 0 && losses > 0 && terms > 0);
}

/* Suspends the thread only if the signal has ended a wait. Elsewhere the thread may own a mutex. */
static void suspend(int number, siginfo_t *info, void *context)
{
    const mcontext_t *registers = &((ucontext_t *)context)->uc_mcontext;
#ifdef __aarch64__
    long long result = (long long)registers->regs[0];
#else
    long long result = registers->gregs[REG_RAX];
#endif
    (void)number;
    (void)info;
    while (result == -EINTR && !may_go_on) {
        is_suspended = true;
        check_sleep(2);
    }
}

static void *request(void *lock)
{
    ANSWERS(PL_OK, pl_lock_acquire(lock, LONG_MS, &error));
    ANSWERS(PL_OK, pl_lock_release(lock, &error));
    return NULL;
}

static void suspended_reader(const pl_client *client, pid_t server)
{
    struct sigaction action = {.sa_sigaction = suspend, .sa_flags = SA_SIGINFO | SA_RESTART};
    pl_lock *leader = check_lock(client, "leader");
    CHECK(sigaction(SIGUSR1, &action, NULL) == 0);
    ANSWERS(PL_OK, pl_lock_acquire(leader, LONG_MS, &error));
    /* On a busy machine, a signal can come after the caller has stopped reading. */
    for (int round = 0; round < 10; round++) {
        pthread_t caller;
        is_suspended = may_go_on = false;
        CHECK(kill(server, SIGSTOP) == 0);
        CHECK(pthread_create(&caller, NULL, request, check_lock(client, "request")) == 0);
        AWAIT(is_suspended || pthread_kill(caller, SIGUSR1) != 0);
        CHECK(kill(server, SIGCONT) == 0);
        if (round % 2 == 0)
            request(check_lock(client, "free"));
        ANSWERS(PL_OK, pl_lock_verify(leader, LONG_MS, &error));
        may_go_on = true;
        CHECK(pthread_join(caller, NULL) == 0);
    }
    ANSWERS(PL_OK, pl_lock_release(leader, &error));
}

int main(int argc, char **argv)
{
    CHECK(argc == 4);
    alarm(90);
    if (strcmp(argv[1], "mask") == 0)
        masks(check_client(argv[2]));
    else
        suspended_reader(shared_client(argv[2]), atoi(argv[3]));
    return 0;
}
