/* Asynchronous acquires and releases, the event queue and verification. argv[1] is the server's URL. */
#include "check.h"
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdint.h>

static atomic_int calls, drops, last_status;

static void on_end(void *context, pl_status status, const char *message)
{
    CHECK(context == &calls && (message[0] == '\0') == (status == PL_OK));
    atomic_store(&last_status, (int)status);
    atomic_fetch_add(&calls, 1);
}

static void on_drop(void *context)
{
    CHECK(context == &calls);
    atomic_fetch_add(&drops, 1);
}

static const pl_acquired_callback callback = {&calls, on_end, on_drop};
static const pl_acquired_callback nobody = {NULL, NULL, NULL};

static void await(atomic_int *number, int wanted)
{
    for (int i = 0; i < 5000 && atomic_load(number) != wanted; i++)
        check_sleep(1);
    CHECK(atomic_load(number) == wanted);
}

static int is_raised(int fd)
{
    struct pollfd entry = {.fd = fd, .events = POLLIN, .revents = 0};
    return poll(&entry, 1, 0);
}

static pl_event *next(pl_client *client)
{
    pl_event *event = NULL;
    ANSWERS(PL_OK, pl_client_next_event(client, 5000, &event, &error));
    CHECK(event != NULL);
    return event;
}

static void wrong_arguments(pl_client *client, pl_lock *lock)
{
    int fd = -1;
    pl_event *event = (pl_event *)&check_poison;
    ANSWERS(PL_INVALID, pl_client_event_fd(NULL, &fd, &error));
    ANSWERS(PL_INVALID, pl_client_event_fd(client, NULL, &error));
    ANSWERS(PL_INVALID, pl_client_event_fd((pl_client *)lock, &fd, &error));
    ANSWERS(PL_INVALID, pl_client_next_event(NULL, 0, &event, &error));
    ANSWERS(PL_INVALID, pl_client_next_event(client, 0, NULL, &error));
    ANSWERS(PL_INVALID, pl_client_next_event(client, PL_DEFAULT, &event, &error));
    ANSWERS(PL_INVALID, pl_client_next_event(client, INT64_MAX, &event, &error));
    CHECK(fd == -1 && event == (pl_event *)&check_poison);

    CHECK(pl_event_type_of(NULL) == 0 && pl_event_lock(NULL) == NULL && pl_event_count(NULL) == 0);
    CHECK(pl_event_name(NULL)[0] == '\0' && pl_event_message(NULL)[0] == '\0');
    CHECK(pl_event_status(NULL) == PL_OK && pl_event_loss_reason(NULL) == 0);
    CHECK(pl_event_type_of((pl_event *)lock) == 0);
    pl_event_free(NULL);
    pl_event_free((pl_event *)lock);

    ANSWERS(PL_INVALID, pl_lock_verify(NULL, 1, &error));
    ANSWERS(PL_INVALID, pl_lock_verify(lock, -1, &error));
    ANSWERS(PL_NOT_HELD, pl_lock_verify(lock, 1, &error));
    CHECK(pl_lock_verified_age(NULL) == -1 && pl_lock_verified_age(lock) == -1);
    ANSWERS(PL_INVALID, pl_lock_set_data(NULL, NULL, &error));
    CHECK(pl_lock_data(NULL) == NULL && pl_lock_data(lock) == NULL);

    /* A refused call drops its callback without calling it. */
    ANSWERS(PL_INVALID, pl_lock_acquire_start(NULL, PL_MODE_NONE, 1, callback, &error));
    ANSWERS(PL_INVALID, pl_lock_acquire_start(lock, 7, 1, callback, &error));
    ANSWERS(PL_INVALID, pl_lock_acquire_start(lock, PL_MODE_NONE, -7, callback, &error));
    ANSWERS(PL_INVALID, pl_lock_acquire_start(lock, PL_MODE_NONE, 1, nobody, &error));
    CHECK(atomic_load(&calls) == 0 && atomic_load(&drops) == 3);
    atomic_store(&drops, 0);
}

