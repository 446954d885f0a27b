// When a reader joins the readers of its lock object, and whom a hand-over wakes. argv[1] is the server's URL.
#include "check.hpp"

#include <sys/resource.h>

#include <future>
#include <shared_mutex>

template <class Work> static auto start(Work work) { return std::async(std::launch::async, work); }

template <class Condition> static void await(Condition is_true)
{
    const auto end = std::chrono::steady_clock::now() + 60s;
    while (!is_true()) {
        CHECK(std::chrono::steady_clock::now() < end);
        std::this_thread::sleep_for(1ms);
    }
}

static portalock::lock lock_of(const portalock::client &client, const char *name)
{
    return {client, name, portalock::lock_options().session_timeout(60s)};
}

static bool another_thread_joins(portalock::lock &lock)
{
    return start([&] { return std::shared_lock(lock, std::try_to_lock).owns_lock(); }).get();
}

static void a_reader_joins_an_old_hold(portalock::lock &&lock)
{
    const std::shared_lock first(lock);
    std::this_thread::sleep_for(1100ms);
    CHECK(start([&] { return std::shared_lock(lock, 60s).owns_lock(); }).get());
}

// This decides between two programs. In one, a reader waits for the read of a helper thread, and would deadlock with
// the writer. In the other, the writer has a timeout below a second, and needs readers with a lock object each.
static void a_reader_joins_a_new_hold_although_a_writer_waits(const portalock::client &client, const portalock::client &other)
{
    portalock::lock readers = lock_of(client, "new"), writer = lock_of(other, "new");
    const auto begun = std::chrono::steady_clock::now();
    std::shared_lock first(readers);
    auto written = start([&] { const std::lock_guard guard(writer); });
    await([&] { return other.probe_holders("new", 60s).size() == 2; });
    const bool has_joined = another_thread_joins(readers);
    CHECK(has_joined || std::chrono::steady_clock::now() - begun >= 1s);
    CHECK(!lock_of(client, "new").try_lock_shared());
    first.unlock();
    written.get();
}

// This decides between two programs. In one, a thread hands all its reads to tasks, and would starve the writer. In
// the other, it also keeps a read, and would wait for itself. That one has to share its read with the tasks.
static void a_thread_that_hands_its_reads_on_stops_passing_a_writer(portalock::lock &&lock)
{
    auto outer = std::make_shared<std::shared_lock<portalock::lock>>(lock);
    auto written = start([&] { const std::lock_guard guard(lock); });
    await([&] { return !another_thread_joins(lock); });
    int handed = 0;
    for (; handed < 20 && lock.try_lock_shared(); handed++)
        start([&] { lock.unlock_shared(); }).get();
    CHECK(handed == 7);
    for (int task = 0; task < 20; task++)
        CHECK(start([outer] { return outer->mutex()->is_held(); }).get());
    outer.reset();
    written.get();
}

// This decides between two programs. In one, a late reader needs its whole limit, or a writer would enter while it
// reads. In the other, readers must not wait for each other, and need a lock object each.
static void with_a_limit_a_late_reader_waits_for_the_earlier_ones(const portalock::client &client)
{
    portalock::lock_options limited;
    limited.session_timeout(60s).hold_at_most(1h);
    portalock::lock lock(client, "limited", limited);
    std::shared_lock first(lock);
    std::this_thread::sleep_for(1100ms);
    auto late = start([&] { return std::shared_lock(lock, 60s).owns_lock(); });
    CHECK(portalock::lock(client, "limited", limited).try_lock_shared_for(60s));
    CHECK(late.wait_for(300ms) == std::future_status::timeout);
    first.unlock();
    CHECK(late.get());
}

#ifdef PORTALOCK_HAS_STOP_TOKEN
// `writer` is the object of the readers, or another one.
static void readers_wait_while_a_writer_does(portalock::lock &readers, portalock::lock &writer)
{
    std::shared_lock first(readers);
    std::stop_source gives_up;
    auto in_vain = start([&] { return writer.lock(gives_up.get_token()); });
    await([&] { return !another_thread_joins(readers); });
    CHECK(std::shared_lock(readers, std::try_to_lock).owns_lock());
    CHECK(std::shared_lock(readers).owns_lock());

    auto later = start([&] { return std::shared_lock(readers, 60s).owns_lock(); });
    CHECK(later.wait_for(300ms) == std::future_status::timeout);
    gives_up.request_stop();
    CHECK(!in_vain.get() && later.get());
    CHECK(another_thread_joins(readers));

    auto written = start([&] { return std::unique_lock(writer, 60s).owns_lock(); });
    await([&] { return !another_thread_joins(readers); });
    first.unlock();
    CHECK(written.get());
}

