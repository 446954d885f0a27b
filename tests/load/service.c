/* service URL RATE plain|reconnect: starts RATE acquires of free locks a second, and releases each in its callback. For each line of
 * its input, it prints how many have begun, have succeeded and have failed. */
#include <portalock.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

static atomic_long begun, done, failed;

static void must(pl_status status)
{
    if (status != PL_OK) {
        abort();
    }
}

static void on_result(void *lock, pl_status status, const char *message)
{
    (void)message;
    const int is_done = status == PL_OK && pl_lock_release_nowait(lock, NULL) == PL_OK;
    atomic_fetch_add(is_done ? &done : &failed, 1);
    pl_lock_free(lock);
}

static void *answer(void *unused)
{
    while (getchar() != EOF) {
        printf("%ld %ld %ld\n", atomic_load(&begun), atomic_load(&done), atomic_load(&failed));
        (void)fflush(stdout);
    }
    _Exit(0);
    return unused;
}

int main(int count, char **words)
{
    pl_client *client = NULL;
    pl_lock_options *options = NULL;
    pthread_t answering;
    if (count != 4 || pthread_create(&answering, NULL, answer, NULL) != 0) {
        return 1;
    }
    must(pl_client_new(words[1], NULL, &client, NULL));
    must(pl_lock_options_new(&options, NULL));
    if (strcmp(words[3], "reconnect") == 0) {
        must(pl_lock_options_set_reconnect(options, 1, NULL));
        must(pl_lock_options_set_session_timeout(options, 1000, NULL));
    }
    const struct timespec gap = {.tv_nsec = 1000000000L / strtol(words[2], NULL, 10)};
    for (;;) {
        char name[32];
        pl_lock *lock = NULL;
        (void)snprintf(name, sizeof name, "c:%ld", atomic_fetch_add(&begun, 1));
        must(pl_lock_new(client, name, options, &lock, NULL));
        const pl_acquired_callback callback = {.context = lock, .call = on_result};
        must(pl_lock_acquire_start(lock, PL_MODE_EXCLUSIVE, 2000, callback, NULL));
        nanosleep(&gap, NULL);
    }
}
