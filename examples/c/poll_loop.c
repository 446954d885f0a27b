/*
 * A daemon with one thread and one poll loop. It works on many shards, and each shard has a lock. It owns the shards
 * whose locks it holds. If two of these daemons run, the second takes over when the first ends or dies.
 *
 *   poll_loop URL PREFIX [LOCKS]
 *
 * The locks are PREFIX-0, PREFIX-1 and so on, 100 by default. SIGTERM and SIGINT end the program.
 */
#ifndef _GNU_SOURCE
#define _GNU_SOURCE /* for sigaction() under -std=c11 */
#endif
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <portalock.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

struct shard {
    int number;
    int owned;
};

/* The signal handler writes to this pipe, so that poll() cannot miss a signal that arrives just before it waits. */
static int signal_pipe[2];

static void on_signal(int number)
{
    const int saved = errno;
    (void)!write(signal_pipe[1], &number, sizeof number);
    errno = saved;
}

static int open_signal_pipe(void)
{
    int ends[2];
    if (pipe(ends) != 0)
        return 0;
    for (int i = 0; i < 2; i++) { /* An end must not take the number of a closed standard stream. */
        signal_pipe[i] = fcntl(ends[i], F_DUPFD_CLOEXEC, 3);
        close(ends[i]);
    }
    return signal_pipe[0] >= 0 && signal_pipe[1] >= 0;
}

static void die(const char *what, pl_error *error)
{
    fprintf(stderr, "poll_loop[%d]: %s: %s\n", (int)getpid(), what, pl_error_message(error));
    exit(1);
}

/* Starts to wait for a shard's lock, without a limit. An event reports the grant. */
static void want(pl_lock *lock)
{
    pl_acquired_callback none = {NULL, NULL, NULL};
    pl_error *error;
    if (pl_lock_acquire_start(lock, PL_MODE_EXCLUSIVE, PL_WAIT_FOREVER, none, &error) != PL_OK)
        die("cannot wait for a lock", error);
}

/* Notes whether this process owns the shard. Returns the change in the number of owned shards. */
static int own(struct shard *shard, int owned)
{
    int change = owned - shard->owned;
    shard->owned = owned;
    return change;
}

/* Handles one event. Returns the change in the number of owned shards. */
static int handle(const pl_event *event)
{
    pl_lock *lock = pl_event_lock(event);
    struct shard *shard = pl_lock_data(lock);
    switch (pl_event_type_of(event)) {
    case PL_EVENT_ACQUIRED:
        if (pl_event_status(event) != PL_OK) {
            /* A wrong password, for example, would fail again at once, and for ever. */
            if (!pl_status_retryable(pl_event_status(event))) {
                fprintf(stderr, "poll_loop[%d]: %s\n", (int)getpid(), pl_event_message(event));
                exit(1);
            }
            printf("shard %d: %s\n", shard->number, pl_event_message(event));
            want(lock);
            return 0;
        }
        return own(shard, 1);
    case PL_EVENT_LOST: {
        const int change = own(shard, 0);
        printf("shard %d is lost: %s\n", shard->number, pl_event_message(event));
        want(lock);
        return change;
    }
    case PL_EVENT_TROUBLE:
        printf("shard %d: %s; still trying\n", shard->number, pl_event_message(event));
        return 0;
    default:
        return 0;
    }
}

/* Returns whether a shard was won or lost, even if the number is the same again. */
static int handle_all(pl_client *client, int *owned)
{
    for (int changed = 0;;) {
        pl_event *event;
        pl_error *error;
        if (pl_client_next_event(client, 0, &event, &error) != PL_OK)
            die("cannot read the events", error);
        if (event == NULL)
            return changed;
        int before = *owned;
        *owned += handle(event);
        changed |= *owned != before;
        pl_event_free(event);
    }
}

int main(int argc, char **argv)
{
    if (argc < 3 || argc > 4) {
        fprintf(stderr, "usage: %s URL PREFIX [LOCKS]\n", argv[0]);
        return 64;
    }
    int count = argc > 3 ? atoi(argv[3]) : 100, fd;
    if (count < 1)
        count = 1;
    /* The pipe comes first, because the locks' connections can use up the descriptors. */
    if (!open_signal_pipe()) {
        perror("poll_loop: cannot create a pipe");
        return 1;
    }
    pl_client *client;
    pl_error *error;
    if (pl_client_new(argv[1], NULL, &client, &error) != PL_OK)
        die("cannot create the client", error);
    if (pl_client_event_fd(client, &fd, &error) != PL_OK)
        die("cannot open the event queue", error);

    pl_lock **locks = calloc((size_t)count, sizeof *locks);
    struct shard *shards = calloc((size_t)count, sizeof *shards);
    if (locks == NULL || shards == NULL)
        return 1;
    for (int i = 0; i < count; i++) {
        char name[256];
        snprintf(name, sizeof name, "%.200s-%d", argv[2], i);
        if (pl_lock_new(client, name, NULL, &locks[i], &error) != PL_OK)
            die("cannot create a lock", error);
        shards[i].number = i;
        pl_lock_set_data(locks[i], &shards[i], NULL);
        want(locks[i]);
    }

    struct sigaction action;
    memset(&action, 0, sizeof action);
    action.sa_handler = on_signal;
    action.sa_flags = SA_RESTART;
    sigaction(SIGTERM, &action, NULL);
    sigaction(SIGINT, &action, NULL);

    setvbuf(stdout, NULL, _IOLBF, 0);
    struct pollfd sources[] = {{fd, POLLIN, 0}, {signal_pipe[0], POLLIN, 0}};
    for (int owned = 0; !sources[1].revents;) {
        if (poll(sources, 2, -1) < 0 && errno != EINTR)
            return 1;
        if (handle_all(client, &owned))
            printf("poll_loop[%d] owns %d of %d shards\n", (int)getpid(), owned, count);
    }

    for (int i = 0; i < count; i++)
        pl_lock_free(locks[i]);
    pl_client_free(client);
    free(locks);
    free(shards);
    printf("poll_loop[%d] has left\n", (int)getpid());
    return 0;
}
