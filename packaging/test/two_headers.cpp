// With LIBRARY this is a shared library, and without it the program that links it. packaging/test/headers builds the
// two with different versions of portalock.hpp, so this file uses only what 0.1.0 had. No object passes between them.

// A program's own headers may declare the classes ahead.
namespace portalock {
class client;
class client_options;
class error;
class lock_options;
class mutex;
class semaphore;
} // namespace portalock

#include <portalock.hpp>

#include <atomic>
#include <cstdlib>
#include <shared_mutex>

using namespace std::chrono_literals;

void use_in_library(const char *url);
void fail_in_library();
void catch_in_library(void (*fail)());

static void must(bool is_true, const char *what)
{
    if (!is_true) {
        std::fprintf(stderr, "not true: %s\n", what);
        std::abort();
    }
}

// Both sides use the same standard guards, whose symbols do not depend on the version.
static void take_turns(portalock::mutex &lock)
{
    std::atomic<int> inside{0};
    const auto work = [&] {
        must(++inside == 1, "a holder is alone");
        std::this_thread::sleep_for(1ms);
        inside--;
    };
    const auto rounds = [&] {
        for (int round = 0; round < 5; round++) {
            (std::lock_guard(lock), work());
            (std::scoped_lock(lock), work());
            (std::unique_lock(lock), work());
            (std::unique_lock(lock, 60s), work());
            std::unique_lock later(lock, std::defer_lock);
            must(later.try_lock_for(60000ms), "a waiter gets its turn");
            later.unlock();
            lock.lock();
            work();
            lock.unlock();
        }
    };
    std::thread other(rounds);
    rounds();
    other.join();
}

static void use(const char *url)
{
    const portalock::client client(url, portalock::client_options().pool_size(2));
    portalock::lock lock(client, "lock", portalock::lock_options().fencing().timeout(60s));
    take_turns(lock);
    (std::shared_lock(lock), std::shared_lock(lock, std::try_to_lock), must(lock.is_held(), "readers hold"));
    lock.acquire();
    must(lock.fencing_token() > 0, "a grant has a token");
    lock.release();
#if PORTALOCK_VERSION_MINOR > 1 || PORTALOCK_VERSION_MAJOR > 0
    portalock::semaphore permits(client, "permits", 4);
    (std::lock_guard(permits), must(permits.slot().has_value(), "a permit has a slot"));
#endif

    // One side makes and destroys these objects with the code of the other side.
    const auto owned = std::make_unique<portalock::mutex>(client, "owned");
    (std::lock_guard(*owned), must(owned->is_held(), "a lock on the heap is held"));
    const std::unique_ptr<portalock::mutex> adopted(new portalock::mutex(client, "adopted"));
    take_turns(*adopted);
}

static void fail() { portalock::lock().release(); }

static void catch_from(void (*thrower)())
{
    bool is_caught = false;
    try {
        thrower();
    } catch (const portalock::error &error) {
        is_caught = error.code() == portalock::errc::invalid && !error.retryable();
    }
    must(is_caught, "the error of the other side is caught");
}

#ifdef LIBRARY
void use_in_library(const char *url) { use(url); }
void fail_in_library() { fail(); }
void catch_in_library(void (*thrower)()) { catch_from(thrower); }
#else
int main(int argc, char **argv)
try {
    must(argc == 2, "the argument is a URL");
    use(argv[1]);
    use_in_library(argv[1]);
    catch_from(fail_in_library);
    catch_in_library(fail);
} catch (const std::exception &error) {
    must(false, error.what());
}
#endif
