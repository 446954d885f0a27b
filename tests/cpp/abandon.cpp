// abandon() for a started acquire, and for threads that take turns at the object.
#include "check.hpp"

static void a_started_acquire_leaves_no_event(const portalock::client &client)
{
    portalock::lock own(client, "started"), rival(client, "started");
    own.acquire_start();
    AWAIT(own.is_held());
    own.abandon();
    CHECK(rival.try_lock_for(20s));
    own.acquire_start(portalock::mode::exclusive, portalock::forever);
    own.abandon();
    own.acquire_start(portalock::mode::exclusive, portalock::forever);
    CHECK(!client.next_event(50ms));
    rival.unlock();
    const portalock::event event = client.next_event(20s);
    CHECK(event.is_of(own) && event.type() == portalock::event_type::acquired && !event.code());
}

static void a_blocked_thread_is_cancelled(const portalock::client &client)
{
    portalock::lock own(client, "blocked"), rival(client, "blocked");
    rival.lock();
    std::thread waiter([&own] { THROWS(cancelled, own.lock()); });
    AWAIT(!own.holder_id().empty());
    own.abandon();
    waiter.join();
}

static void the_next_thread_gets_its_turn(const portalock::client &client, const portalock::lock_options &options)
{
    portalock::lock own(client, "turns", options);
    own.lock();
    std::thread waiter([&own] {
        CHECK(own.try_lock_for(20s));
        own.release();
    });
    AWAIT(client.stats()[portalock::stat::waiting] == 1);
    own.abandon();
    waiter.join();
    CHECK(own.try_lock_for(20s));
    own.release();
}

static void other_readers_keep_the_lock(const portalock::client &client)
{
    portalock::lock own(client, "readers");
    own.lock_shared();
    own.lock_shared();
    own.abandon();
    CHECK(own.is_held());
    own.abandon();
    CHECK(!own.is_held() && own.try_lock_for(20s));
}

static void a_flush_waits_for_the_server(const portalock::client &client)
{
    portalock::lock own(client, "flushed", portalock::lock_options().session_timeout(300s));
    own.lock();
    ask_driver("stop");
    own.abandon();
    std::error_code ec;
    client.flush(50ms, ec);
    CHECK(ec == portalock::errc::timeout);
    ask_driver("continue");
    client.flush(20s);
    THROWS(invalid, portalock::client().flush(1s));
}

int main(int, char **argv)
try {
    const portalock::client client(argv[1]);
    CHECK(client.event_fd() >= 0);
    portalock::lock().abandon();
    a_started_acquire_leaves_no_event(client);
    a_blocked_thread_is_cancelled(client);
    the_next_thread_gets_its_turn(client, {});
    the_next_thread_gets_its_turn(client, portalock::lock_options().hold_at_most(1h));
    other_readers_keep_the_lock(client);
    a_flush_waits_for_the_server(portalock::client(argv[1], portalock::client_options().shared_connection()));
} catch (const std::exception &error) {
    std::fprintf(stderr, "%s\n", error.what());
    return 1;
}
