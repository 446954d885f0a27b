// hold_guard, and the unlocks that name no hold. argv[1] is the server's URL.
#include "check.hpp"

#include <future>

using portalock::hold_guard;
using portalock::mode;
using steady = std::chrono::steady_clock;

constexpr auto hold_limit = 1s;
constexpr auto hold_grace = 100ms;

static portalock::lock_options patient()
{
    portalock::lock_options options;
    options.session_timeout(60s).timeout(60s).fencing();
    return options;
}

static portalock::lock_options limited() { return std::move(patient().hold_at_most(hold_limit).grace(hold_grace)); }

// On a slow machine a healthy hold reaches its limit too. That cannot happen earlier than this after its acquire began.
static bool may_be_over(steady::time_point begun) { return steady::now() - begun >= hold_limit; }

static void outlast_the_hold() { std::this_thread::sleep_for(hold_limit + hold_grace); }

template <class Work> static auto in_a_thread(Work work) { return std::async(std::launch::async, work).get(); }

// Returns 0 if the machine was so slow that the hold reached its limit before the guard had read the token.
static std::uint64_t token_of(const hold_guard &guard)
{
    std::error_code ec;
    const std::uint64_t token = guard.fencing_token(ec);
    CHECK(token != 0 || !guard.is_held());
    return token;
}

static void a_late_child_never_gets_a_newer_token(portalock::lock &&lock)
{
    hold_guard hung(lock);
    const std::uint64_t token = token_of(hung);
    outlast_the_hold();
    const auto begun = steady::now();
    const hold_guard next = in_a_thread([&] { return hold_guard(lock); });
    CHECK(token_of(next) > token || may_be_over(begun));
    THROWS(not_held, lock.fencing_token());
    in_a_thread([&] {
        CHECK(token_of(hung) == token && !hung.is_held() && !hung.slot() && hung.slots().empty());
        THROWS(lost, hung.check());
        THROWS(lost, hung.verify(60s));
        THROWS(lost, hung.release());
        CHECK(token_of(hung) == token);
    });
    CHECK(next.is_held() || may_be_over(begun));
}

static void a_late_guard_of_a_set_has_no_tokens(portalock::lock_set &&set)
{
    const hold_guard hung(set);
    outlast_the_hold();
    const auto begun = steady::now();
    const hold_guard next(set);
    CHECK(!hung.fencing_token_of("a"));
    CHECK(next.fencing_token_of("a") > 1 || may_be_over(begun));
}

static void a_guard_owns_its_grant(const portalock::client &client)
{
    portalock::lock lock(client, "owned", patient()), rival(client, "owned", patient());
    hold_guard first(lock);
    CHECK(first && first.is_held());
    const std::uint64_t token = first.fencing_token();
    first.check();
    std::error_code ec;
    CHECK(first.verify(60s, ec));
    CHECK(!hold_guard(rival, mode::exclusive, 0s, ec) && ec == portalock::errc::locked);

    portalock::lock moved_lock = std::move(lock);
    hold_guard second = std::move(first);
    CHECK(second.is_held() && second.fencing_token() == token);
    second = hold_guard();
    CHECK(!second && !second.is_held() && !moved_lock.is_held());
    THROWS(not_held, second.fencing_token());
    THROWS(not_held, second.check());
    CHECK(hold_guard(rival).fencing_token() > token);
    CHECK(!rival.is_held());

    portalock::semaphore permits(client, "slots", 1, patient());
    CHECK(hold_guard(permits).slot() == 0);
    portalock::lock empty;
    THROWS(invalid, hold_guard{empty});
}

static void a_guard_has_all_slots_of_its_grant(portalock::semaphore &&pair)
{
    hold_guard first(pair);
    CHECK((first.slots() == std::vector{0, 1}));
    pair.unlock();
    hold_guard second(pair);
    CHECK(first.slots().empty() && second.slots().size() == 2);
    second.release();
    CHECK(second.slots().empty());
}

#ifdef PORTALOCK_HAS_STOP_TOKEN
static void a_stop_leaves_the_guard_empty(const portalock::client &client)
{
    portalock::lock lock(client, "stop", patient()), rival(client, "stop", patient()), empty;
    std::stop_source source;
    const std::stop_token token = source.get_token();
    hold_guard holder(lock, mode::exclusive, portalock::forever, token);
    CHECK(holder.is_held() && holder.fencing_token() > 0 && holder.slots().empty());
    THROWS(timeout, hold_guard(rival, mode::exclusive, 10ms, token));
    THROWS(invalid, hold_guard(empty, mode::exclusive, portalock::forever, token));

    std::thread standby([&] { CHECK(!hold_guard(rival, mode::exclusive, portalock::forever, token)); });
    while (client.probe_holders("stop", 60s).size() < 2)
        std::this_thread::sleep_for(1ms);
    source.request_stop();
    standby.join();
    CHECK(holder.is_held());
    holder.release();

    std::error_code ec;
    CHECK(!hold_guard(rival, mode::exclusive, portalock::forever, token, ec) && ec == portalock::errc::cancelled);
    CHECK(hold_guard(rival, mode::exclusive, portalock::forever, std::stop_token(), ec) && !ec);
}
#endif

