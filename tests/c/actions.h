/* The actions of the threads of schedules.c, and the statuses that each call may return. */
#ifndef ACTIONS_H
#define ACTIONS_H

/* --- Permitted statuses ------------------------------------------------------------------------ */

#define MAY(status) (1u << (status))

/* Every call may return PL_INVALID, because another thread may have freed the handle. */
enum {
    ALWAYS = MAY(PL_OK) | MAY(PL_INVALID),
    /* The test kills connections at any moment, and the server is busy. */
    NETWORK = MAY(PL_DISCONNECTED) | MAY(PL_UNRESPONSIVE),
    /* With reconnect, a server that has just started makes no grant: PL_SERVER. */
    ACQUIRE = ALWAYS | NETWORK | MAY(PL_SERVER) | MAY(PL_TIMEOUT) | MAY(PL_LOCKED) | MAY(PL_ACTIVE) |
              MAY(PL_CANCELLED),
    RELEASE = ALWAYS | MAY(PL_NOT_HELD) | MAY(PL_LOST),
};

/* Checks that a call returns one of `set`, and that its error has the same status. */
#define ONE_OF(set, call)                                                                          \
    do {                                                                                           \
        pl_error *error = (pl_error *)&check_poison;                                               \
        pl_status answer = (call);                                                                 \
        check_answer(#call, answer, error, (set));                                                 \
    } while (0)

static void check_answer(const char *call, pl_status answer, pl_error *error, unsigned set)
{
    if (!(set & MAY(answer))) {
        fprintf(stderr, "%s answers %s: %s\n", call, pl_status_name(answer),
                pl_error_message(error));
        abort();
    }
    CHECK(pl_error_status(error) == answer);
    CHECK(pl_error_retryable(error) == pl_status_retryable(answer));
    CHECK((error == NULL) == (answer == PL_OK));
    pl_error_free(error);
}

/* --- Lost callbacks ---------------------------------------------------------------------------- */

static void act(uint64_t *dice);

struct watcher {
    atomic_uint alive;
    uint64_t dice;
};

enum { ALIVE = 0xa11fe };

static void on_lost(void *context, const pl_loss *loss)
{
    struct watcher *watcher = context;
    CHECK(atomic_load(&watcher->alive) == ALIVE);
    CHECK(loss->reason >= PL_LOSS_DISCONNECTED && loss->reason != PL_LOSS_INTERNAL);
    CHECK(loss->message[0] != '\0');
    atomic_fetch_add(&callbacks_called, 1);
    for (unsigned i = below(&watcher->dice, 4); i > 0; i--)
        act(&watcher->dice);
    CHECK(atomic_load(&watcher->alive) == ALIVE);
}

static void on_acquired(void *context, pl_status status, const char *message)
{
    struct watcher *watcher = context;
    CHECK(atomic_load(&watcher->alive) == ALIVE);
    CHECK((ACQUIRE & ~MAY(PL_ACTIVE) & MAY(status)) && (message[0] == '\0') == (status == PL_OK));
    atomic_fetch_add(&callbacks_called, 1);
    for (unsigned i = below(&watcher->dice, 3); i > 0; i--)
        act(&watcher->dice);
}

static void on_drop(void *context)
{
    struct watcher *watcher = context;
    CHECK(atomic_exchange(&watcher->alive, 0) == ALIVE);
    atomic_fetch_add(&callbacks_dropped, 1);
    free(watcher);
}

/* --- Actions ----------------------------------------------------------------------------------- */

static pl_lock *any_lock(uint64_t *dice)
{
    return atomic_load(&locks[below(dice, LOCKS)]);
}

static pl_client *any_client(uint64_t *dice)
{
    return atomic_load(&clients[below(dice, CLIENTS)]);
}

static const char *any_name(uint64_t *dice)
{
    return NAMES[below(dice, 2)];
}

static int64_t soon(uint64_t *dice)
{
    return below(dice, 20);
}

static void acquire(uint64_t *dice)
{
    ONE_OF(ACQUIRE, pl_lock_acquire(any_lock(dice), soon(dice), &error));
}

static void acquire_shared(uint64_t *dice)
{
    ONE_OF(ACQUIRE, pl_lock_acquire_shared(any_lock(dice), soon(dice), &error));
}

static void acquire_mode(uint64_t *dice)
{
    pl_mode mode = below(dice, 2) ? PL_MODE_SHARED : PL_MODE_EXCLUSIVE;
    ONE_OF(ACQUIRE, pl_lock_acquire_mode(any_lock(dice), mode, soon(dice), &error));
}

/* Ends with a grant, or when another thread cancels it or frees the lock. */
static void acquire_patiently(uint64_t *dice)
{
    int64_t how_long = below(dice, 2) ? PL_WAIT_FOREVER : PL_DEFAULT;
    ONE_OF(ACQUIRE, pl_lock_acquire(any_lock(dice), how_long, &error));
}

static void try_acquire(uint64_t *dice)
{
    ONE_OF(ACQUIRE, pl_lock_try_acquire(any_lock(dice), &error));
}

static void try_acquire_shared(uint64_t *dice)
{
    ONE_OF(ACQUIRE, pl_lock_try_acquire_shared(any_lock(dice), &error));
}

static void cancel(uint64_t *dice)
{
    pl_lock_count_deadline(any_lock(dice), below(dice, 1000));
    (below(dice, 2) ? pl_lock_cancel : pl_lock_cancel_overdue)(any_lock(dice));
}

static void abandon(uint64_t *dice)
{
    pl_lock_abandon(any_lock(dice));
}

/* The three calls need not match: each may get another lock. */
static void count_callers(uint64_t *dice)
{
    pl_lock_count_caller(any_lock(dice));
    pl_lock_count_turn(any_lock(dice), below(dice, 2) ? INT64_MAX : INT64_MIN);
    pl_lock_count_outcome(any_lock(dice), (pl_status)below(dice, 30) - 1, below(dice, 1000));
    pl_lock_note_lost_term(any_lock(dice));
    ONE_OF(ACQUIRE, pl_lock_outage(any_lock(dice), &error));
    (void)pl_lock_writer_waits(any_lock(dice), soon(dice));
}

static void release(uint64_t *dice)
{
    ONE_OF(RELEASE, pl_lock_release(any_lock(dice), &error));
}

static void release_unused(uint64_t *dice)
{
    pl_lock *lock = any_lock(dice);
    if (below(dice, 2))
        ONE_OF(RELEASE, pl_lock_release_unused(lock, &error));
    else
        ONE_OF(RELEASE, pl_hold_release_unused(lock, pl_lock_latest_hold(lock), &error));
}

static void release_nowait(uint64_t *dice)
{
    pl_lock *lock = any_lock(dice);
    if (below(dice, 2))
        ONE_OF(RELEASE | MAY(PL_TIMEOUT), pl_lock_release_nowait(lock, &error));
    else
        ONE_OF(RELEASE | MAY(PL_TIMEOUT), pl_hold_release_nowait(lock, pl_lock_latest_hold(lock), &error));
}

static void release_wait(uint64_t *dice)
{
    unsigned set = RELEASE | NETWORK | MAY(PL_TIMEOUT);
    ONE_OF(set, pl_lock_release_wait(any_lock(dice), soon(dice), &error));
}

static void watch(uint64_t *dice)
{
    struct watcher *watcher = malloc(sizeof *watcher);
    atomic_init(&watcher->alive, ALIVE);
    watcher->dice = roll(dice);
    atomic_fetch_add(&callbacks_set, 1);
    pl_lost_callback callback = {watcher, on_lost, on_drop};
    ONE_OF(ALWAYS, pl_lock_on_lost(any_lock(dice), callback, &error));
}

static void unwatch(uint64_t *dice)
{
    pl_lost_callback none = {NULL, NULL, NULL};
    ONE_OF(ALWAYS, pl_lock_on_lost(any_lock(dice), none, &error));
}

/* Ends with a callback, or with an event if there is a queue. Ends without either if the lock is freed. */
static void start(uint64_t *dice)
{
    struct watcher *watcher = malloc(sizeof *watcher);
    atomic_init(&watcher->alive, ALIVE);
    watcher->dice = roll(dice);
    atomic_fetch_add(&callbacks_set, 1);
    pl_acquired_callback callback = {watcher, on_acquired, on_drop};
    int64_t how_long = below(dice, 8) ? soon(dice) : PL_WAIT_FOREVER;
    ONE_OF(ALWAYS | MAY(PL_ACTIVE), pl_lock_acquire_start(any_lock(dice), (pl_mode)below(dice, 3),
                                                          how_long, callback, &error));
}

static void start_for_the_queue(uint64_t *dice)
{
    pl_acquired_callback none = {NULL, NULL, NULL};
    ONE_OF(ALWAYS | MAY(PL_ACTIVE),
           pl_lock_acquire_start(any_lock(dice), PL_MODE_NONE, soon(dice), none, &error));
}

static void begin_here(uint64_t *dice)
{
    bool held;
    ONE_OF(ACQUIRE, pl_lock_acquire_begin(any_lock(dice), PL_MODE_NONE, soon(dice), &held, &error));
}

static void open_queue(uint64_t *dice)
{
    int fd = -1;
    ONE_OF(ALWAYS, pl_client_event_fd(any_client(dice), &fd, &error));
}

static void fetch(uint64_t *dice)
{
    pl_event *event = NULL;
    ONE_OF(ALWAYS, pl_client_next_event(any_client(dice), soon(dice), &event, &error));
    if (event == NULL)
        return;
    pl_lock *lock = pl_event_lock(event);
    CHECK(pl_event_type_of(event) >= PL_EVENT_ACQUIRED);
    CHECK((lock == NULL) == (pl_event_type_of(event) == PL_EVENT_OVERFLOW));
    if (pl_event_type_of(event) == PL_EVENT_VERIFIED || pl_event_type_of(event) == PL_EVENT_RELEASED)
        CHECK(pl_event_hold(event) != 0 && ((RELEASE | MAY(PL_TIMEOUT)) & MAY(pl_event_status(event))));
    /* Another thread may have freed the lock. The lock of use_own_lock() is never in an event. */
    if (pl_event_type_of(event) == PL_EVENT_ACQUIRED)
        ONE_OF(RELEASE, pl_lock_release(lock, &error));
    pl_event_free(event);
}

static void take_line(void *context, pl_log_level level, const char *line)
{
    CHECK(level <= *(pl_log_level *)context && *line != '\0');
}

static void queue_log(uint64_t *dice)
{
    pl_log_level *level = malloc(sizeof *level);
    CHECK(level != NULL);
    *level = (pl_log_level)below(dice, PL_LOG_DEBUG + 1);
    ANSWERS(PL_OK, pl_set_log_handler_queued(*level, (pl_log_handler){level, take_line, free}, &error));
    ANSWERS(PL_OK, pl_log_flush(60000, &error));
}

static void fetch_log(uint64_t *dice)
{
    int fd = -1;
    pl_event *event = NULL;
    pl_log_field field;
    ANSWERS(PL_OK, pl_log_event_fd((pl_log_level)below(dice, PL_LOG_DEBUG + 1), &fd, &error));
    ANSWERS(PL_OK, pl_log_next_event(0, &event, &error));
    bool is_line = pl_event_type_of(event) == PL_EVENT_LOG;
    CHECK(is_line == (pl_event_log_level(event) != PL_LOG_OFF) && is_line == (*pl_event_log_line(event) != '\0'));
    CHECK(is_line || (pl_event_log_kind(event) == 0 && !pl_event_log_field(event, 0, &field)));
    pl_event_free(event);
}

static void check(uint64_t *dice)
{
    ONE_OF(RELEASE | MAY(PL_TIMEOUT), pl_lock_check(any_lock(dice), &error));
}

static void use_hold(uint64_t *dice)
{
    pl_lock *lock = any_lock(dice);
    pl_hold hold = pl_lock_latest_hold(any_lock(dice));
    uint64_t token;
    if (below(dice, 2))
        ONE_OF(ACQUIRE, pl_hold_acquire(lock, (pl_mode)below(dice, 3), soon(dice), &hold, &error));
    pl_hold_cover(lock, hold);
    CHECK(!pl_hold_is_held(lock, 0));
    CHECK(!pl_hold_reached_limit(lock, hold)); /* No limit here is shorter than an hour. */
    ONE_OF(RELEASE, pl_hold_fencing_token(lock, hold, &token, &error));
    ONE_OF(RELEASE | MAY(PL_TIMEOUT), pl_hold_check(lock, hold, &error));
    ONE_OF(RELEASE | MAY(PL_TIMEOUT), pl_hold_verify(lock, hold, soon(dice), &error));
    if (below(dice, 2))
        ONE_OF(RELEASE, pl_hold_release(lock, hold, &error));
    else
        ONE_OF(RELEASE | MAY(PL_TIMEOUT), pl_hold_release_wait(lock, hold, soon(dice), &error));
}

static void verify(uint64_t *dice)
{
    pl_lock *lock = any_lock(dice);
    CHECK(pl_lock_verified_age(lock) >= -1);
    ONE_OF(RELEASE | MAY(PL_TIMEOUT), pl_lock_verify(lock, soon(dice), &error));
}

static void begin_with_hold(uint64_t *dice)
{
    pl_lock *lock = any_lock(dice);
    pl_hold hold = pl_lock_latest_hold(below(dice, 4) ? lock : any_lock(dice));
    const unsigned timed = RELEASE | MAY(PL_TIMEOUT);
    bool pending;
    switch (below(dice, 4)) {
    case 0: ONE_OF(timed, pl_hold_verify_begin(lock, hold, soon(dice), &pending, &error)); break;
    case 1: ONE_OF(timed, pl_hold_release_wait_begin(lock, hold, soon(dice), &pending, &error)); break;
    case 2: ONE_OF(RELEASE, pl_hold_release_unused_begin(lock, hold, &pending, &error)); break;
    default: ONE_OF(RELEASE, pl_hold_release_begin(lock, hold, &pending, &error));
    }
}

static void look(uint64_t *dice)
{
    pl_lock *lock = any_lock(dice);
    char id[PL_HOLDER_ID_SIZE], name[128];
    uint64_t token;
    unsigned set = ALWAYS | MAY(PL_NOT_HELD);
    (void)pl_lock_is_held(lock);
    CHECK(pl_lock_certain_for(lock) >= -1);
    ONE_OF(set, pl_lock_holder_id(lock, id, sizeof id, &error));
    ONE_OF(set, pl_lock_client_name(lock, name, sizeof name, &error));
    ONE_OF(set, pl_lock_fencing_token(lock, &token, &error));
    ONE_OF(set, pl_lock_fencing_token_of(lock, any_name(dice), &token, &error));
    CHECK(pl_lock_slot(lock) >= -1 && pl_lock_slot(lock) < 2);
    CHECK(pl_lock_slot_at(lock, 1) < 2 && pl_lock_slot_at(lock, 2) == -1);
}

/* Makes a lock of this client. With NULL it takes any of the common ones. */
static pl_lock *new_lock_of(const pl_client *owner, uint64_t *dice)
{
    pl_lock *lock = NULL;
    pl_lock_options *options = NULL;
    ANSWERS(PL_OK, pl_lock_options_new(&options, &error));
    ANSWERS(PL_OK, pl_lock_options_set_fencing(options, below(dice, 2), &error));
    if (below(dice, 4) == 0) {
        ANSWERS(PL_OK, pl_lock_options_set_fencing_clock(options, true, &error));
        ANSWERS(PL_OK, pl_lock_options_set_fencing_expiry(options, below(dice, 1000), &error));
    }
    ANSWERS(PL_OK, pl_lock_options_set_timeout(options, 1 + below(dice, 100), &error));
    ANSWERS(PL_OK, pl_lock_options_set_health_check_interval(options, 100, &error));
    if (below(dice, 2)) {
        ANSWERS(PL_OK, pl_lock_options_set_session_timeout(options, 400 + below(dice, 600), &error));
        ANSWERS(PL_OK, pl_lock_options_set_grace(options, below(dice, 100), &error));
        ANSWERS(PL_OK, pl_lock_options_set_reconnect(options, below(dice, 4) == 0, &error));
    }
    ANSWERS(PL_OK, pl_lock_options_set_hold_at_least(options, below(dice, 8) ? 0 : 20, &error));
    ANSWERS(PL_OK, pl_lock_options_set_hold_at_most(options, below(dice, 4) ? 0 : 3600000, &error));
    ANSWERS(PL_OK, pl_lock_options_set_leave_early(options, below(dice, 2), &error));
    ANSWERS(PL_OK, pl_lock_options_set_linger(options, below(dice, 2), &error));
    ANSWERS(PL_OK, pl_lock_options_set_resizable(options, below(dice, 2), &error));
    const unsigned kind = below(dice, 7);
    ANSWERS(PL_OK, pl_lock_options_set_take(options, kind == 0 ? 1 + below(dice, 2) : 1, &error));
    /* Another thread may free the client at any moment. Then the next one is tried. */
    while (!lock) {
        const pl_client *client = owner ? owner : any_client(dice);
        const pl_mode modes[] = {PL_MODE_EXCLUSIVE, PL_MODE_SHARED};
        switch (kind) {
        case 0: ONE_OF(ALWAYS, pl_semaphore_new(client, "permits", 2, options, &lock, &error)); break;
        case 1: ONE_OF(ALWAYS, pl_lockset_new(client, NAMES, modes, 2, options, &lock, &error)); break;
        case 2: ONE_OF(ALWAYS, pl_places_new(client, "places", 1 + below(dice, 2), options, &lock, &error)); break;
        default: ONE_OF(ALWAYS, pl_lock_new(client, any_name(dice), options, &lock, &error));
        }
    }
    pl_lock_options_free(options);
    return lock;
}

static pl_lock *new_lock(uint64_t *dice)
{
    return new_lock_of(NULL, dice);
}

static void replace_lock(uint64_t *dice)
{
    pl_lock *fresh = new_lock(dice);
    pl_lock_free(atomic_exchange(&locks[below(dice, LOCKS)], fresh));
}

static pl_client *new_client(uint64_t *dice)
{
    pl_client *client = NULL;
    pl_client_options *options = NULL;
    ANSWERS(PL_OK, pl_client_options_new(&options, &error));
    ANSWERS(PL_OK, pl_client_options_set_pool_size(options, below(dice, 4), &error));
    ANSWERS(PL_OK, pl_client_options_set_shared_connection(options, below(dice, 2), &error));
    ANSWERS(PL_OK, pl_client_options_set_keepalive(options, below(dice, 2) * 4000, &error));
    ANSWERS(PL_OK, pl_client_new(url, options, &client, &error));
    pl_client_options_free(options);
    return client;
}

static void replace_client(uint64_t *dice)
{
    pl_client *fresh = new_client(dice);
    pl_client_free(atomic_exchange(&clients[below(dice, CLIENTS)], fresh));
}

static void probe(uint64_t *dice)
{
    pl_holders *holders = NULL;
    unsigned set = ALWAYS | NETWORK | MAY(PL_UNCLEAR) | MAY(PL_TIMEOUT);
    ONE_OF(set, pl_probe_holders(any_client(dice), any_name(dice), soon(dice), &holders, &error));
    for (size_t i = 0; i < pl_holders_count(holders); i++)
        CHECK(strlen(pl_holders_at(holders, i)->id) == 32);
    pl_holders_free(holders);
    holders = NULL;
    ONE_OF(set, pl_probe_permits(any_client(dice), any_name(dice), soon(dice), NULL, &holders, &error));
    pl_holders_free(holders);
    holders = NULL;
    ONE_OF(set, pl_probe_places(any_client(dice), "places", 2, soon(dice), &holders, &error));
    pl_holders_free(holders);
}

/* Under load this also ends connections of live members. */
static void reap(uint64_t *dice)
{
    const pl_client *client = any_client(dice);
    uint32_t alive, killed;
    ONE_OF(ALWAYS | NETWORK | MAY(PL_TIMEOUT),
           pl_reap_silent(client, any_name(dice), 1 + soon(dice), &alive, &killed, &error));
}

static void list(uint64_t *dice)
{
    pl_locks *found = NULL;
    ONE_OF(ALWAYS | NETWORK, pl_list_locks(any_client(dice), NULL, soon(dice), &found, &error));
    for (size_t i = 0; i < pl_locks_count(found); i++)
        CHECK((pl_locks_at(found, i)->holder == NULL) == (pl_locks_at(found, i)->holders == 0));
    CHECK(!pl_locks_truncated(found));
    pl_locks_free(found);
}

static void evict(uint64_t *dice)
{
    uint32_t evicted;
    ONE_OF(ALWAYS | NETWORK | MAY(PL_UNCLEAR),
           pl_evict(any_client(dice), any_name(dice), 100 + soon(dice), &evicted, &error));
}

static void on_term(void *context, const pl_term *term)
{
    struct watcher *watcher = context;
    CHECK(atomic_load(&watcher->alive) == ALIVE);
    CHECK((term->message[0] == '\0') == (term->status == PL_OK));
}

static void campaign(uint64_t *dice)
{
    struct watcher *watcher = malloc(sizeof *watcher);
    atomic_init(&watcher->alive, ALIVE);
    atomic_fetch_add(&callbacks_set, 1);
    pl_term_callback callback = {watcher, on_term, on_drop};
    pl_election *election = NULL;
    ONE_OF(ALWAYS, pl_election_new(any_client(dice), any_name(dice), NULL, soon(dice), callback,
                                   &election, &error));
    check_sleep(soon(dice));
    if (below(dice, 2)) {
        pl_election_resign(election);
        CHECK(!pl_election_is_leader(election));
    }
    pl_election_free(election);
}

static void watch_leader(uint64_t *dice)
{
    pl_leader_watch *watch = NULL;
    pl_holders *leader = NULL;
    ONE_OF(ALWAYS, pl_leader_watch_new(any_client(dice), any_name(dice), &watch, &error));
    if (below(dice, 4) == 0)
        pl_leader_watch_cancel(watch);
    ONE_OF(ALWAYS | NETWORK | MAY(PL_TIMEOUT) | MAY(PL_CANCELLED),
           pl_leader_watch_next(watch, soon(dice), &leader, &error));
    CHECK(pl_holders_count(leader) <= 1);
    pl_holders_free(leader);
    pl_leader_watch_free(watch);
}

static void ping(uint64_t *dice)
{
    int64_t rtt;
    ONE_OF(ALWAYS | NETWORK | MAY(PL_TIMEOUT),
           pl_client_ping(any_client(dice), soon(dice), &rtt, &error));
    ONE_OF(ALWAYS | MAY(PL_TIMEOUT), pl_client_flush(any_client(dice), soon(dice), &error));
}

static void cancel_queries(uint64_t *dice)
{
    pl_client *cancellable = NULL;
    ONE_OF(ALWAYS, pl_client_new_cancellable(any_client(dice), &cancellable, &error));
    ONE_OF(ALWAYS, pl_client_cancel(cancellable, &error));
    ONE_OF(MAY(PL_INVALID) | MAY(PL_CANCELLED),
           pl_client_ping(cancellable, soon(dice), NULL, &error));
    pl_client_free(cancellable);
}

static void set_credentials(uint64_t *dice)
{
    /* A user without a password gets in with any. */
    ONE_OF(ALWAYS, pl_client_set_credentials(any_client(dice), NULL, "any", &error));
}

static void read_stats(uint64_t *dice)
{
    pl_stats *stats = NULL;
    ONE_OF(ALWAYS, pl_client_stats(any_client(dice), &stats, &error));
    size_t last = pl_stats_wait_buckets(stats);
    int64_t median = pl_stats_wait_percentile_us(stats, 50);
    CHECK(median >= 0 && median <= (int64_t)pl_stats_value(stats, PL_STAT_WAIT_MAX_US));
    CHECK(pl_stats_value(stats, PL_STAT_HAND_OVERS) <= pl_stats_value(stats, PL_STAT_ACQUIRES));
    CHECK(pl_stats_wait_bound_us(stats, last) == -1);
    CHECK(pl_stats_wait_bucket(stats, last) == pl_stats_value(stats, PL_STAT_WAITS));
    CHECK(strcmp(pl_stat_name(PL_STAT_WAITS), "waits") == 0);
    pl_stats_free(stats);
}

/* No other thread knows this lock. So except for losses, its statuses are known exactly. */
static void use_own_lock(uint64_t *dice)
{
    pl_lock *lock = new_lock(dice);
    pl_error *error = NULL;
    pl_status answer = pl_lock_acquire(lock, 50, &error);
    unsigned set = ACQUIRE & ~MAY(PL_INVALID) & ~MAY(PL_ACTIVE);
    check_answer("pl_lock_acquire of an own lock", answer, error, set);
    if (answer == PL_OK) {
        atomic_fetch_add(&grants, 1);
        ONE_OF(MAY(PL_OK) | MAY(PL_LOST), pl_lock_release(lock, &error));
    } else {
        ANSWERS(PL_NOT_HELD, pl_lock_release(lock, &error));
    }
    pl_lock_free(lock);
}

/* Checks that the next acquire of an abandoned lock has one result, and that no loss is told before it. */
static void check_one_result(const pl_client *client, pl_lock *lock)
{
    for (bool has_result = false; !has_result;) {
        pl_event *event = NULL;
        ANSWERS(PL_OK, pl_client_next_event(client, PL_WAIT_FOREVER, &event, &error));
        const pl_event_type type = pl_event_type_of(event);
        has_result = type == PL_EVENT_ACQUIRED;
        CHECK(has_result || type == PL_EVENT_TROUBLE || type == PL_EVENT_REAPED);
        CHECK(pl_event_status(event) != PL_CANCELLED);
        if (has_result && pl_event_status(event) == PL_OK)
            ONE_OF(MAY(PL_OK) | MAY(PL_LOST) | MAY(PL_TIMEOUT), pl_lock_verify(lock, 0, &error));
        pl_event_free(event);
    }
}

/* Races pl_lock_abandon against grants and losses. No other thread knows this client, so every event is this lock's. */
static void abandon_own_lock(uint64_t *dice)
{
    const pl_acquired_callback none = {NULL, NULL, NULL};
    pl_client *client = new_client(dice);
    pl_lock *lock = new_lock_of(client, dice);
    int fd = -1;
    ANSWERS(PL_OK, pl_client_event_fd(client, &fd, &error));
    for (int round = 0; round < 8; round++) {
        pl_event *event = NULL;
        bool pending;
        ANSWERS(PL_OK, pl_lock_acquire_start(lock, PL_MODE_NONE, soon(dice), none, &error));
        if (below(dice, 3) == 0)
            check_one_result(client, lock);
        const struct timespec pause = {0, 1000L << below(dice, 15)};
        nanosleep(&pause, NULL);
        if (below(dice, 4) == 0)
            ONE_OF(RELEASE | MAY(PL_TIMEOUT),
                   pl_hold_release_wait_begin(lock, pl_lock_latest_hold(lock), soon(dice), &pending, &error));
        pl_lock_abandon(lock);
        ANSWERS(PL_NOT_HELD, pl_lock_release(lock, &error));
        ANSWERS(PL_OK, pl_client_next_event(client, below(dice, 2), &event, &error));
        CHECK(event == NULL);
    }
    pl_lock_free(lock);
    pl_client_free(client);
}

static void rest(uint64_t *dice)
{
    check_sleep(below(dice, 5));
}

static const struct action {
    unsigned weight;
    const char *name;
    void (*act)(uint64_t *dice);
} ACTIONS[] = {
    {20, "acquire", acquire},
    {10, "acquire shared", acquire_shared},
    {5, "acquire in a mode", acquire_mode},
    {2, "acquire patiently", acquire_patiently},
    {5, "try to acquire", try_acquire},
    {5, "try to acquire shared", try_acquire_shared},
    {8, "cancel", cancel},
    {6, "abandon", abandon},
    {12, "release", release},
    {4, "release unused", release_unused},
    {4, "release without waiting", release_nowait},
    {8, "release and wait", release_wait},
    {8, "set a callback", watch},
    {4, "take a callback back", unwatch},
    {10, "look", look},
    {12, "start an acquire", start},
    {4, "start one for the queue", start_for_the_queue},
    {4, "begin one", begin_here},
    {1, "open an event queue", open_queue},
    {6, "fetch an event", fetch},
    {2, "fetch a line of the log", fetch_log},
    {1, "replace the queued log handler", queue_log},
    {5, "verify", verify},
    {5, "check", check},
    {5, "use a hold", use_hold},
    {8, "begin a verify or a release", begin_with_hold},
    {4, "replace a lock", replace_lock},
    {2, "replace a client", replace_client},
    {3, "ask who holds", probe},
    {1, "reap the silent", reap},
    {1, "list the locks", list},
    {1, "evict", evict},
    {1, "campaign", campaign},
    {1, "watch the leader", watch_leader},
    {2, "ping the server", ping},
    {1, "cancel queries", cancel_queries},
    {1, "set credentials", set_credentials},
    {3, "read the numbers", read_stats},
    {1, "count callers", count_callers},
    {6, "use an own lock", use_own_lock},
    {4, "abandon an own lock", abandon_own_lock},
    {5, "rest", rest},
};

#endif
