/* pl_lock_abandon while the server stands still: during a wait, and while a verification or a release is pending. A
 * call that waited for the server would take minutes. */
#include "check.h"

enum kind { LOCK, SEMAPHORE, SET, KINDS };
enum state { WAITING, VERIFYING, RELEASING, RELEASING_WITH_PERIOD, STATES };
enum { LOCKS = KINDS * STATES, MINUTES = 300000 };

static pl_lock *new_lock(const pl_client *client, int number)
{
    char name[32], other[32];
    const char *names[] = {name, other};
    pl_lock_options *options = NULL;
    pl_lock *lock = NULL;

    snprintf(name, sizeof name, "lock-%d", number);
    snprintf(other, sizeof other, "other-%d", number);
    ANSWERS(PL_OK, pl_lock_options_new(&options, &error));
    ANSWERS(PL_OK, pl_lock_options_set_session_timeout(options, MINUTES, &error));
    if (number % STATES == RELEASING_WITH_PERIOD)
        ANSWERS(PL_OK, pl_lock_options_set_hold_at_least(options, MINUTES, &error));
    if (number / STATES == SEMAPHORE)
        ANSWERS(PL_OK, pl_semaphore_new(client, name, 1, options, &lock, &error));
    else if (number / STATES == SET)
        ANSWERS(PL_OK, pl_lockset_new(client, names, NULL, 2, options, &lock, &error));
    else
        ANSWERS(PL_OK, pl_lock_new(client, name, options, &lock, &error));
    pl_lock_options_free(options);
    return lock;
}

static void start(pl_lock *lock)
{
    const pl_acquired_callback none = {NULL, NULL, NULL};
    ANSWERS(PL_OK, pl_lock_acquire_start(lock, PL_MODE_NONE, PL_WAIT_FOREVER, none, &error));
}

static void enter(pl_lock *lock, enum state state)
{
    const pl_hold hold = pl_lock_latest_hold(lock);
    bool pending = false;

    if (state == WAITING) {
        start(lock);
        return;
    }
    if (state == VERIFYING)
        ANSWERS(PL_OK, pl_hold_verify_begin(lock, hold, MINUTES, &pending, &error));
    else
        ANSWERS(PL_OK, pl_hold_release_wait_begin(lock, hold, MINUTES, &pending, &error));
    CHECK(pending);
}

/* Fetches the next event but those of trouble, which a new acquire may have had with the stopped server. */
static pl_event *next_event(const pl_client *client, int64_t timeout_ms)
{
    pl_event *event = NULL;
    do {
        pl_event_free(event);
        ANSWERS(PL_OK, pl_client_next_event(client, timeout_ms, &event, &error));
    } while (pl_event_type_of(event) == PL_EVENT_TROUBLE);
    return event;
}

int main(int argc, char **argv)
{
    CHECK(argc == 2);
    pl_client *client = check_client(argv[1]);
    pl_lock *locks[LOCKS];
    int fd = -1;

    ANSWERS(PL_OK, pl_client_event_fd(client, &fd, &error));
    for (int i = 0; i < LOCKS; i++) {
        locks[i] = new_lock(client, i);
        if (i % STATES != WAITING)
            ANSWERS(PL_OK, pl_lock_acquire(locks[i], 60000, &error));
    }

    check_ask("stop");
    const long long begun = check_ms();
    for (int i = 0; i < LOCKS; i++) {
        enter(locks[i], i % STATES);
        pl_lock_abandon(locks[i]);
        CHECK(!pl_lock_is_held(locks[i]));
        start(locks[i]);
    }
    CHECK(check_ms() - begun < check_at_most(200));
    check_ask("continue");

    /* Each new acquire is granted, unless the period of the released hold keeps it out. */
    for (int i = 0; i < LOCKS - KINDS; i++) {
        pl_event *event = next_event(client, 60000);
        CHECK(pl_event_type_of(event) == PL_EVENT_ACQUIRED && pl_event_status(event) == PL_OK);
        pl_event_free(event);
    }
    CHECK(next_event(client, 200) == NULL);
    for (int i = 0; i < LOCKS; i++) {
        CHECK(pl_lock_is_held(locks[i]) == (i % STATES != RELEASING_WITH_PERIOD));
        pl_lock_free(locks[i]);
    }
    pl_client_free(client);
    return 0;
}
