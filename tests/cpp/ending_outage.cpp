// A reader that gives up because of an outage is told of that outage, even if it ends at that very moment.
#include <portalock.h>

// The header calls this function in place of the library's, so that the test can choose when the outage ends.
static pl_status read_and_end_outage(const pl_lock *lock, pl_error **error);
#define pl_lock_outage read_and_end_outage
#include "check.hpp"
#undef pl_lock_outage

#include <future>

static pl_status read_and_end_outage(const pl_lock *lock, pl_error **error)
{
    const pl_status status = pl_lock_outage(lock, error);
    if (status != PL_OK) {
        ask_driver("continue");
        AWAIT(pl_lock_outage(lock, nullptr) == PL_OK);
    }
    return status;
}

int main(int, char **argv)
try {
    const portalock::client client(argv[1]);
    portalock::lock report(client, "report", portalock::lock_options().fail_when_locked().session_timeout(10min));
    ask_driver("stop");
    auto first_reader = std::async(std::launch::async, [&report] { report.lock_shared(); });
    AWAIT(client.stats()[portalock::stat::waiting] == 1);
    THROWS(unresponsive, report.lock_shared());
    first_reader.get();
} catch (const std::exception &error) {
    std::fprintf(stderr, "%s\n", error.what());
    return 1;
}
