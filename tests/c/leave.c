/* Ends with a held lock, in the way that argv[2] names. argv[1] is the server's URL. */
#include "check.h"
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <unistd.h>

/* Static and volatile, so that a leak checker finds the pointers at exit. */
static pl_client *volatile client;
static pl_lock *volatile lock;

static void *end_thread(void *unused)
{
    (void)unused;
    pthread_exit(NULL);
}

static void *wait_for_it(void *name)
{
    pl_lock *waiter = check_lock(client, name);
    pl_lock_acquire(waiter, PL_WAIT_FOREVER, NULL);
    return NULL;
}

static void exit_from_callback(void *unused, pl_status status, const char *message)
{
    (void)unused;
    (void)message;
    exit(status == PL_OK ? 0 : 1);
}

/* Exit handlers may still use the library. */
static void at_exit(void)
{
    CHECK(pl_lock_is_held(lock));
    ANSWERS(PL_OK, pl_lock_release_wait(lock, 1000, &error));
    ANSWERS(PL_OK, pl_lock_acquire(lock, 1000, &error));
    pl_lock_free(lock);
    pl_client_free(client);
}

static void *exit_here(void *unused)
{
    (void)unused;
    exit(0);
}

/* The test closes the connections all the time, and at last standard input. A SIGPIPE would end the program. */
static void write_to_closed_connections(void)
{
    CHECK(signal(SIGPIPE, SIG_DFL) != SIG_ERR);
    struct pollfd input = {STDIN_FILENO, POLLIN, 0};
    for (long long end = check_ms() + 1500; check_ms() < end || poll(&input, 1, 0) == 0;) {
        pl_lock_release(lock, NULL);
        pl_lock_acquire(lock, 500, NULL);
    }
}

/* exit() must not hang while other threads wait, run callbacks or call the library. */
static void exit_while_busy(const char *way)
{
    pthread_t thread;
    if (strcmp(way, "waiting") == 0) {
        CHECK(pthread_create(&thread, NULL, wait_for_it, "leaving") == 0);
        check_sleep(100);
        exit(0);
    } else if (strcmp(way, "callback") == 0) {
        pl_lock *other = check_lock(client, "another");
        pl_acquired_callback callback = {NULL, exit_from_callback, NULL};
        ANSWERS(PL_OK, pl_lock_acquire_start(other, PL_MODE_NONE, 1000, callback, &error));
        check_sleep(10000);
    } else if (strcmp(way, "atexit") == 0) {
        atexit(at_exit);
        exit(0);
    } else if (strcmp(way, "thread") == 0) {
        CHECK(pthread_create(&thread, NULL, exit_here, NULL) == 0);
        pthread_join(thread, NULL);
    } else if (strcmp(way, "sigpipe") == 0) {
        write_to_closed_connections();
        exit(0);
    } else if (strcmp(way, "killed") == 0) {
        raise(SIGTERM);
    }
    CHECK(!"unknown way");
}

int main(int argc, char **argv)
{
    CHECK(argc == 3);
    client = check_client(argv[1]);
    lock = check_lock(client, "leaving");
    ANSWERS(PL_OK, pl_lock_acquire(lock, 1000, &error));
    check_ask("held");
    pthread_t thread;
    CHECK(pthread_create(&thread, NULL, end_thread, NULL) == 0 && pthread_join(thread, NULL) == 0);
    if (strcmp(argv[2], "return") == 0)
        return 0;
    if (strcmp(argv[2], "exit") == 0)
        exit(0);
    if (strcmp(argv[2], "_exit") == 0)
        _exit(0);
    if (strcmp(argv[2], "pthread_exit") == 0)
        pthread_exit(NULL);
    if (strcmp(argv[2], "abort") == 0)
        abort();
    exit_while_busy(argv[2]);
}
