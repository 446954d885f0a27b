/* pl_hold_reached_limit tells the time limit from an operator's eviction, though both are PL_LOSS_EVICTED. */
#include "check.h"

enum { LONG_MS = 60000, SHORT_MS = 50 };
enum kind { PLAIN, PERMIT, SET };

static pl_lock *limited_lock(const pl_client *client, enum kind kind, const char *name, int64_t limit_ms)
{
    pl_lock_options *options = NULL;
    pl_lock *lock = NULL;
    const char *names[] = {name, "second"};
    const pl_mode modes[] = {PL_MODE_EXCLUSIVE, PL_MODE_SHARED};
    ANSWERS(PL_OK, pl_lock_options_new(&options, &error));
    ANSWERS(PL_OK, pl_lock_options_set_hold_at_most(options, limit_ms, &error));
    ANSWERS(PL_OK, pl_lock_options_set_session_timeout(options, LONG_MS, &error));
    ANSWERS(PL_OK, pl_lock_options_set_grace(options, SHORT_MS, &error));
    if (kind == PLAIN)
        ANSWERS(PL_OK, pl_lock_new(client, name, options, &lock, &error));
    else if (kind == PERMIT)
        ANSWERS(PL_OK, pl_semaphore_new(client, name, 2, options, &lock, &error));
    else
        ANSWERS(PL_OK, pl_lockset_new(client, names, modes, 2, options, &lock, &error));
    pl_lock_options_free(options);
    return lock;
}

static pl_hold acquire(pl_lock *lock)
{
    pl_hold hold = 0;
    ANSWERS(PL_OK, pl_hold_acquire(lock, PL_MODE_NONE, LONG_MS, &hold, &error));
    return hold;
}

static void await_loss(const pl_client *client)
{
    pl_event_type type = 0;
    while (type != PL_EVENT_LOST) {
        pl_event *event = NULL;
        ANSWERS(PL_OK, pl_client_next_event(client, LONG_MS, &event, &error));
        CHECK(event != NULL);
        type = pl_event_type_of(event);
        CHECK(type != PL_EVENT_LOST || pl_event_loss_reason(event) == PL_LOSS_EVICTED);
        pl_event_free(event);
    }
}

static void the_answer_outlasts_the_release_and_the_next_hold(const pl_client *client, enum kind kind, const char *name)
{
    pl_lock *lock = limited_lock(client, kind, name, SHORT_MS);
    pl_hold first = acquire(lock);
    await_loss(client);
    CHECK(pl_hold_reached_limit(lock, first));
    ANSWERS(PL_LOST, pl_hold_release(lock, first, &error));

    pl_hold next = acquire(lock);
    await_loss(client);
    CHECK(pl_hold_reached_limit(lock, first) && pl_hold_reached_limit(lock, next));
    CHECK(!pl_hold_reached_limit(lock, 0) && !pl_hold_reached_limit(NULL, first));
    pl_lock_free(lock);
    CHECK(!pl_hold_reached_limit(lock, first));
}

static void no_other_end_counts(const pl_client *client, enum kind kind, const char *name)
{
    pl_lock *lock = limited_lock(client, kind, name, 3600000);
    pl_hold released = acquire(lock);
    CHECK(!pl_hold_reached_limit(lock, released));
    ANSWERS(PL_OK, pl_hold_release(lock, released, &error));

    pl_hold evicted = acquire(lock);
    uint32_t count = 0;
    ANSWERS(PL_OK, pl_evict(client, name, LONG_MS, &count, &error));
    await_loss(client);
    CHECK(!pl_hold_reached_limit(lock, released) && !pl_hold_reached_limit(lock, evicted));
    pl_lock_free(lock);
}

int main(int argc, char **argv)
{
    CHECK(argc >= 2);
    pl_client *client = check_client(argv[1]);
    int fd = -1;
    ANSWERS(PL_OK, pl_client_event_fd(client, &fd, &error));
    the_answer_outlasts_the_release_and_the_next_hold(client, PLAIN, "hung");
    the_answer_outlasts_the_release_and_the_next_hold(client, PERMIT, "hung-permit");
    the_answer_outlasts_the_release_and_the_next_hold(client, SET, "hung-set");
    no_other_end_counts(client, PLAIN, "evicted");
    no_other_end_counts(client, SET, "evicted-set");
    pl_client_free(client);
    return 0;
}
