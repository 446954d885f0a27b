// --- Clients -----------------------------------------------------------------------------------------

/// The settings for one Redis server, and the connections to it. The locks of a client continue to work after
/// its destruction, but then there are no more events.
class client {
public:
    /// The type of native_handle().
    using native_handle_type = pl_client *;

    /// Makes an empty object.
    client() noexcept = default;

    /// Makes a client. Does not connect yet. `url` is `redis://[user[:password]@]host[:port][/db]` or
    /// `unix:///path[?db=N&user=...&pass=...]`. docs/connecting.md has the other schemes. Throws
    /// errc::invalid, errc::tls, errc::unsupported and errc::forked.
    [[PORTALOCK_ABI]] explicit client(const std::string &url, const client_options &options = {})
    {
        make(url, options).check();
    }

    /// Like the constructor above, but sets `ec` in place of throwing. The object is empty after an error.
    [[PORTALOCK_ABI]] client(const std::string &url, const client_options &options, std::error_code &ec) noexcept
    {
        make(url, options).store(ec);
    }
    /// Like the constructor above, with the default options.
    [[PORTALOCK_ABI]] client(const std::string &url, std::error_code &ec) noexcept : client(url, client_options(), ec)
    {
    }

    /// Returns whether the object is not empty.
    explicit operator bool() const noexcept { return client_ != nullptr; }

    /// Sets the password, and the user unless that is empty. New connections use them. Open connections log in
    /// again and keep their locks; with RESP2 a lock keeps the old login until it ends. Does not wait for the
    /// server: ping() shows whether it accepts the credentials.
    void set_credentials(const std::string &user, const std::string &password) const
    {
        send_credentials(user, password).check();
    }
    /// Sets `ec` after an error.
    void set_credentials(const std::string &user, const std::string &password, std::error_code &ec) const noexcept
    {
        send_credentials(user, password).store(ec);
    }

    /// Connects, logs in and waits for an answer. Returns the round-trip time. Throws why the server cannot
    /// be used.
    std::chrono::microseconds ping(timeout limit) const
    {
        std::error_code ignored;
        return ping_checked(limit, nullptr, ignored);
    }
    /// Returns 0 after an error, and sets `ec`.
    std::chrono::microseconds ping(timeout limit, std::error_code &ec) const noexcept
    {
        return ping_checked(limit, &ec, ec);
    }

    /// Waits until the server has answered all that the client's locks have sent. Call it before the program exits,
    /// after releases that did not wait for the server. Throws errc::timeout if the server has not answered in time.
    /// See pl_client_flush.
    void flush(timeout limit) const { detail::ask(pl_client_flush, native_handle(), limit.to_c()).check(); }
    /// Sets `ec` after an error.
    void flush(timeout limit, std::error_code &ec) const noexcept
    {
        detail::ask(pl_client_flush, native_handle(), limit.to_c()).store(ec);
    }

    /// Returns the holders and waiters of a lock. Uses a connection of its own. Throws errc::unclear if some
    /// members do not answer within `limit`. The lock may then be held.
    holders probe_holders(const std::string &name, timeout limit) const
    {
        pl_holders *list = nullptr;
        probe(name, limit, &list).check();
        return holders(list);
    }
    /// Returns an empty list after an error, and sets `ec`.
    holders probe_holders(
        const std::string &name, timeout limit, std::error_code &ec) const noexcept
    {
        pl_holders *list = nullptr;
        probe(name, limit, &list).store(ec);
        return holders(list);
    }

    /// Returns the holders and waiters of a semaphore. If no permit is held, they are those of the plain lock with this
    /// name. Throws as probe_holders().
    permits probe_permits(const std::string &name, timeout limit) const
    {
        permits found;
        probe(name, limit, found).check();
        return found;
    }
    /// Returns no members after an error, and sets `ec`.
    permits probe_permits(const std::string &name, timeout limit, std::error_code &ec) const noexcept
    {
        permits found;
        probe(name, limit, found).store(ec);
        return found;
    }

    /// Ends the connections of all members of a lock that do not answer a ping in four fifths of `limit`.
    /// Every acquire does this when it has to. Throws errc::denied if the user has no permission, and other
    /// errors.
    portalock::reaped reap_silent(const std::string &name, timeout limit) const
    {
        portalock::reaped done;
        reap(name, limit, done).check();
        return done;
    }
    /// Returns zeros after an error, and sets `ec`.
    portalock::reaped reap_silent(
        const std::string &name, timeout limit, std::error_code &ec) const noexcept
    {
        portalock::reaped done;
        reap(name, limit, done).store(ec);
        return done;
    }

    /// Returns the locks in use whose names fit a pattern of Redis, such as "*"; in a cluster those of all masters.
    /// Throws errc::denied if the user may not list channels, and why a server cannot be used.
    locks list(const std::string &pattern, timeout limit) const
    {
        pl_locks *found = nullptr;
        list_into(pattern, limit, &found).check();
        return locks(found);
    }
    /// Returns an empty list after an error, and sets `ec`.
    locks list(const std::string &pattern, timeout limit, std::error_code &ec) const noexcept
    {
        pl_locks *found = nullptr;
        list_into(pattern, limit, &found).store(ec);
        return locks(found);
    }

