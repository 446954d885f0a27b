/* Waits, holds, loses and campaigns, while tests/sweep makes a system call fail. The arguments are
 * a scene and the server's URL. At the start, the test holds the lock "x". */
#include "stress.h"

#include <poll.h>
#include <pthread.h>

static atomic_int failures, losses, terms, lost_terms, failed_campaigns;

/* One fault may fail one call of the library, which then has to work when it is repeated. */
static bool has_failed(pl_status status)
{
    CHECK(status == PL_OK || ++failures == 1);
    return status != PL_OK;
}

#define REPEAT(call)                                                                               \
    while (has_failed(call)) {                                                                     \
    }

/* Waits for an event as an event loop does, and returns its status. */
static pl_status await_event(const pl_client *client, pl_event_type type)
{
    struct pollfd entry = {.events = POLLIN};
    ANSWERS(PL_OK, pl_client_event_fd(client, &entry.fd, &error));
    for (;;) {
        pl_event *event = NULL;
        if (poll(&entry, 1, -1) != 1)
            continue;
        ANSWERS(PL_OK, pl_client_next_event(client, 0, &event, &error));
        CHECK(event != NULL);
        const bool is_wanted = pl_event_type_of(event) == type;
        const pl_status status = pl_event_status(event);
        pl_event_free(event);
        if (is_wanted)
            return status;
    }
}

static void *wait_until_cancelled(void *lock)
{
    pl_status status = PL_OK;
    while ((status = pl_lock_acquire(lock, PL_WAIT_FOREVER, NULL)) != PL_CANCELLED)
        CHECK(has_failed(status));
    return NULL;
}

static void wait_in_vain(pl_lock *lock)
{
    pthread_t thread;
    while (pthread_create(&thread, NULL, wait_until_cancelled, lock) != 0)
        check_sleep(1);
    check_ask("await me");
    /* A waiter that has gone to sleep needs a wake-up. An acquire that fails after its join is
     * repeated, and needs another cancel. */
    do {
        check_sleep(50);
        pl_lock_cancel(lock);
    } while (pthread_tryjoin_np(thread, NULL) != 0);
}

static void count_loss(void *context, const pl_loss *loss)
{
    (void)context;
    (void)loss;
    losses++;
}

static void hold_and_lose(const pl_client *client, pl_lock *lock)
{
    const pl_acquired_callback by_event = {NULL, NULL, NULL};
    const pl_lost_callback on_lost = {NULL, count_loss, NULL};
    int events = -1;
    REPEAT(pl_client_event_fd(client, &events, NULL))
    REPEAT(pl_lock_on_lost(lock, on_lost, NULL))
    REPEAT(pl_lock_acquire_start(lock, 0, PL_WAIT_FOREVER, by_event, NULL))
    check_ask("release");
    while (has_failed(await_event(client, PL_EVENT_ACQUIRED)))
        ANSWERS(PL_OK, pl_lock_acquire_start(lock, 0, PL_WAIT_FOREVER, by_event, &error));
    check_ask("try");
    CHECK(pl_lock_is_held(lock) && losses == 0);
    check_ask("kill");
    await_event(client, PL_EVENT_LOST);
    AWAIT(losses == 1);
    CHECK(!pl_lock_is_held(lock));
}

static void count_term(void *context, const pl_term *term)
{
    (void)context;
    if (term->status == PL_OK)
        terms++;
    else if (term->status == PL_LOST)
        lost_terms++;
    else
        failed_campaigns++;
}

/* Leads, loses the lead, and leads again. */
static pl_status campaign(const pl_client *client)
{
    const pl_term_callback told = {NULL, count_term, NULL};
    pl_election *election = NULL;
    terms = lost_terms = failed_campaigns = 0;
    REPEAT(pl_election_new(client, "x", NULL, PL_WAIT_FOREVER, told, &election, NULL))
    AWAIT(terms == 1 || failed_campaigns == 1);
    if (terms == 1) {
        check_ask("try");
        check_ask("kill");
        AWAIT(lost_terms == 1 && (terms == 2 || failed_campaigns == 1));
    }
    pl_election_free(election);
    return failed_campaigns == 0 ? PL_OK : PL_INTERNAL;
}

/* The first keep-alive threads die at their start. */
static void outlive_deaths(const pl_client *client)
{
    for (bool is_served = false; !is_served;) {
        pl_lock *lock = check_lock(client, "y");
        /* Only the keep-alive thread reads the answer to a verification. */
        is_served = pl_lock_acquire(lock, LONG_MS, NULL) == PL_OK &&
                    pl_lock_verify(lock, LONG_MS, NULL) == PL_OK;
        pl_lock_free(lock);
    }
    check_ask("release");
}

int main(int argc, char **argv)
{
    CHECK(argc == 3);
    alarm(40);
    const bool is_shared = strcmp(argv[1], "shared") == 0;
    pl_client *client = is_shared ? shared_client(argv[2]) : check_client(argv[2]);
    pl_lock *lock = check_lock(client, "x");
    if (strcmp(argv[1], "deaths") == 0) {
        outlive_deaths(client);
    } else {
        wait_in_vain(lock);
        hold_and_lose(client, lock);
        REPEAT(campaign(client))
    }
    REPEAT(pl_lock_acquire(lock, LONG_MS, NULL))
    ANSWERS(PL_OK, pl_lock_release_wait(lock, LONG_MS, &error));
    check_ask("count pollers");
    pl_lock_free(lock);
    pl_client_free(client);
    return 0;
}