static void callbacks(pl_client *client, pl_lock *lock)
{
    ANSWERS(PL_OK, pl_lock_acquire_start(lock, PL_MODE_EXCLUSIVE, 5000, callback, &error));
    await(&drops, 1);
    CHECK(atomic_load(&calls) == 1 && atomic_load(&last_status) == PL_OK);
    CHECK(pl_lock_is_held(lock));
    ANSWERS(PL_ACTIVE, pl_lock_acquire_start(lock, PL_MODE_NONE, 1, callback, &error));
    CHECK(atomic_load(&calls) == 1 && atomic_load(&drops) == 2);

    pl_lock *rival = check_lock(client, pl_lock_name(lock));
    ANSWERS(PL_OK, pl_lock_acquire_start(rival, PL_MODE_SHARED, 50, callback, &error));
    await(&drops, 3);
    CHECK(atomic_load(&calls) == 2 && atomic_load(&last_status) == PL_TIMEOUT);
    ANSWERS(PL_OK, pl_lock_acquire_start(rival, PL_MODE_NONE, PL_WAIT_FOREVER, callback, &error));
    pl_lock_cancel(rival);
    await(&drops, 4);
    CHECK(atomic_load(&calls) == 3 && atomic_load(&last_status) == PL_CANCELLED);
    ANSWERS(PL_OK, pl_lock_acquire_start(rival, PL_MODE_NONE, PL_DEFAULT, callback, &error));
    pl_lock_free(rival);
    await(&drops, 5);
    CHECK(atomic_load(&calls) == 3);
    ANSWERS(PL_OK, pl_lock_release_wait(lock, 1000, &error));
}

static void events(pl_client *client, pl_lock *lock)
{
    int fd, again, number = 7;
    ANSWERS(PL_OK, pl_client_event_fd(client, &fd, &error));
    ANSWERS(PL_OK, pl_client_event_fd(client, &again, &error));
    CHECK(fd == again && fcntl(fd, F_GETFD) == FD_CLOEXEC && !is_raised(fd));
    ANSWERS(PL_OK, pl_lock_set_data(lock, &number, &error));

    ANSWERS(PL_OK, pl_lock_acquire_start(lock, PL_MODE_NONE, 5000, nobody, &error));
    pl_event *event = next(client);
    CHECK(pl_event_type_of(event) == PL_EVENT_ACQUIRED && pl_event_status(event) == PL_OK);
    CHECK(pl_event_lock(event) == lock && pl_lock_data(pl_event_lock(event)) == &number);
    CHECK(strcmp(pl_event_name(event), pl_lock_name(lock)) == 0 && !is_raised(fd));
    pl_event_free(event);
    CHECK(pl_event_type_of(event) == 0);

    ANSWERS(PL_OK, pl_lock_verify(lock, 5000, &error));
    long long age = pl_lock_verified_age(lock);
    CHECK(age >= 0 && age < 2000);
    char order[256] = "kill ", *name = order + 5;
    ANSWERS(PL_OK, pl_lock_client_name(lock, name, sizeof order - 5, &error));
    check_ask(order);
    event = next(client);
    CHECK(pl_event_type_of(event) == PL_EVENT_LOST && pl_event_status(event) == PL_LOST);
    CHECK(pl_event_loss_reason(event) == PL_LOSS_DISCONNECTED);
    CHECK(pl_event_message(event)[0] != '\0');
    pl_event_free(event);
    ANSWERS(PL_LOST, pl_lock_verify(lock, 1, &error));
    CHECK(pl_lock_verified_age(lock) == -1);

    /* Freeing a lock removes its events. */
    ANSWERS(PL_OK, pl_lock_acquire_start(lock, PL_MODE_NONE, 5000, nobody, &error));
    for (int i = 0; i < 5000 && !is_raised(fd); i++)
        check_sleep(1);
    CHECK(is_raised(fd));
    pl_lock_free(lock);
    CHECK(!is_raised(fd));
    ANSWERS(PL_OK, pl_client_next_event(client, 0, &event, &error));
    CHECK(event == NULL);
    ANSWERS(PL_INVALID, pl_lock_acquire_start(lock, PL_MODE_NONE, 1, nobody, &error));
}