    /// Ends the holds of a lock, and returns their number. Each holder is told, has its grace before the next grant,
    /// and keeps its other locks. Throws errc::denied if the user may not end connections. See pl_evict.
    std::uint32_t evict(const std::string &name, timeout limit) const
    {
        std::uint32_t evicted = 0;
        detail::ask(pl_evict, native_handle(), detail::whole(name), limit.to_c(), &evicted).check();
        return evicted;
    }
    /// Returns 0 after an error, and sets `ec`.
    std::uint32_t evict(const std::string &name, timeout limit, std::error_code &ec) const noexcept
    {
        std::uint32_t evicted = 0;
        detail::ask(pl_evict, native_handle(), detail::whole(name), limit.to_c(), &evicted).store(ec);
        return evicted;
    }

    /// Starts the event queue, and returns a descriptor for `poll` and event loops. It is readable as long as
    /// there is an event. Do not read from it, and do not close it: it stays open until the client is
    /// destroyed. The queue has the events of all locks of this client. Beyond 4096 events it keeps only the
    /// latest result of each kind and the latest loss of each lock.
    int event_fd() const
    {
        int fd = -1;
        detail::ask(pl_client_event_fd, native_handle(), &fd).check();
        return fd;
    }
    /// Returns -1 after an error, and sets `ec`.
    int event_fd(std::error_code &ec) const noexcept
    {
        int fd = -1;
        detail::ask(pl_client_event_fd, native_handle(), &fd).store(ec);
        return fd;
    }

    /// Removes the oldest event from the queue and returns it. Waits up to `limit` for one, and returns an
    /// empty event if there is none in time.
    event next_event(timeout limit) const
    {
        pl_event *next = nullptr;
        detail::ask(pl_client_next_event, native_handle(), limit.to_c(), &next).check();
        return event(next);
    }
    /// Also returns an empty event after an error, and sets `ec`.
    event next_event(timeout limit, std::error_code &ec) const noexcept
    {
        pl_event *next = nullptr;
        detail::ask(pl_client_next_event, native_handle(), limit.to_c(), &next).store(ec);
        return event(next);
    }

    /// Returns the statistics of this client and its locks. Sends nothing, and does not block.
    portalock::stats stats() const
    {
        pl_stats *read = nullptr;
        detail::ask(pl_client_stats, native_handle(), &read).check();
        return portalock::stats(read);
    }
    /// Returns an empty object after an error, and sets `ec`.
    portalock::stats stats(std::error_code &ec) const noexcept
    {
        pl_stats *read = nullptr;
        detail::ask(pl_client_stats, native_handle(), &read).store(ec);
        return portalock::stats(read);
    }

    /// Returns the handle of the C interface; `nullptr` if the object is empty. The object keeps the
    /// ownership.
    native_handle_type native_handle() const noexcept { return client_.get(); }

private:
    [[PORTALOCK_ABI]] detail::outcome make(const std::string &url, const client_options &options) noexcept
    {
        detail::outcome wrong = options.wrong();
        if (!wrong.ok())
            return wrong;
        pl_client *made = nullptr;
        detail::outcome done =
            detail::ask(pl_client_new, detail::whole(url), options.native_handle(), &made);
        client_.reset(made);
        return done;
    }

    [[PORTALOCK_ABI]]
    detail::outcome send_credentials(const std::string &user, const std::string &password) const noexcept
    {
        // A null user is valid. So for a user with a NUL, it is the null password that makes the call fail.
        const char *secret = detail::whole(user) != nullptr ? detail::whole(password) : nullptr;
        return detail::ask(pl_client_set_credentials, native_handle(), user.c_str(), secret);
    }

    std::chrono::microseconds ping_checked(
        timeout limit, std::error_code *wanted, std::error_code &ec) const
    {
        std::int64_t us = 0;
        detail::outcome done = detail::ask(pl_client_ping, native_handle(), limit.to_c(), &us);
        if (wanted != nullptr)
            done.store(ec);
        else
            done.check();
        return std::chrono::microseconds(us);
    }

    [[PORTALOCK_ABI]] detail::outcome probe(const std::string &name, timeout limit, permits &found) const noexcept
    {
        pl_holders *list = nullptr;
        detail::outcome done =
            detail::ask(pl_probe_permits, native_handle(), detail::whole(name), limit.to_c(), &found.total, &list);
        found.members = holders(list);
        return done;
    }

    [[PORTALOCK_ABI]] detail::outcome probe(
        const std::string &name, timeout limit, pl_holders **list) const noexcept
    {
        return detail::ask(
            pl_probe_holders, native_handle(), detail::whole(name), limit.to_c(), list);
    }

    [[PORTALOCK_ABI]]
    detail::outcome list_into(const std::string &pattern, timeout limit, pl_locks **found) const noexcept
    {
        // The C interface would take a null pattern for all locks.
        if (detail::whole(pattern) == nullptr)
            return detail::outcome(PL_INVALID);
        return detail::ask(pl_list_locks, native_handle(), pattern.c_str(), limit.to_c(), found);
    }

    [[PORTALOCK_ABI]] detail::outcome reap(
        const std::string &name, timeout limit, portalock::reaped &done) const noexcept
    {
        return detail::ask(pl_reap_silent, native_handle(), detail::whole(name), limit.to_c(),
            &done.alive, &done.killed);
    }

    detail::owner<pl_client, pl_client_free> client_;
};

inline detail::outcome mutex::make(
    const client &owner, const std::string &name, const lock_options &options) noexcept
{
    return make_by(pl_lock_new, owner.native_handle(), options, detail::whole(name));
}
