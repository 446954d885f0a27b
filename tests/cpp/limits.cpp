// hold_at_most on objects that threads share, and a list that is cut short.
#include "check.hpp"

#include <atomic>
#include <future>

using portalock::mode;
using steady = std::chrono::steady_clock;

constexpr auto hold_limit = 1s;
constexpr auto hold_grace = 700ms;

static portalock::lock_options limited()
{
    portalock::lock_options options;
    options.hold_at_most(hold_limit).grace(hold_grace).session_timeout(60s).timeout(60s).fencing();
    return options;
}

// On a slow machine the next hold reaches its own limit too. That cannot happen before this time.
static bool second_limit_is_over(steady::time_point begun) { return steady::now() - begun >= 2 * hold_limit + hold_grace; }

// A thread that locks, hangs until wake(), and releases then.
class hung_thread {
public:
    explicit hung_thread(portalock::lock &lock, mode wanted = mode::exclusive)
    {
        std::future<void> locked = locked_.get_future();
        thread_ = std::thread([this, &lock, wanted, woken = woken_.get_future()] {
            lock.acquire(wanted);
            locked_.set_value();
            woken.wait();
            CHECK(!lock.is_held() && !lock.certain_for());
            THROWS(lost, lock.check());
            THROWS(not_held, lock.fencing_token());
            THROWS(lost, lock.release());
        });
        locked.wait();
    }

    void wake()
    {
        woken_.set_value();
        thread_.join();
    }

private:
    std::promise<void> locked_;
    std::promise<void> woken_;
    std::thread thread_;
};

static void a_late_release_leaves_the_next_hold_alone(portalock::lock &&lock, mode wanted)
{
    std::atomic<bool> told{false};
    lock.on_lost([&](const portalock::loss &loss) {
        CHECK(loss.reason == portalock::loss_reason::evicted);
        CHECK(loss.message.find("hold_at_most") != std::string_view::npos);
        told = true;
    });
    const auto begun = steady::now();
    hung_thread hung(lock, wanted);
    // A reader would otherwise join the hold.
    if (wanted == mode::shared)
        AWAIT(told);
    lock.acquire(wanted, portalock::forever);
    CHECK(steady::now() - begun >= hold_limit + hold_grace);
    hung.wake();
    CHECK(lock.is_held() || second_limit_is_over(begun));
    lock.unlock();
    CHECK(!lock.is_held());
    AWAIT(told);
    lock.on_lost(nullptr);
}

static void guards_work_while_readers_hang(portalock::lock &&lock)
{
    hung_thread first(lock, mode::shared);
    hung_thread second(lock, mode::shared);
    for (int round = 0; round < 3; round++) {
        std::unique_lock guard(lock);
        guard.unlock();
        CHECK(!lock.is_held());
    }
    first.wake();
    second.wake();
    THROWS(not_held, lock.release());
}

static void only_the_last_release_by_other_threads_ends_the_hold(portalock::lock &&lock)
{
    const auto begun = steady::now();
    lock.lock();
    std::thread([&] { lock.lock(); }).join();
    std::thread([&] {
        THROWS(lost, lock.release());
        CHECK(lock.is_held() || second_limit_is_over(begun));
        lock.unlock();
        CHECK(!lock.is_held());
    }).join();
    THROWS(not_held, lock.release());
}

static void any_thread_can_release_a_hold_by_its_number(portalock::lock &&lock)
{
    const portalock::hold late = lock.acquire_hold();
    const portalock::hold next = std::async(std::launch::async, [&] { return lock.acquire_hold(); }).get();
    THROWS(lost, lock.check_hold(late));
    std::error_code ignored;
    lock.release_hold(next, ignored);
    THROWS(lost, lock.release_hold(late));
    CHECK(!lock.is_held());
}

static void a_term_ends_at_the_limit(const portalock::client &client)
{
    std::atomic<bool> ended{false};
    const portalock::election election(client, "term", limited(), [&](const portalock::term &term) {
        if (term.reason == portalock::loss_reason::evicted)
            ended = true;
    });
    while (!ended)
        std::this_thread::sleep_for(10ms);
}

static void a_bad_limit_is_refused_by_name(const portalock::client &client)
{
    std::string message;
    try {
        const portalock::lock lock(client, "bad", portalock::lock_options().hold_at_most(-1ns));
    } catch (const portalock::error &problem) {
        CHECK(problem.code() == portalock::errc::invalid);
        message = problem.what();
    }
    // NOLINTNEXTLINE(clang-analyzer-cplusplus.NewDeleteLeaks): only a forked child leaks the lock, on purpose.
    CHECK(message.find("hold_at_most") != std::string::npos);
}

int main(int argc, char **argv)
{
    CHECK(argc == 3);
    const portalock::client client(argv[1]);
    const auto named = [&](const char *name) { return portalock::lock(client, name, limited()); };
    const auto late_release = a_late_release_leaves_the_next_hold_alone;
    std::thread checks[] = {
        std::thread(late_release, named("writer"), mode::exclusive),
        std::thread(late_release, named("reader"), mode::shared),
        std::thread(late_release, portalock::semaphore(client, "permits", 2, limited()), mode::exclusive),
        std::thread(late_release, portalock::lock_set(client, {"a", "b", "c"}, limited()), mode::exclusive),
        std::thread(guards_work_while_readers_hang, named("guards")),
        std::thread(only_the_last_release_by_other_threads_ends_the_hold, named("passed")),
        std::thread(any_thread_can_release_a_hold_by_its_number, named("numbered")),
        std::thread(a_term_ends_at_the_limit, std::cref(client)),
    };
    for (std::thread &check : checks)
        check.join();
    a_bad_limit_is_refused_by_name(client);

    CHECK(!portalock::locks().truncated() && !client.list("*", 60s).truncated());
    CHECK(portalock::client(argv[2]).list("*", 60s).truncated());
}