static void *wait_for_event(void *client)
{
    pl_event *event;
    ANSWERS(PL_INVALID, pl_client_next_event(client, PL_WAIT_FOREVER, &event, &error));
    return NULL;
}

/* pl_lock_acquire_begin: a free lock is held at once, without an event. Otherwise an event follows. */
static void begin_without_event(pl_client *client)
{
    bool held = false;
    pl_lock *lock = check_lock(client, "begun"), *other = check_lock(client, "begun");
    ANSWERS(PL_INVALID, pl_lock_acquire_begin(NULL, PL_MODE_NONE, 1, &held, &error));
    ANSWERS(PL_INVALID, pl_lock_acquire_begin(lock, PL_MODE_NONE, 1, NULL, &error));
    ANSWERS(PL_INVALID, pl_lock_acquire_begin(lock, 7, 1, &held, &error));
    ANSWERS(PL_INVALID, pl_lock_acquire_begin(lock, PL_MODE_NONE, -7, &held, &error));
    CHECK(!pl_lock_is_held(lock));

    for (int i = 0; i < 3; i++) {
        ANSWERS(PL_OK, pl_lock_acquire_begin(lock, PL_MODE_NONE, 5000, &held, &error));
        if (!held) { /* The server was slow, so an event follows. */
            pl_event *event = next(client);
            CHECK(pl_event_type_of(event) == PL_EVENT_ACQUIRED && pl_event_status(event) == PL_OK);
            pl_event_free(event);
        }
        CHECK(pl_lock_is_held(lock));
        ANSWERS(PL_ACTIVE, pl_lock_acquire_begin(lock, PL_MODE_NONE, 5000, &held, &error));
        if (i < 2)
            ANSWERS(PL_OK, pl_lock_release(lock, &error));
    }

    held = true;
    ANSWERS(PL_OK, pl_lock_acquire_begin(other, PL_MODE_NONE, PL_WAIT_FOREVER, &held, &error));
    CHECK(!held && !pl_lock_is_held(other));
    ANSWERS(PL_OK, pl_lock_release(lock, &error));
    pl_event *event = next(client);
    CHECK(pl_event_type_of(event) == PL_EVENT_ACQUIRED && pl_event_lock(event) == other);
    CHECK(pl_event_status(event) == PL_OK && pl_lock_is_held(other));
    pl_event_free(event);

    held = true;
    ANSWERS(PL_OK, pl_lock_acquire_begin(lock, PL_MODE_NONE, PL_WAIT_FOREVER, &held, &error));
    CHECK(!held);
    pl_lock_cancel(lock);
    event = next(client);
    CHECK(pl_event_lock(event) == lock && pl_event_status(event) == PL_CANCELLED);
    pl_event_free(event);
    ANSWERS(PL_OK, pl_client_next_event(client, 0, &event, &error));
    CHECK(event == NULL);
    pl_lock_free(lock);
    pl_lock_free(other);
}

/* After a stall of 100 ms, a release of these locks asks the server. No stall loses them. */
enum kind { PLAIN, PERIOD, SET, PERMIT, KINDS };
enum { LONG_MS = 20000 };

static pl_lock *new_of_kind(pl_client *client, enum kind kind, const char *test)
{
    char name[64], second[64];
    snprintf(name, sizeof name, "%s-%d", test, (int)kind);
    snprintf(second, sizeof second, "%s-second", test);
    const char *names[] = {name, second};
    const pl_mode modes[] = {PL_MODE_EXCLUSIVE, PL_MODE_EXCLUSIVE};
    pl_lock *lock = NULL;
    pl_lock_options *options = NULL;
    ANSWERS(PL_OK, pl_lock_options_new(&options, &error));
    ANSWERS(PL_OK, pl_lock_options_set_session_timeout(options, 60000, &error));
    ANSWERS(PL_OK, pl_lock_options_set_unavailable_timeout(options, 200, &error));
    ANSWERS(PL_OK, pl_lock_options_set_hold_at_least(options, kind == PERIOD ? 3600000 : 0, &error));
    if (kind == SET)
        ANSWERS(PL_OK, pl_lockset_new(client, names, modes, 2, options, &lock, &error));
    else if (kind == PERMIT)
        ANSWERS(PL_OK, pl_semaphore_new(client, name, 1, options, &lock, &error));
    else
        ANSWERS(PL_OK, pl_lock_new(client, name, options, &lock, &error));
    pl_lock_options_free(options);
    return lock;
}