static void a_guard_releases_only_once(portalock::lock &&lock)
{
    hold_guard first(lock, mode::shared), second(lock, mode::shared);
    first.release_nowait();
    THROWS(not_held, first.release());
    CHECK(!first.is_held() && second.is_held());
    second.release_unused();
    CHECK(!lock.is_held());

    // The lock object ends the grant of a guard, which then leaves the next one alone.
    first = hold_guard(lock);
    lock.unlock();
    second = hold_guard(lock);
    THROWS(not_held, first.release());
    CHECK(second.is_held());
}

// Runs a short job, and returns whether its release has ended its hold.
static bool round_succeeds(portalock::lock &lock, mode wanted)
{
    const auto begun = steady::now();
    lock.acquire(wanted);
    std::error_code ec;
    lock.release(ec);
    return !ec || may_be_over(begun);
}

static void a_hung_guard_affects_no_unlock(portalock::lock &&lock)
{
    const hold_guard hung(lock);
    outlast_the_hold();
    CHECK(round_succeeds(lock, mode::exclusive));
}

static void one_missed_unlock_affects_one_round(portalock::lock &&lock, mode wanted)
{
    lock.acquire(wanted);
    outlast_the_hold();
    const auto begun = steady::now();
    lock.acquire(wanted);
    THROWS(lost, lock.release());
    CHECK(lock.is_held() || may_be_over(begun));
    // The next writer waits for the limit of the affected hold, and the next reader joins that hold.
    CHECK(round_succeeds(lock, wanted) || may_be_over(begun));
    outlast_the_hold();
    for (int round = 0; round < 3; round++)
        CHECK(round_succeeds(lock, wanted));
}

static void a_late_unlock_of_another_thread_never_ends_a_later_hold(portalock::lock &&lock)
{
    lock.lock();
    outlast_the_hold();
    lock.lock();
    THROWS(lost, lock.release());
    outlast_the_hold();
    const auto begun = steady::now();
    lock.lock();
    in_a_thread([&] { THROWS(lost, lock.release()); });
    CHECK(lock.is_held() || may_be_over(begun));
}

static bool names_reentrancy(portalock::lock &lock, portalock::timeout limit)
{
    std::string refusal;
    try {
        lock.acquire(mode::exclusive, limit);
    } catch (const portalock::error &busy) {
        refusal = busy.what();
    }
    CHECK(!refusal.empty());
    return refusal.find("not reentrant") != std::string::npos;
}

static void only_the_holder_is_told_of_reentrancy(portalock::lock &&lock)
{
    for (const mode held : {mode::exclusive, mode::shared}) {
        const hold_guard guard(lock, held);
        for (const auto limit : {0ms, 10ms}) {
            CHECK(names_reentrancy(lock, limit));
            CHECK(!in_a_thread([&] { return names_reentrancy(lock, limit); }));
        }
    }
}

// The C library gives a new thread the id of one that has ended.
static void a_new_thread_is_not_taken_for_one_that_has_ended(portalock::lock &&lock)
{
    std::thread([&] { lock.lock(); }).join();
    for (int round = 0; round < 10; round++)
        std::thread([&] { CHECK(!lock.try_lock()); }).join();
}

int main(int argc, char **argv)
try {
    CHECK(argc == 2);
    const portalock::client client(argv[1]);
    a_guard_owns_its_grant(client);
    a_guard_has_all_slots_of_its_grant({client, "pair", 2, patient().take(2)});
#ifdef PORTALOCK_HAS_STOP_TOKEN
    a_stop_leaves_the_guard_empty(client);
#endif
    a_guard_releases_only_once({client, "once", patient()});
    only_the_holder_is_told_of_reentrancy({client, "busy", patient()});
    a_new_thread_is_not_taken_for_one_that_has_ended({client, "ended", patient()});

    const auto named = [&](const char *name) { return portalock::lock(client, name, limited()); };
    std::thread checks[] = {
        std::thread(a_late_child_never_gets_a_newer_token, named("child")),
        std::thread(a_late_child_never_gets_a_newer_token, portalock::semaphore(client, "permit", 1, limited())),
        std::thread(a_late_guard_of_a_set_has_no_tokens, portalock::lock_set(client, {"a", "b"}, limited())),
        std::thread(a_hung_guard_affects_no_unlock, named("hung")),
        std::thread(one_missed_unlock_affects_one_round, named("writer"), mode::exclusive),
        std::thread(one_missed_unlock_affects_one_round, named("reader"), mode::shared),
        std::thread(a_late_unlock_of_another_thread_never_ends_a_later_hold, named("passed")),
    };
    for (std::thread &check : checks)
        check.join();
} catch (const std::exception &error) {
    std::fprintf(stderr, "%s\n", error.what());
    return 1;
}
