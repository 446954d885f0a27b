/*
 * A daemon that takes a lock for each job, and ends cleanly on SIGTERM or SIGINT: it gives up a wait, finishes a job
 * that has begun, and releases the lock.
 *
 *   shutdown URL NAME
 *
 * A signal handler must not call pl_lock_cancel. So the signals stay blocked, and the main thread takes them with sigwait.
 */
#ifndef _GNU_SOURCE
#define _GNU_SOURCE /* NOLINT: for sigwait() and kill() */
#endif
#include <poll.h>
#include <portalock.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <unistd.h>

static atomic_bool stopping, stopped;

/* Runs jobs until the daemon stops. Returns the error that has ended them before, if any. */
static void *run_jobs(void *lock)
{
    pl_error *error = NULL;
    while (!stopping) {
        pl_status status = pl_lock_acquire(lock, PL_WAIT_FOREVER, &error);
        if (status == PL_OK) {
            puts("a job begins");
            for (int step = 0; step < 10 && pl_lock_is_held(lock); step++)
                poll(NULL, 0, 10);
            status = pl_lock_release(lock, &error);
            puts(status == PL_OK ? "the job is done" : "the job has LOST the lock");
        }
        if (status != PL_OK && status != PL_CANCELLED && !pl_status_retryable(status)) {
            kill(getpid(), SIGTERM);
            break;
        }
        pl_error_free(error);
        error = NULL;
    }
    stopped = true;
    return error;
}

/* Runs on a thread of its own, so a log that stalls costs no lock. */
static void print_line(void *file, pl_log_level level, const char *line)
{
    (void)level;
    fprintf(file, "shutdown: %s\n", line);
}

static int fail(pl_error *error)
{
    fprintf(stderr, "shutdown: %s\n", pl_error_message(error));
    pl_error_free(error);
    return 1;
}

static int serve(pl_lock *lock)
{
    sigset_t signals;
    sigemptyset(&signals);
    sigaddset(&signals, SIGTERM);
    sigaddset(&signals, SIGINT);
    /* New threads inherit this mask. Those of the library block these signals anyway. */
    pthread_sigmask(SIG_BLOCK, &signals, NULL);

    pthread_t jobs;
    if (pthread_create(&jobs, NULL, run_jobs, lock) != 0) {
        fprintf(stderr, "shutdown: cannot start a thread\n");
        return 1;
    }
    int number;
    sigwait(&signals, &number);
    stopping = true;
    /* One cancel is not enough: it does nothing to an acquire that is just about to begin. */
    while (!stopped) {
        pl_lock_cancel(lock);
        poll(NULL, 0, 10);
    }
    void *error;
    pthread_join(jobs, &error);
    return error ? fail(error) : 0;
}

int main(int argc, char **argv)
{
    if (argc != 3) {
        fprintf(stderr, "usage: shutdown URL NAME\n");
        return 2;
    }
    setvbuf(stdout, NULL, _IOLBF, 0);
    pl_client *client = NULL;
    pl_lock *lock = NULL;
    pl_error *error;
    const pl_log_handler handler = {stderr, print_line, NULL};
    const bool made = pl_set_log_handler_queued(PL_LOG_WARN, handler, &error) == PL_OK &&
                      pl_client_new(argv[1], NULL, &client, &error) == PL_OK &&
                      pl_lock_new(client, argv[2], NULL, &lock, &error) == PL_OK;
    const int failed = made ? serve(lock) : fail(error);
    pl_lock_free(lock);
    pl_client_free(client);
    pl_log_flush(1000, NULL);
    return failed;
}
