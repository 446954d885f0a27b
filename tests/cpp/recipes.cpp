// Semaphores, lock sets, elections, the list and evictions.
#include "check.hpp"

#include <array>
#include <atomic>

static void check_semaphore(const portalock::client &client)
{
    std::array<std::atomic<int>, 2> users{};
    std::array<std::thread, 6> threads;
    for (std::thread &thread : threads) {
        thread = std::thread([&] {
            portalock::semaphore gpu(client, "gpu", 2);
            const std::lock_guard<portalock::semaphore> guard(gpu);
            std::atomic<int> &own = users.at(static_cast<std::size_t>(gpu.slot().value_or(-1)));
            CHECK(++own == 1);
            std::this_thread::sleep_for(10ms);
            --own;
        });
    }
    for (std::thread &thread : threads)
        thread.join();
    portalock::semaphore pool(client, "pool", 3);
    pool.lock();
    const portalock::permits found = client.probe_permits("pool", 10s);
    CHECK(found.total == 3 && found.members.size() == 1 && found.members[0].slot() == 0);
    const portalock::locks listed = client.list("pool*", 10s);
    CHECK(listed[0].permits() == 3 && listed[0].part_of().empty() && listed[1].part_of() == "pool");
    THROWS(invalid, client.evict("pool", 10s));
    THROWS(invalid, portalock::semaphore(client, "gpu", 0));
    THROWS(invalid, portalock::semaphore(client, "gpu", 2).lock_shared());
    CHECK(!portalock::semaphore().slot());
}

static void check_several_permits(const portalock::client &client)
{
    portalock::semaphore small(client, "cores", 1);
    portalock::semaphore large(client, "cores", 3, portalock::lock_options().resizable().take(2));
    small.lock();
    CHECK(large.slots().empty() && large.try_lock());
    CHECK(large.slots() == std::vector<int>({1, 2}) && large.slot() == 1);
    THROWS(invalid, portalock::semaphore(client, "cores", 3, portalock::lock_options().take(0)));
    THROWS(invalid, portalock::lock(client, "cores", portalock::lock_options().take(2)));
}

static void check_set(const portalock::client &client)
{
    portalock::lock_options options;
    options.fencing().label("set").grace(0s);
    portalock::lock_set set(client, {"set-a", {"set-b", portalock::mode::shared}}, options);
    set.lock();
    CHECK(set.fencing_token_of("set-a") > 0U && !set.fencing_token_of("set-b"));
    CHECK(!portalock::lock_set(client, {"set-b", "set-c"}).try_lock());
    const portalock::locks found = client.list("set-?", 10s);
    CHECK(found.size() == 2 && found[1].name() == "set-b");
    for (const portalock::lock_in_use lock : found) {
        const auto holder = lock.holder();
        CHECK(holder && holder->label() == "set" && lock.holders() == 1);
    }
    CHECK(client.evict("set-b", 10s) == 1);
    THROWS(lost, set.release());
    THROWS(invalid, portalock::lock_set(client, {}));

    portalock::lock(client, "cron", options.hold_at_least(1min)).lock();
    CHECK(!portalock::lock(client, "cron").try_lock());
}

static void check_period(const portalock::client &client)
{
    portalock::lock_options options;
    options.hold_at_least(1h).linger(false);
    portalock::lock job(client, "period", options);
    job.lock();
    job.release_unused();
    THROWS(not_held, job.release_unused());
    job.release_hold_unused(job.acquire_hold(portalock::mode::none, 20s));
    const portalock::hold used = job.acquire_hold(portalock::mode::none, 20s);
    job.release_hold(used);
    THROWS(not_held, job.release_hold_unused(used));
    const auto is_left = [&] {
        const portalock::holders found = client.probe_holders("period", 10s);
        return found.size() == 1 && found[0].period_only() &&
               found[0].period_ends() > std::chrono::system_clock::now() + 30min;
    };
    AWAIT(is_left());
}

static void check_election(const portalock::client &client)
{
    std::atomic<int> began{0};
    std::atomic<int> ended{0};
    portalock::lock_options options;
    options.label("me").grace(0s);
    portalock::election election(client, "boss", options, [&](const portalock::term &term) {
        CHECK(began - ended == (term.type == portalock::term_type::began ? 0 : 1));
        CHECK((term.reason == portalock::loss_reason::evicted) == (term.type == portalock::term_type::lost));
        ++(term.type == portalock::term_type::began ? began : ended);
    });
    AWAIT(began == 1);
    portalock::leader_watch watch(client, "boss");
    CHECK(watch.next(10s)[0].label() == "me");
    CHECK(client.evict("boss", 10s) == 1);
    AWAIT(began == 2 && election.is_leader());
    election.resign();
    CHECK(ended == 2 && !election.is_leader());
    watch.cancel();
    THROWS(cancelled, watch.next());
}

int main(int argc, char **argv)
try {
    CHECK(argc == 2);
    const portalock::client client(argv[1]);
    check_semaphore(client);
    check_several_permits(client);
    check_set(client);
    check_period(client);
    check_election(client);
} catch (const std::exception &problem) {
    (void)std::fputs(problem.what(), stderr);
    return 1;
}
