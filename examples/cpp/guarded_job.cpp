// A job that runs only once at a time, on any number of hosts.
//
//   guarded_job URL NAME MILLISECONDS [LABEL]
//
// Waits for the lock without a limit, works for MILLISECONDS, and releases it. Exit status: 0 done, 1 no lock, 2 wrong
// usage, 3 the lock was lost during the work.
#include <atomic>
#include <iostream>
#include <mutex>
#include <portalock.hpp>
#include <thread>
#include <unistd.h>

using namespace std::chrono_literals;

static std::ostream &say() { return std::cout << "guarded_job[" << getpid() << "] "; }

// Prints who holds the lock while this job waits. If the server gives no answer, nothing is printed.
static void say_who_is_there(const portalock::client &client, const std::string &name)
{
    std::error_code ignored;
    for (const auto holder : client.probe_holders(name, 500ms, ignored))
        say() << "  sees " << (holder.label().empty() ? holder.id() : holder.label())
              << (holder.state() == portalock::state::held ? " hold it" : " wait") << std::endl;
}

// Works in small steps, and checks before each whether the lock is still held.
static bool work(const std::atomic<bool> &lost, std::chrono::milliseconds span)
{
    const auto end = std::chrono::steady_clock::now() + span;
    while (!lost && std::chrono::steady_clock::now() < end)
        std::this_thread::sleep_for(1ms);
    return !lost;
}

static int run(const std::string &url, const std::string &name, std::chrono::milliseconds span,
    const std::string &label)
{
    const portalock::client client(url);
    std::atomic<bool> lost{false}; // Before the lock, so that it outlives the callback.
    portalock::lock lock(client, name, portalock::lock_options().label(label));
    // Runs on a thread of the library, possibly late. The release reports the same loss.
    lock.on_lost([&lost](const portalock::loss &) { lost = true; });

    std::unique_lock<portalock::lock> guard(lock, std::try_to_lock);
    if (!guard) {
        say() << "waits" << std::endl;
        say_who_is_there(client, name);
        guard.lock();
    }
    say() << "holds" << std::endl;
    if (!work(lost, span))
        say() << "stops in the middle of its work, because another job may run now" << std::endl;
    // Released by hand, because the guard would not report a loss.
    guard.release()->release();
    say() << "done" << std::endl;
    return 0;
}

int main(int argc, char **argv)
{
    if (argc < 4 || argc > 5) {
        std::cerr << "usage: guarded_job URL NAME MILLISECONDS [LABEL]\n";
        return 2;
    }
    try {
        return run(argv[1], argv[2], std::chrono::milliseconds(std::stol(argv[3])), argc > 4 ? argv[4] : "");
    } catch (const portalock::error &error) {
        const bool lost = error.code() == portalock::errc::lost;
        say() << (lost ? "LOST the lock: " : "failed: ") << error.what() << std::endl;
        return lost ? 3 : 1;
    }
}
