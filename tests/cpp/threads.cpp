// Threads that share a lock object, and cancelled acquires. argv[1] is the server's URL.
#include "check.hpp"

#include <atomic>
#include <shared_mutex>
#include <thread>
#include <vector>

namespace pl = portalock;

static void run(int count, const std::function<void(int)> &what)
{
    std::vector<std::thread> threads;
    for (int i = 0; i < count; i++)
        threads.emplace_back(what, i);
    for (std::thread &thread : threads)
        thread.join();
}

static void readers_of_one_object_hold_it_together(const pl::client &client)
{
    pl::lock shared(client, "together"), writer(client, "together");
    std::shared_lock first(shared);
    std::thread([&] {
        std::shared_lock second(shared);
        first.unlock();
        CHECK(shared.is_held() && !writer.try_lock());
        CHECK(shared.try_lock_shared());
        shared.unlock_shared();
        CHECK(!shared.try_lock() && !shared.try_lock_for(300ms));
    }).join();
    CHECK(!shared.is_held() && writer.try_lock_for(5s));
    // Each reader that shares a lost lock gets the loss reported.
    writer.unlock();
    shared.lock_shared();
    shared.lock_shared();
    lose(shared);
    AWAIT(!shared.is_held());
    THROWS(lost, shared.release());
    THROWS(lost, shared.release());
    THROWS(not_held, shared.release());
}

// The library may not have noticed the closed connection yet. A release checks it.
static void a_release_notices_a_closed_connection(const pl::client &client)
{
    pl::lock shared(client, "looked at");
    for (int i = 0; i < 20; i++) {
        std::atomic<int> told{0};
        shared.on_lost([&](const pl::loss &) { told++; });
        shared.lock_shared();
        shared.lock_shared();
        shared.check();
        lose(shared);
        if (i % 2 == 0)
            THROWS(lost, shared.check());
        THROWS(lost, shared.release());
        shared.unlock_shared();
        AWAIT(told == 1);
        shared.on_lost(nullptr);
    }
}

static void a_thread_that_waits_for_another_times_out(const pl::client &client)
{
    pl::lock shared(client, "waiting");
    std::unique_lock guard(shared);
    run(3, [&](int) {
        CHECK(!shared.try_lock() && !shared.try_lock_shared());
        CHECK(time_of([&] { CHECK(!shared.try_lock_for(50ms)); }) >= 50ms);
        CHECK(!shared.try_lock_shared_for(20ms));
        std::error_code ec;
        CHECK(!shared.acquire(pl::mode::shared, 20ms, ec) && ec == pl::errc::timeout);
    });
    // Any thread can unlock the lock.
    std::thread([&] { guard.unlock(); }).join();
    CHECK(shared.try_lock());
    shared.unlock();
}

static void each_call_of_a_thread_has_one_outcome(const pl::client &client)
{
    pl::lock shared(client, "counted");
    shared.lock_shared();
    shared.lock_shared();
    run(3, [&](int) { CHECK(!shared.try_lock() && !shared.try_lock_for(20ms)); });
    std::thread writer([&] { std::lock_guard guard(shared); });
    AWAIT(client.stats()[pl::stat::waiting] == 1);
    shared.unlock_shared();
    shared.unlock_shared();
    writer.join();
    const pl::stats stats = client.stats();
    CHECK(stats[pl::stat::acquires] == 3 && stats[pl::stat::locked] == 3 && stats[pl::stat::timeouts] == 3);
    CHECK(stats[pl::stat::waits] == 4 && stats[pl::stat::waiting] == 0 && stats[pl::stat::held] == 0);
}

static void cancel_ends_all_waits(const pl::client &client)
{
    pl::lock holder(client, "cancelled"), shared(client, "cancelled");
    std::lock_guard guard(holder);
    shared.cancel();
    std::atomic<int> ended{0};
    std::thread canceller([&] {
        while (ended < 3) {
            std::this_thread::sleep_for(20ms);
            shared.cancel();
        }
    });
    run(3, [&](int) {
        THROWS(cancelled, shared.lock());
        ended++;
    });
    canceller.join();
    CHECK(!shared.try_lock());
}

#ifdef PORTALOCK_HAS_STOP_TOKEN
static void a_stop_token_ends_an_acquire(const pl::client &client)
{
    pl::lock holder(client, "stopped"), shared(client, "stopped");
    std::unique_lock guard(holder);
    // The stop comes before the acquire, while it waits at the server, or while it waits for another thread.
    for (int delay = 0; delay < 20; delay++) {
        std::jthread first([&](std::stop_token token) { CHECK(!shared.lock(token)); });
        std::jthread second([&](std::stop_token token) { CHECK(!shared.lock_shared(token)); });
        std::this_thread::sleep_for(std::chrono::microseconds(delay * delay * 50));
        second.request_stop();
        second.join();
    }
    std::stop_source source;
    CHECK(!shared.try_lock_for(300ms, source.get_token()));
    std::error_code ec;
    CHECK(!shared.acquire(pl::mode::none, 300ms, source.get_token(), ec) && ec == pl::errc::timeout);
    guard.unlock();
    CHECK(shared.lock(source.get_token()));
    // A stop request after the grant has no effect.
    source.request_stop();
    CHECK(shared.is_held());
    shared.unlock();
    CHECK(!shared.lock(source.get_token()) && !shared.try_lock_shared_for(5s, source.get_token()));
    CHECK(!shared.acquire(pl::mode::none, 1s, source.get_token(), ec) && ec == pl::errc::cancelled);
}
#endif

static void a_lost_hold_does_not_end_the_next(const pl::client &client)
{
    pl::lock shared(client, "own");
    const pl::hold first = shared.acquire_hold();
    lose(shared);
    AWAIT(!shared.is_held());
    pl::hold next{};
    std::thread([&] {
        shared.unlock();
        next = shared.acquire_hold();
    }).join();
    THROWS(not_held, shared.check_hold(first));
    THROWS(not_held, shared.release_hold(first));
    shared.check_hold(next);

    // A started acquire does not wait for the release of a lost hold.
    lose(shared);
    AWAIT(!shared.is_held());
    shared.acquire_start(pl::mode::none, 5s, [](std::error_code, std::string_view) {});
    AWAIT(shared.is_held());
    THROWS(lost, shared.release());
    shared.verify(5s);
    shared.release();
    shared.release_hold(shared.acquire_hold());
    CHECK(shared.try_lock_for(5s));
}

int main(int argc, char **argv)
{
    CHECK(argc == 2);
    const pl::client client(argv[1]);
    readers_of_one_object_hold_it_together(client);
    a_release_notices_a_closed_connection(client);
    a_thread_that_waits_for_another_times_out(client);
    each_call_of_a_thread_has_one_outcome(pl::client(argv[1]));
    cancel_ends_all_waits(client);
    a_lost_hold_does_not_end_the_next(client);
#ifdef PORTALOCK_HAS_STOP_TOKEN
    a_stop_token_ends_an_acquire(client);
#endif
    return 0;
}