/* The verify makes sure that a period has reached the server. */
static pl_hold take(pl_lock *lock)
{
    pl_hold hold = 0;
    ANSWERS(PL_OK, pl_hold_acquire(lock, PL_MODE_NONE, LONG_MS, &hold, &error));
    ANSWERS(PL_OK, pl_hold_verify(lock, hold, LONG_MS, &error));
    return hold;
}

static void stall(void)
{
    check_ask("stop");
    check_sleep(150);
}

/* Skips the trouble that an acquire reports on a busy machine. */
static pl_event *next_result(pl_client *client, int64_t timeout_ms)
{
    pl_event *event = NULL;
    do {
        pl_event_free(event);
        ANSWERS(PL_OK, pl_client_next_event(client, timeout_ms, &event, &error));
    } while (pl_event_type_of(event) == PL_EVENT_TROUBLE);
    return event;
}

static bool reports(pl_client *client, pl_lock *lock, pl_event_type type, pl_status status)
{
    pl_event *event = next_result(client, LONG_MS);
    bool is_right = pl_event_type_of(event) == type && pl_event_status(event) == status && pl_event_lock(event) == lock &&
                    (pl_event_message(event)[0] == '\0') == (status == PL_OK) &&
                    (type == PL_EVENT_LOST || pl_event_hold(event) == pl_lock_latest_hold(lock));
    if (!is_right)
        fprintf(stderr, "%s: event %d: %s\n", pl_lock_name(lock), (int)pl_event_type_of(event), pl_event_message(event));
    pl_event_free(event);
    return is_right;
}

/* Only a period still keeps others out. */
static void check_released(pl_client *client, enum kind kind, const char *test)
{
    pl_lock *rival = new_of_kind(client, kind, test);
    if (kind == PERIOD)
        ANSWERS(PL_LOCKED, pl_lock_try_acquire(rival, &error));
    else
        take(rival);
    pl_lock_free(rival);
    CHECK(next_result(client, 0) == NULL);
}

static void refused_calls_keep_the_lock(const char *url)
{
    bool pending;
    int fd;
    pl_client *client = check_client(url);
    pl_lock *lock = new_of_kind(client, PLAIN, "refused");
    pl_hold hold = take(lock);
    ANSWERS(PL_INVALID, pl_hold_verify_begin(lock, hold, 1, &pending, &error));
    ANSWERS(PL_INVALID, pl_hold_release_begin(lock, hold, &pending, &error));
    ANSWERS(PL_INVALID, pl_hold_release_wait_begin(lock, hold, 1, &pending, &error));
    ANSWERS(PL_INVALID, pl_hold_release_unused_begin(lock, hold, &pending, &error));
    ANSWERS(PL_OK, pl_client_event_fd(client, &fd, &error));
    ANSWERS(PL_INVALID, pl_hold_release_begin(NULL, hold, &pending, &error));
    ANSWERS(PL_INVALID, pl_hold_release_begin(lock, hold, NULL, &error));
    ANSWERS(PL_INVALID, pl_hold_release_wait_begin(lock, hold, -1, &pending, &error));
    ANSWERS(PL_NOT_HELD, pl_hold_release_begin(lock, 0, &pending, &error));
    CHECK(pl_hold_is_held(lock, hold) && !is_raised(fd) && pl_event_hold(NULL) == 0);
    pl_lock_free(lock);
    pl_client_free(client);
}

