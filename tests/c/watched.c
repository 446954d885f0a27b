/* A program for a user's sanitizer or valgrind: only grants and callbacks order its data. The second argument adds a fault. */
#include "check.h"
#include <pthread.h>
#include <stdatomic.h>

static long guarded, passed;
/* Relaxed, so that it gives the sanitizer no order. */
static atomic_int stage;

static void reach(int next) { atomic_store_explicit(&stage, next, memory_order_relaxed); }

static void await(int wanted)
{
    while (atomic_load_explicit(&stage, memory_order_relaxed) != wanted)
        check_sleep(1);
}

static void *count(void *client)
{
    /* Under valgrind, a busy machine can use up the default session timeout. */
    pl_lock_options *options;
    pl_lock *lock;
    ANSWERS(PL_OK, pl_lock_options_new(&options, &error));
    ANSWERS(PL_OK, pl_lock_options_set_session_timeout(options, 120000, &error));
    ANSWERS(PL_OK, pl_lock_new(client, "counter", options, &lock, &error));
    pl_lock_options_free(options);
    for (int round = 0; round < 10; round++) {
        ANSWERS(PL_OK, pl_lock_acquire(lock, PL_WAIT_FOREVER, &error));
        guarded++;
        ANSWERS(PL_OK, pl_lock_release(lock, &error));
    }
    pl_lock_free(lock);
    return NULL;
}

static void on_grant(void *context, pl_status status, const char *message)
{
    CHECK(status == PL_OK && strlen(message) == 0);
    reach(1);
    await(2);
    ++*(long *)context;
}

static void on_term(void *context, const pl_term *term)
{
    *(long *)context += term->kind;
    reach(3);
}

int main(int argc, char **argv)
{
    CHECK(argc == 3);
    pl_client *client = check_client(argv[1]);
    pthread_t threads[3];
    for (int i = 0; i < 3; i++)
        CHECK(pthread_create(&threads[i], NULL, count, client) == 0);
    for (int i = 0; i < 3; i++)
        pthread_join(threads[i], NULL);
    CHECK(guarded == 30);

    for (int round = 0; round < 5; round++) {
        pl_lock *lock = check_lock(client, "called");
        const pl_acquired_callback callback = {&passed, on_grant, NULL};
        passed = 1;
        ANSWERS(PL_OK, pl_lock_acquire_start(lock, PL_MODE_NONE, PL_WAIT_FOREVER, callback, &error));
        await(1);
        if (strcmp(argv[2], "race") == 0)
            passed = 2;
        reach(2);
        pl_lock_free(lock);
        CHECK(passed >= 2);
        if (strcmp(argv[2], "leak") == 0)
            check_lock(client, "forgotten");
    }

    pl_election *election;
    const pl_term_callback callback = {&passed, on_term, NULL};
    passed = 0;
    ANSWERS(PL_OK, pl_election_new(client, "lead", NULL, PL_WAIT_FOREVER, callback, &election, &error));
    await(3);
    pl_election_free(election);
    CHECK(passed == PL_TERM_BEGAN + PL_TERM_RESIGNED);
    pl_client_free(client);
    return 0;
}
