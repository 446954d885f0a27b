// Which holds keep others out after a restart. argv[1] is the server's URL.
#include "check.hpp"

namespace pl = portalock;

int main(int, char **argv)
{
    const pl::client client(argv[1]);
    pl::lock locked(client, "locked"), tried(client, "tried"), timed(client, "timed"), read(client, "read"),
        guarded(client, "guarded"), of_c(client, "of-c"), acquired(client, "acquired");
    locked.lock();
    CHECK(tried.try_lock() && timed.try_lock_for(20s) && read.try_lock_shared());
    pl::hold_guard guard(guarded);
    of_c.acquire();
    pl_hold_cover(of_c.native_handle(), pl_lock_latest_hold(of_c.native_handle()));
    acquired.acquire();

    ask_driver("restart");
    const pl::client fresh(argv[1]);
    for (pl::lock *lost : {&locked, &tried, &timed, &read, &guarded, &of_c}) {
        const std::string name(lost->name());
        std::error_code unclear;
        AWAIT(!fresh.probe_holders(name, 5s, unclear).empty());
        pl::lock rival(fresh, name);
        CHECK(!lost->is_held() && !rival.try_lock());
        if (lost == &guarded)
            THROWS(lost, guard.release());
        else
            THROWS(lost, lost->release());
        CHECK(rival.try_lock_for(20s));
    }
    CHECK(pl::lock(fresh, "acquired").try_lock());
}
