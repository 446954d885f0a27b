// A second thread joins a reader. That is where the header asks the library whether a writer waits.
#include "check.hpp"

#include <future>
#include <shared_mutex>

int main(int argc, char **argv)
try {
    CHECK(argc == 2);
    const portalock::client client(argv[1]);
    portalock::lock lock(client, "readers");
    const std::shared_lock first(lock);
    const auto join = [&] { return std::shared_lock(lock, std::try_to_lock).owns_lock(); };
    CHECK(std::async(std::launch::async, join).get());
    std::puts("holds");
} catch (const std::exception &problem) {
    std::puts(problem.what());
    return 1;
}
