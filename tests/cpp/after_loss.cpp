// Waits inside a lock object whose holder has lost the lock, but has not unlocked it. argv[1] is the server's URL.
#include "check.hpp"

#include <future>
#include <shared_mutex>

namespace pl = portalock;

static void lose_and_notice(pl::lock &lock)
{
    lose(lock);
    AWAIT(!lock.is_held());
}

static void await_waiters(const pl::client &client, std::uint64_t count)
{
    AWAIT(client.stats()[pl::stat::waiting] == count);
}

// Takes a read that the main thread releases after a loss, and asks for the next one in between.
class dispatcher {
public:
    dispatcher(pl::lock &lock, pl::timeout limit) : lock_(lock)
    {
        ended_ = std::async(std::launch::async, [this, limit] {
            lock_.lock_shared();
            lose_and_notice(lock_);
            has_lost_.set_value();
            pl::hold_guard(lock_, pl::mode::shared, limit).release();
        });
        has_lost_.get_future().wait();
    }

    void finish_job_after(std::chrono::seconds work)
    {
        CHECK(ended_.wait_for(work) == std::future_status::timeout);
        THROWS(lost, lock_.release());
        ended_.get();
    }

private:
    pl::lock &lock_;
    std::promise<void> has_lost_;
    std::future<void> ended_;
};

static void a_nested_read_fails_and_lets_the_writer_in(const pl::client &client)
{
    pl::lock lock(client, "nested");
    lock.set_nested_read_timeout(300ms);
    std::shared_lock outer(lock);
    auto writer = std::async(std::launch::async, [&] { const std::lock_guard alone(lock); });
    lose_and_notice(lock);
    CHECK(!lock.try_lock_shared() && !lock.try_lock_shared_for(200ms));
    const auto begun = std::chrono::steady_clock::now();
    THROWS(lost, lock.lock_shared());
    CHECK(std::chrono::steady_clock::now() - begun >= 300ms);
    CHECK(writer.wait_for(0s) == std::future_status::timeout);
    outer.unlock();
    writer.get();
}

// Only the program knows how long its workers can take, so no limit applies that it has not asked for.
static void dispatchers_wait_for_slow_workers(const pl::client &client)
{
    pl::lock plain(client, "plain"), timed(client, "timed"), patient(client, "patient");
    timed.set_nested_read_timeout(1ms);
    patient.set_nested_read_timeout(1h);
    dispatcher by_default(plain, pl::forever), with_timeout(timed, 1h), within_limit(patient, pl::forever);
    by_default.finish_job_after(11s);
    with_timeout.finish_job_after(0s);
    within_limit.finish_job_after(0s);
}

static void the_destructor_cancels_the_wait_of_the_callback(const pl::client &client)
{
    std::error_code first, second;
    {
        pl::lock lock(client, "destroyed");
        lock.on_lost([&](const pl::loss &) {
            lock.lock(first);
            lock.lock(second);
        });
        lock.lock();
        lose(lock);
        await_waiters(client, 1);
    }
    CHECK(first == pl::errc::cancelled && second == pl::errc::invalid);
}

// If the destructor cancelled these waits, their exceptions would abort the program.
static void other_threads_and_callbacks_may_wait_for_a_static_lock_at_exit(const pl::client &client)
{
    CHECK(std::atexit([] { std::this_thread::sleep_for(200ms); }) == 0);
    static pl::lock lock(client, "static");
    lock.lock();
    std::thread([] { lock.lock(); }).detach();
    await_waiters(client, 1);
    static auto *const never_destroyed = new pl::lock(client, "other");
    never_destroyed->acquire_start(pl::mode::none, 60s, [](std::error_code, std::string_view) { lock.lock(); });
    AWAIT(never_destroyed->is_held());
    await_waiters(client, 2);
}

int main(int argc, char **argv)
{
    CHECK(argc == 2);
    alarm(120);
    const pl::client client(argv[1]);
    a_nested_read_fails_and_lets_the_writer_in(client);
    dispatchers_wait_for_slow_workers(client);
    the_destructor_cancels_the_wait_of_the_callback(client);
    other_threads_and_callbacks_may_wait_for_a_static_lock_at_exit(client);
}
