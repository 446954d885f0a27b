// Every kind of lock object is released while the server stands still. A release that waited would end with an error.
#include "check.hpp"

static std::vector<portalock::mutex> of_every_kind(const portalock::client &client, const std::string &name,
    const portalock::lock_options &options)
{
    std::vector<portalock::mutex> all;
    all.emplace_back(client, name, options);
    all.push_back(portalock::semaphore(client, name + "-permits", 1, options));
    all.push_back(portalock::lock_set(client, {name + "-a", name + "-b"}, options));
    return all;
}

static std::error_code result_of(const portalock::client &client, const portalock::mutex &one, portalock::event_type type)
{
    const portalock::event event = client.next_event(20s);
    CHECK(event.is_of(one) && event.type() == type);
    return event.code();
}

int main(int, char **argv)
try {
    const portalock::client own(argv[1]);
    const portalock::client shared(argv[1], portalock::client_options().shared_connection());
    portalock::lock_options plain, with_period;
    plain.session_timeout(60s).unavailable_timeout(2s);
    with_period.session_timeout(60s).unavailable_timeout(2s).hold_at_least(1h);
    std::vector<portalock::mutex> groups[] = {
        of_every_kind(own, "own", plain), of_every_kind(shared, "shared", plain), of_every_kind(own, "period", with_period)};
    for (auto &group : groups)
        for (auto &one : group)
            one.lock();
    portalock::lock readers(own, "readers", plain), timed(own, "timed", with_period);
    readers.lock_shared();
    // A second reader joins only a young grant.
    const bool joined = readers.try_lock_shared();
    timed.lock();

    const portalock::client looping(argv[1]);
    std::vector<portalock::mutex> begun = of_every_kind(looping, "begun", plain);
    for (auto &one : begun)
        one.lock();
    THROWS(invalid, (void)begun[0].release_begin());
    CHECK(begun[0].is_held() && looping.event_fd() >= 0);

    ask_driver("stop");
    // After half of the unavailable timeout, release() would ask the server.
    std::this_thread::sleep_for(1100ms);
    for (auto &group : groups)
        for (auto &one : group) {
            CHECK(pl_lock_is_held(one.native_handle()));
            one.release_nowait();
            CHECK(pl_lock_release_nowait(one.native_handle(), nullptr) == PL_NOT_HELD);
        }
    if (joined)
        readers.release_nowait();
    readers.release_nowait();
    CHECK(time_of([&] { THROWS(timeout, timed.release_wait(0s)); }) < 2s);
    for (auto &one : begun) {
        CHECK(one.verify_begin(100ms));
        CHECK(result_of(looping, one, portalock::event_type::verified) == portalock::errc::timeout);
        CHECK(one.release_begin());
    }
    CHECK(!looping.next_event(0s));
    ask_driver("continue");

    for (std::size_t i = 0; i < begun.size(); i++) {
        const portalock::event event = looping.next_event(20s);
        CHECK(event.type() == portalock::event_type::released && !event.code());
    }
    for (auto &one : begun) {
        std::error_code ec;
        CHECK(!one.release_begin(ec) && ec == portalock::errc::not_held);
        CHECK(!one.verify_begin(20s, ec) && ec == portalock::errc::not_held);
        CHECK(one.try_lock_for(20s));
        // A running server could answer before verify_begin() returns, and no event would follow.
        ask_driver("stop");
        CHECK(one.verify_begin(20s));
        ask_driver("continue");
        CHECK(!result_of(looping, one, portalock::event_type::verified));
    }

    for (const char *name : {"own", "shared"})
        for (auto &one : of_every_kind(own, name, plain))
            CHECK(one.try_lock_for(20s));
    for (auto &one : of_every_kind(shared, "period", with_period))
        CHECK(!one.try_lock());

    readers.lock_shared();
    std::string refusal;
    try {
        readers.acquire(portalock::mode::exclusive, 10ms);
    } catch (const portalock::error &late) {
        refusal = late.what();
    }
    CHECK(refusal.find("not reentrant") != std::string::npos);
    readers.release_nowait();

    const portalock::hold hold = readers.acquire_hold();
    ask_driver("kill subscribers");
    AWAIT(!readers.is_held());
    THROWS(lost, readers.release_hold_nowait(hold));
} catch (const std::exception &error) {
    std::fprintf(stderr, "%s\n", error.what());
    return 1;
}