static void a_nested_read_joins_after_another_thread_has_handed_one_on(portalock::lock &&lock)
{
    std::shared_lock outer(lock);
    auto handed = start([&] { return std::shared_lock(lock); }).get();
    start([&] { handed.unlock(); }).get();
    auto written = start([&] { const std::lock_guard guard(lock); });
    await([&] { return !another_thread_joins(lock); });
    CHECK(std::shared_lock(lock, std::try_to_lock).owns_lock());
    outer.unlock();
    written.get();
}

static void readers_see_writers_of_every_object(const portalock::client &client, const portalock::client &other)
{
    portalock::lock readers = lock_of(client, "catalogue");
    portalock::lock near = lock_of(client, "catalogue"), far = lock_of(other, "catalogue");
    for (portalock::lock *writer : {&readers, &near, &far})
        readers_wait_while_a_writer_does(readers, *writer);
}
#endif

static void readers_that_came_before_a_writer_read_together(const char *url)
{
    constexpr std::size_t count = 5;
    const portalock::client client(url), other(url);
    portalock::lock readers = lock_of(client, "batch");
    portalock::lock earlier = lock_of(other, "batch"), later = lock_of(other, "batch");
    const auto await_members = [&](std::size_t members) {
        await([&] { return other.probe_holders("batch", 60s).size() == members; });
    };
    readers.lock();
    auto blocked = start([&] { earlier.lock(); });
    await_members(2);
    std::atomic<std::size_t> reading{0};
    std::vector<std::future<void>> reads;
    while (reads.size() < count) {
        reads.push_back(start([&] {
            const std::shared_lock guard(readers);
            reading++;
            await([&] { return reading == count; });
        }));
    }
    await([&] { return client.stats()[portalock::stat::waiting] == count; });
    readers.unlock();
    blocked.get();
    await_members(2);
    auto written = start([&] { const std::lock_guard guard(later); });
    await_members(3);
    earlier.unlock();
    for (auto &read : reads)
        read.get();
    written.get();
}

static long sleeps_of_this_thread()
{
    rusage used{};
    CHECK(getrusage(RUSAGE_THREAD, &used) == 0);
    return used.ru_nvcsw;
}

// The last waiter sleeps through the hand-overs before it, which are far enough apart to wake it once each.
static void a_hand_over_wakes_only_the_next_thread(const portalock::client &client)
{
    constexpr std::size_t count = 100;
    portalock::lock lock = lock_of(client, "crowd");
    std::unique_lock first(lock);
    std::vector<std::future<long>> sleeps;
    while (sleeps.size() < count) {
        sleeps.push_back(start([&] {
            const long before = sleeps_of_this_thread();
            const std::lock_guard guard(lock);
            const long during = sleeps_of_this_thread() - before;
            std::this_thread::sleep_for(2ms);
            return during;
        }));
        await([&] { return client.stats()[portalock::stat::waiting] == sleeps.size(); });
    }
    first.unlock();
    CHECK(sleeps.back().get() < long{count / 2});
}

static void a_thread_that_has_waited_for_its_turn_is_told_of_a_refused_password_at_once(const char *url)
{
    const portalock::client client(url, portalock::client_options().pool_size(0).connect_timeout(1h));
    portalock::lock lock = lock_of(client, "refused");
    lock.lock();
    auto next = start([&] { THROWS(auth, lock.lock()); });
    await([&] { return client.stats()[portalock::stat::waiting] == 1; });
    client.set_credentials("ann", "expired");
    lock.unlock();
    CHECK(next.wait_for(60s) == std::future_status::ready);
}

int main(int argc, char **argv)
try {
    CHECK(argc == 2);
    const portalock::client own(argv[1]), sharing(argv[1], portalock::client_options().shared_connection());
    a_reader_joins_an_old_hold(lock_of(own, "old"));
    a_reader_joins_a_new_hold_although_a_writer_waits(own, sharing);
    a_thread_that_hands_its_reads_on_stops_passing_a_writer(lock_of(own, "tasks"));
    with_a_limit_a_late_reader_waits_for_the_earlier_ones(own);
#ifdef PORTALOCK_HAS_STOP_TOKEN
    a_nested_read_joins_after_another_thread_has_handed_one_on(lock_of(own, "handed"));
    readers_see_writers_of_every_object(own, sharing);
    readers_see_writers_of_every_object(sharing, own);
#endif
    readers_that_came_before_a_writer_read_together(argv[1]);
    a_hand_over_wakes_only_the_next_thread(own);
    a_thread_that_has_waited_for_its_turn_is_told_of_a_refused_password_at_once(argv[1]);
} catch (const std::exception &error) {
    std::fprintf(stderr, "%s\n", error.what());
    return 1;
}
