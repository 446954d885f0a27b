// During a stall of the server, one of two readers of a lock object gets the result that a single reader gets.
#include "check.hpp"

#include <future>

namespace {

using release = std::function<void(portalock::lock &, std::error_code &)>;

struct reading {
    portalock::lock lock;
    release leave;
    std::error_code expected;
    std::future<std::error_code> result;
};

} // namespace

int main(int, char **argv)
try {
    const portalock::client client(argv[1]);
    const release plain = [](portalock::lock &lock, std::error_code &ec) { lock.release(ec); };
    const release hasty = [](portalock::lock &lock, std::error_code &ec) { lock.release_wait(10ms, ec); };
    const release patient = [](portalock::lock &lock, std::error_code &ec) { lock.release_wait(10min, ec); };
    const release unused = [](portalock::lock &lock, std::error_code &ec) { lock.release_unused(ec); };
    std::vector<reading> readings;
    const auto read = [&](int readers, std::chrono::seconds session, const release &leave, std::error_code expected) {
        portalock::lock lock(client, "report", portalock::lock_options().session_timeout(session));
        for (int i = 0; i < readers; i++)
            lock.lock_shared();
        readings.push_back({std::move(lock), leave, expected, {}});
    };
    for (const int readers : {1, 2}) {
        read(readers, 600s, plain, {});
        read(readers, 600s, patient, {});
        read(readers, 600s, hasty, portalock::errc::timeout);
        read(readers, 5s, unused, {});
        read(readers, 5s, plain, portalock::errc::lost);
    }

    ask_driver("stop");
    // After half of the unavailable timeout, a release asks the server.
    std::this_thread::sleep_for(700ms);
    for (reading &one : readings) {
        one.result = std::async(std::launch::async, [&one] {
            std::error_code ec;
            one.leave(one.lock, ec);
            return ec;
        });
    }
    for (reading &one : readings)
        if (one.expected)
            one.result.wait();
    ask_driver("continue");
    for (reading &one : readings)
        CHECK(one.result.get() == one.expected);
} catch (const std::exception &error) {
    std::fprintf(stderr, "%s\n", error.what());
    return 1;
}