static void results_follow_a_stall(pl_client *client, enum kind kind)
{
    bool pending = false;
    pl_lock *lock = new_of_kind(client, kind, "stall");
    pl_hold hold = take(lock);
    stall();
    ANSWERS(PL_OK, pl_hold_verify_begin(lock, hold, 100, &pending, &error));
    CHECK(pending && reports(client, lock, PL_EVENT_VERIFIED, PL_TIMEOUT));
    ANSWERS(PL_OK, pl_hold_verify_begin(lock, hold, LONG_MS, &pending, &error));
    CHECK(pending && next_result(client, 20) == NULL);
    check_ask("continue");
    CHECK(reports(client, lock, PL_EVENT_VERIFIED, PL_OK));

    stall();
    /* Within a period a plain release waits only for a second, which a busy machine can use up. */
    if (kind == PERIOD)
        ANSWERS(PL_OK, pl_hold_release_wait_begin(lock, hold, LONG_MS, &pending, &error));
    else
        ANSWERS(PL_OK, pl_hold_release_begin(lock, hold, &pending, &error));
    CHECK(pending && next_result(client, 20) == NULL);
    check_ask("continue");
    CHECK(reports(client, lock, PL_EVENT_RELEASED, PL_OK));
    ANSWERS(PL_NOT_HELD, pl_hold_release_begin(lock, hold, &pending, &error));
    check_released(client, kind, "stall");
    pl_lock_free(lock);
}

static void a_release_goes_on_after_its_timeout(pl_client *client, enum kind kind)
{
    bool pending = false;
    pl_lock *lock = new_of_kind(client, kind, "late");
    pl_hold hold = take(lock);
    stall();
    ANSWERS(PL_OK, pl_hold_release_wait_begin(lock, hold, 100, &pending, &error));
    CHECK(pending && reports(client, lock, PL_EVENT_RELEASED, PL_TIMEOUT));
    check_ask("continue");
    check_released(client, kind, "late");
    pl_lock_free(lock);
}

static void a_freed_lock_is_released_without_an_event(pl_client *client, enum kind kind)
{
    bool pending = false;
    pl_lock *lock = new_of_kind(client, kind, "freed");
    pl_hold hold = take(lock);
    stall();
    ANSWERS(PL_OK, pl_hold_verify_begin(lock, hold, LONG_MS, &pending, &error));
    ANSWERS(PL_OK, pl_hold_release_begin(lock, hold, &pending, &error));
    CHECK(pending);
    pl_lock_free(lock);
    check_ask("continue");
    check_released(client, kind, "freed");
}

static void blocking_calls_cause_no_event(pl_client *client, enum kind kind)
{
    pl_lock *lock = new_of_kind(client, kind, "blocking");
    ANSWERS(PL_OK, pl_hold_release_unused(lock, take(lock), &error));
    ANSWERS(PL_OK, pl_hold_release_wait(lock, take(lock), LONG_MS, &error));
    CHECK(next_result(client, 20) == NULL);
    pl_lock_free(lock);
}

static void a_known_loss_is_returned_at_once(pl_client *client, enum kind kind)
{
    bool pending = false;
    pl_lock *lock = new_of_kind(client, kind, "lost");
    pl_hold hold = take(lock);
    check_ask("kill subscribers");
    CHECK(reports(client, lock, PL_EVENT_LOST, PL_LOST));
    ANSWERS(PL_LOST, pl_hold_verify_begin(lock, hold, LONG_MS, &pending, &error));
    ANSWERS(PL_LOST, pl_hold_release_begin(lock, hold, &pending, &error));
    CHECK(!pending && next_result(client, 20) == NULL);
    pl_lock_free(lock);
}

static void a_loss_comes_before_the_result(pl_client *client)
{
    bool pending = false;
    pl_lock *lock = check_lock(client, "silent");
    pl_hold hold = take(lock);
    stall();
    ANSWERS(PL_OK, pl_hold_verify_begin(lock, hold, LONG_MS, &pending, &error));
    CHECK(pending && reports(client, lock, PL_EVENT_LOST, PL_LOST));
    CHECK(reports(client, lock, PL_EVENT_VERIFIED, PL_LOST));
    check_ask("continue");
    pl_lock_free(lock);
}

