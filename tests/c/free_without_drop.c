/* Without a drop, a free waits for a running callback of its own lock, and for no other. */
#include "check.h"

#include <stdatomic.h>
#include <unistd.h>

enum { LOCKS = 50, SLOW_MS = 50 };

static atomic_bool goes_on = true;
static atomic_int calls;
static atomic_bool is_telling;
static atomic_llong told_at;

static void ignore(void *context, pl_status status, const char *message)
{
    (void)context, (void)status, (void)message;
}

/* Keeps the callback thread busy, but never for as long as a free would wait. */
static void work(void *lock, pl_status status, const char *message)
{
    (void)status, (void)message;
    ++calls;
    check_sleep(SLOW_MS);
    pl_lock_release(lock, NULL);
    if (goes_on)
        pl_lock_acquire_start(lock, PL_MODE_EXCLUSIVE, PL_WAIT_FOREVER, (pl_acquired_callback){lock, work, NULL}, NULL);
}

static void remove_itself(void *lock, const pl_loss *loss)
{
    (void)loss;
    pl_lock_on_lost(lock, (pl_lost_callback){NULL, NULL, NULL}, NULL);
    is_telling = true;
    check_sleep(SLOW_MS);
    told_at = check_ms();
}

static void free_beside_slow_callbacks(const pl_client *client)
{
    pl_lock *holder = check_lock(client, "busy");
    pl_lock *workers[] = {check_lock(client, "one"), check_lock(client, "other")};
    pl_lock *waiters[LOCKS];

    ANSWERS(PL_OK, pl_lock_acquire(holder, PL_WAIT_FOREVER, &error));
    for (int i = 0; i < LOCKS; i++) {
        const pl_acquired_callback callback = {NULL, ignore, NULL};
        waiters[i] = check_lock(client, "busy");
        ANSWERS(PL_OK, pl_lock_acquire_start(waiters[i], PL_MODE_EXCLUSIVE, PL_WAIT_FOREVER, callback, &error));
    }
    for (int i = 0; i < 2; i++)
        work(workers[i], PL_OK, "");
    const int calls_before = calls;
    for (int i = 0; i < LOCKS; i++)
        pl_lock_free(waiters[i]);
    /* A free that waits lets at least one callback pass. */
    CHECK(calls - calls_before < LOCKS / 2);

    goes_on = false;
    for (int i = 0; i < 2; i++)
        pl_lock_free(workers[i]);
    pl_lock_free(holder);
}

static void free_during_own_callback(const pl_client *client)
{
    pl_lock_options *options = NULL;
    pl_lock *lock = NULL;

    ANSWERS(PL_OK, pl_lock_options_new(&options, &error));
    ANSWERS(PL_OK, pl_lock_options_set_hold_at_most(options, 100, &error));
    ANSWERS(PL_OK, pl_lock_new(client, "brief", options, &lock, &error));
    pl_lock_options_free(options);
    ANSWERS(PL_OK, pl_lock_on_lost(lock, (pl_lost_callback){lock, remove_itself, NULL}, &error));
    ANSWERS(PL_OK, pl_lock_acquire(lock, PL_WAIT_FOREVER, &error));
    EVENTUALLY(is_telling);
    const long long begun = check_ms();
    pl_lock_free(lock);
    /* The wait ends after 100 ms, because the callback may need a mutex of the caller. */
    CHECK(told_at != 0 || check_ms() - begun >= 100);
    EVENTUALLY(told_at != 0);
}

int main(int argc, char **argv)
{
    CHECK(argc == 2);
    alarm(300);
    pl_client *client = check_client(argv[1]);
    free_during_own_callback(client);
    free_beside_slow_callbacks(client);
    pl_client_free(client);
    return 0;
}