static void an_unused_period_is_given_back(pl_client *client)
{
    bool pending = true;
    pl_lock *lock = new_of_kind(client, PERIOD, "unused");
    ANSWERS(PL_OK, pl_hold_release_unused_begin(lock, take(lock), &pending, &error));
    CHECK(!pending);
    pl_hold hold = take(lock);
    check_ask("kill subscribers");
    CHECK(reports(client, lock, PL_EVENT_LOST, PL_LOST));
    stall();
    ANSWERS(PL_OK, pl_hold_release_unused_begin(lock, hold, &pending, &error));
    check_ask("continue");
    CHECK(pending && reports(client, lock, PL_EVENT_RELEASED, PL_LOST));
    take(lock);
    pl_lock_free(lock);
}

static void verify_and_release_by_events(const char *url)
{
    int fd;
    pl_client *client = check_client(url);
    ANSWERS(PL_OK, pl_client_event_fd(client, &fd, &error));
    for (enum kind kind = PLAIN; kind < KINDS; kind++) {
        results_follow_a_stall(client, kind);
        a_release_goes_on_after_its_timeout(client, kind);
        a_freed_lock_is_released_without_an_event(client, kind);
        blocking_calls_cause_no_event(client, kind);
        a_known_loss_is_returned_at_once(client, kind);
    }
    a_loss_comes_before_the_result(client);
    an_unused_period_is_given_back(client);
    pl_client_free(client);
}

static void free_while_waiting(pl_client *client)
{
    int fd;
    pthread_t thread;
    ANSWERS(PL_OK, pl_client_event_fd(client, &fd, &error));
    CHECK(pthread_create(&thread, NULL, wait_for_event, client) == 0);
    check_sleep(50);
    pl_client_free(client);
    CHECK(pthread_join(thread, NULL) == 0);
    CHECK(fcntl(fd, F_GETFD) == -1 && errno == EBADF);
    ANSWERS(PL_INVALID, pl_client_event_fd(client, &fd, &error));
}

/* Makes and frees far more locks than it takes to reuse a handle. Returns whether one of them had this handle. */
static bool is_reused(const pl_client *client, const pl_lock *freed)
{
    bool is_found = false;
    for (int i = 0; i < 3000; i++) {
        pl_lock *other = check_lock(client, "other");
        is_found |= other == freed;
        pl_lock_free(other);
    }
    return is_found;
}

static void an_event_never_leads_to_a_newer_lock(const char *url)
{
    int fd;
    pl_client *client = check_client(url);
    pl_lock *locks[2] = {check_lock(client, "late"), NULL};
    ANSWERS(PL_OK, pl_semaphore_new(client, "late permit", 2, NULL, &locks[1], &error));
    ANSWERS(PL_OK, pl_client_event_fd(client, &fd, &error));
    for (int i = 0; i < 2; i++) {
        ANSWERS(PL_OK, pl_lock_acquire_start(locks[i], PL_MODE_NONE, 60000, nobody, &error));
        pl_event *grant = next(client);
        pl_lock_free(locks[i]);
        CHECK(pl_event_lock(grant) == locks[i] && !is_reused(client, locks[i]));
        pl_event_free(grant);
        /* A handle that was never reused would be a leak. */
        CHECK(is_reused(client, locks[i]));
    }
    pl_client_free(client);
}

int main(int argc, char **argv)
{
    CHECK(argc == 2);
    pl_client *client = check_client(argv[1]);
    pl_lock *lock = check_lock(client, "events");
    wrong_arguments(client, lock);
    callbacks(client, lock);
    events(client, lock);
    begin_without_event(client);
    free_while_waiting(client);
    refused_calls_keep_the_lock(argv[1]);
    verify_and_release_by_events(argv[1]);
    an_event_never_leads_to_a_newer_lock(argv[1]);
    return 0;
}
