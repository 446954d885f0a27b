namespace detail {
inline namespace PORTALOCK_RELEASE {

/// The base of all options: a handle, and the first error of a setter. The client or lock that is made from
/// the options reports this error.
template <class Handle, auto New, auto Free> class options {
public:
    /// Returns the error of the first value that was refused, or an empty code.
    std::error_code status() const noexcept { return code_of(wrong_.status()); }

    /// Returns the handle of the C interface. The options keep the ownership.
    const Handle *native_handle() const noexcept { return handle_.get(); }

    /// Returns the error to report for these options. It must not outlive them.
    outcome wrong() const noexcept
    {
        // The C interface would take NULL for the defaults.
        return wrong_.ok() && !handle_ ? outcome(PL_INVALID) : wrong_.borrow();
    }

protected:
    options() noexcept
    {
        Handle *handle = nullptr;
        wrong_ = ask(New, &handle);
        handle_.reset(handle);
    }

    template <class Set, class... Values> void set(Set function, Values... values) noexcept
    {
        if (wrong_.ok())
            wrong_ = ask(function, handle_.get(), values...);
    }

    /// Negative times are refused here, because no option has a use for them.
    template <class Set, class Rep, class Period>
    void set_span(Set function, std::chrono::duration<Rep, Period> span) noexcept
    {
        set(function, to_ms(span, INT64_MIN));
    }

private:
    owner<Handle, Free> handle_;
    outcome wrong_;
};

} // namespace PORTALOCK_RELEASE
} // namespace detail

/// The settings of a client. Change what should differ from the defaults. The client keeps a copy. A setter
/// does not fail: the client that is made from the options reports a value that is out of range, as
/// errc::invalid.
class client_options
    : public detail::options<pl_client_options, pl_client_options_new, pl_client_options_free> {
public:
    /// Makes options with the defaults.
    [[PORTALOCK_ABI]] client_options() noexcept {}
    /// Frees the options.
    [[PORTALOCK_ABI]] ~client_options() = default;
    /// Takes the options over.
    [[PORTALOCK_ABI]] client_options(client_options &&) noexcept = default;
    /// Takes the options over, in place of its own.
    [[PORTALOCK_ABI]] client_options &operator=(client_options &&) noexcept = default;

    /// Sets the limit for one attempt to connect with the login, and for each answer of the server: above 0,
    /// at most a year. The default is 5 s.
    template <class Rep, class Period>
    [[PORTALOCK_ABI]] client_options &connect_timeout(std::chrono::duration<Rep, Period> span) noexcept
    {
        set_span(pl_client_options_set_connect_timeout, span);
        return *this;
    }

    /// Sets how many unused connections the client keeps open for later acquires: 0 to 1024. The default is
    /// 8. A greater value also lets that many locks at a time have their own connections. Further locks share one.
    [[PORTALOCK_ABI]] client_options &pool_size(std::uint32_t connections) noexcept
    {
        set(pl_client_options_set_pool_size, connections);
        return *this;
    }

    /// Sets how long the other end of a TCP connection may be silent before the operating system ends the
    /// connection: 4 s to 12 h, or 0 for the default of the system. If this is not set, it follows from the
    /// session timeout and the grace. See pl_client_options_set_keepalive.
    template <class Rep, class Period>
    [[PORTALOCK_ABI]] client_options &keepalive(std::chrono::duration<Rep, Period> span) noexcept
    {
        set_span(pl_client_options_set_keepalive, span);
        return *this;
    }

    /// Sets after how long the client closes a connection that no lock uses: up to a year, or 0 for never. The
    /// default is 30 s.
    template <class Rep, class Period>
    [[PORTALOCK_ABI]] client_options &idle_timeout(std::chrono::duration<Rep, Period> span) noexcept
    {
        set_span(pl_client_options_set_idle_timeout, span);
        return *this;
    }

    /// Sets a text that stands before all lock names of the client on the server, such as "staging:".
    [[PORTALOCK_ABI]] client_options &prefix(const std::string &text) noexcept
    {
        set(pl_client_options_set_prefix, detail::whole(text));
        return *this;
    }

    /// Sets a file whose first line is the password. The URL then has none. The client reads the file again each
    /// second, and uses a new password as soon as the server accepts it.
    [[PORTALOCK_ABI]] client_options &password_file(const std::string &file) noexcept
    {
        set(pl_client_options_set_password_file, detail::whole(file));
        return *this;
    }

    /// Sets whether all locks of the client share one connection; in a cluster, one to each master. By default
    /// only the locks beyond 8, or beyond pool_size(), share one. See pl_client_options_set_shared_connection.
    [[PORTALOCK_ABI]] client_options &shared_connection(bool yes = true) noexcept
    {
        set(pl_client_options_set_shared_connection, yes);
        return *this;
    }

    /// Sets the PEM file of the CAs that the client trusts, instead of the
    /// system's CAs. See pl_client_options_set_tls_ca_file.
    [[PORTALOCK_ABI]] client_options &tls_ca_file(const std::string &file) noexcept
    {
        set(pl_client_options_set_tls_ca_file, detail::whole(file));
        return *this;
    }

    /// Like tls_ca_file(), but takes the PEM text itself. Of the two, the later call counts.
    [[PORTALOCK_ABI]] client_options &tls_ca_pem(const std::string &text) noexcept
    {
        set(pl_client_options_set_tls_ca_pem, detail::whole(text));
        return *this;
    }

    /// Sets the PEM files of the certificate and of the private key that the client sends to a server that
    /// asks for them.
    [[PORTALOCK_ABI]]
    client_options &tls_client_certificate(const std::string &certificate, const std::string &key) noexcept
    {
        set(pl_client_options_set_tls_client_certificate, detail::whole(certificate), detail::whole(key));
        return *this;
    }
    /// The same, for one file with the certificate and the key.
    [[PORTALOCK_ABI]] client_options &tls_client_certificate(const std::string &both) noexcept
    {
        return tls_client_certificate(both, both);
    }

    /// Like tls_client_certificate(), but takes the PEM texts themselves, which may be the same. Of the two, the later
    /// call counts. No message shows the texts.
    [[PORTALOCK_ABI]]
    client_options &tls_client_certificate_pem(const std::string &certificate, const std::string &key) noexcept
    {
        set(pl_client_options_set_tls_client_certificate_pem, detail::whole(certificate), detail::whole(key));
        return *this;
    }

    /// Sets the host name or IP address that the server's certificate must contain. The default is the URL's
    /// host.
    [[PORTALOCK_ABI]] client_options &tls_server_name(const std::string &name) noexcept
    {
        set(pl_client_options_set_tls_server_name, detail::whole(name));
        return *this;
    }

    /// Sets whether the client accepts any certificate of a server. The default is no. This is for tests
    /// only.
    [[PORTALOCK_ABI]] client_options &tls_insecure_no_verification(bool yes = true) noexcept
    {
        set(pl_client_options_set_tls_insecure_no_verification, yes);
        return *this;
    }
};

/// The settings of a lock. Change what should differ from the defaults. The lock keeps a copy. A setter does
/// not fail: the lock that is made from the options reports a value that is out of range, as errc::invalid.
class lock_options
    : public detail::options<pl_lock_options, pl_lock_options_new, pl_lock_options_free> {
public:
    /// Makes options with the defaults.
    [[PORTALOCK_ABI]] lock_options() noexcept {}
    /// Frees the options.
    [[PORTALOCK_ABI]] ~lock_options() = default;
    /// Takes the options over.
    [[PORTALOCK_ABI]] lock_options(lock_options &&) noexcept = default;
    /// Takes the options over, in place of its own.
    [[PORTALOCK_ABI]] lock_options &operator=(lock_options &&) noexcept = default;

    /// Sets the mode of acquires that do not name one. The default is exclusive.
    [[PORTALOCK_ABI]] lock_options &mode(portalock::mode wanted) noexcept
    {
        mode_ = static_cast<pl_mode>(wanted);
        set(pl_lock_options_set_mode, mode_);
        return *this;
    }

    /// Sets how long an acquire with by_options waits. The default is 5 s.
    [[PORTALOCK_ABI]] lock_options &timeout(portalock::timeout limit) noexcept
    {
        timeout_ms_ = limit.to_c();
        set(pl_lock_options_set_timeout, timeout_ms_);
        return *this;
    }

    /// Sets the longest time between two looks of a waiter for a crashed holder: above 0, at most a year. For
    /// portalocker, a waiter backs off for one to three times this time at most. The default is 250 ms.
    template <class Rep, class Period>
    [[PORTALOCK_ABI]] lock_options &check_interval(std::chrono::duration<Rep, Period> span) noexcept
    {
        set_span(pl_lock_options_set_check_interval, span);
        return *this;
    }

    /// Sets how long a holder believes in its lock without a confirmation of the server: 100 ms to a year, 4 s
    /// by default. The lock survives a stall of holder, network or server of less than three quarters of this
    /// time.
    template <class Rep, class Period>
    [[PORTALOCK_ABI]] lock_options &session_timeout(std::chrono::duration<Rep, Period> span) noexcept
    {
        set_span(pl_lock_options_set_session_timeout, span);
        return *this;
    }

    /// Sets how long the program has to stop its work after the session timeout, before another client can get
    /// the lock: 0 to a year, 500 ms by default.
    template <class Rep, class Period>
    [[PORTALOCK_ABI]] lock_options &grace(std::chrono::duration<Rep, Period> span) noexcept
    {
        grace_ = std::chrono::milliseconds(detail::to_ms(span));
        set_span(pl_lock_options_set_grace, span);
        return *this;
    }

    /// Sets how often a waiter asks the holder for a sign of life, and the least silence after which it ends
    /// the connection of a member: 1 ms to a year, 1 s by default. A member that announces a longer time gets
    /// that.
    ///
    /// If the lock sets none of session_timeout(), grace() and reconnect(), its session timeout is at least 4/3 of
    /// this time.
    template <class Rep, class Period>
    [[PORTALOCK_ABI]] lock_options &unavailable_timeout(std::chrono::duration<Rep, Period> span) noexcept
    {
        set_span(pl_lock_options_set_unavailable_timeout, span);
        return *this;
    }

    /// Sets the longest time between two health checks of a held lock: 100 ms to a year, or 0 for no limit; 10
    /// s by default. A lock is checked at least four times in its session timeout.
    template <class Rep, class Period>
    [[PORTALOCK_ABI]] lock_options &health_check_interval(std::chrono::duration<Rep, Period> span) noexcept
    {
        set_span(pl_lock_options_set_health_check_interval, span);
        return *this;
    }

    /// Sets how long after its grant a lock stays taken, even if the program releases it earlier: 0 to a year, 0
    /// by default. The release does not wait for this time. The server keeps it, also beyond the end of the process.
    template <class Rep, class Period>
    [[PORTALOCK_ABI]] lock_options &hold_at_least(std::chrono::duration<Rep, Period> span) noexcept
    {
        set_span(pl_lock_options_set_hold_at_least, span);
        return *this;
    }

    /// Sets how long after its grant a hold ends: up to a year, or 0 for no limit, which is the default. The holder is
    /// told of a loss with loss_reason::evicted, and keeps others out for its grace. A longer hold_at_least() goes on.
    /// Readers that hold one object together share one limit. The library cannot stop a thread that is still at work.
    ///
    /// After the grace, the next thread gets the same object even without a release. So hold it with a hold_guard,
    /// which never sees or ends a later hold.
    ///
    /// unlock() and the other functions of the mutex name no hold, and have to guess it from the calling thread:
    /// - The thread that had locked still has to release, which reports errc::lost and leaves the next hold alone.
    ///   Until then, mutex::is_held() and the like answer that thread for its own hold. All other threads, also those
    ///   that it has started, get the answers and the fencing token of the next hold.
    /// - If that thread locks again first, its next release counts as the late one, and its new hold may last until
    ///   the limit. Each later release ends its newest hold, even if it is the late one after all.
    /// - While a late release is missing, one by a thread that has not locked could be that one. It reports
    ///   errc::lost, and the present hold may last until its limit. If the late release never comes, this state is
    ///   permanent, and the object grows with each such hold.
    /// - If several threads read, a release by a thread that has not locked can count for the wrong reader. If that
    ///   reader then exceeds the limit, it gets the answers of the next hold, and its release can succeed. The callback
    ///   of mutex::on_lost() still reports the loss.
    template <class Rep, class Period>
    [[PORTALOCK_ABI]] lock_options &hold_at_most(std::chrono::duration<Rep, Period> span) noexcept
    {
        hold_at_most_ = std::chrono::milliseconds(detail::to_ms(span));
        set_span(pl_lock_options_set_hold_at_most, span);
        return *this;
    }

    /// Sets whether a lock that is released within its period stays subscribed until that ends, which keeps out
    /// clients that know no periods. The default is yes. It ends when the client and its locks are destroyed.
    [[PORTALOCK_ABI]] lock_options &linger(bool yes) noexcept
    {
        set(pl_lock_options_set_linger, yes);
        return *this;
    }

    /// Sets whether a semaphore accepts holders with another number of permits. The default is no. Each client takes
    /// only slots below its own number, so the holders never exceed the greatest one in use.
    [[PORTALOCK_ABI]] lock_options &resizable(bool yes = true) noexcept
    {
        set(pl_lock_options_set_resizable, yes);
        return *this;
    }

    /// Sets how many permits of a semaphore each acquire takes, all or none: 1 to its permits. The default is 1.
    [[PORTALOCK_ABI]] lock_options &take(std::uint32_t count) noexcept
    {
        set(pl_lock_options_set_take, count);
        return *this;
    }

    /// Sets whether every exclusive grant gets a fencing token. The default is no. Take the token from a hold_guard:
    /// mutex::fencing_token() can return that of a later hold. Each token is at least the server's time in
    /// microseconds, so it needs 64 bits.
    [[PORTALOCK_ABI]] lock_options &fencing(bool yes = true) noexcept
    {
        set(pl_lock_options_set_fencing, yes);
        return *this;
    }

    /// Another name for fencing(). Grants get tokens if either is set.
    [[PORTALOCK_ABI]] lock_options &fencing_clock(bool yes = true) noexcept
    {
        set(pl_lock_options_set_fencing_clock, yes);
        return *this;
    }

    /// Sets how long the server keeps the fencing counter after the latest token: 1 ms to a year, or zero for
    /// ever. The default is zero. It needs fencing().
    template <class Rep, class Period>
    [[PORTALOCK_ABI]] lock_options &fencing_expiry(std::chrono::duration<Rep, Period> span) noexcept
    {
        set_span(pl_lock_options_set_fencing_expiry, span);
        return *this;
    }

    /// Sets whether a hold outlives its connection: a reset, a restart or a failover. The default is no. See
    /// pl_lock_options_set_reconnect.
    [[PORTALOCK_ABI]] lock_options &reconnect(bool yes = true) noexcept
    {
        set(pl_lock_options_set_reconnect, yes);
        return *this;
    }

    /// Sets whether an acquire fails with errc::locked as soon as it sees another holder or waiter, whatever
    /// its timeout is. The default is no. After trouble with the server the acquire still tries again until
    /// the time is up. A reader still waits for other readers of the same object, if it cannot join them at once.
    [[PORTALOCK_ABI]] lock_options &fail_when_locked(bool yes = true) noexcept
    {
        fail_when_locked_ = yes;
        set(pl_lock_options_set_fail_when_locked, yes);
        return *this;
    }

    /// Sets whether an acquire gives up its place shortly before its timeout, if the queue is too long for it. The
    /// default is no. An overloaded lock then serves many more requests, but an acquire can miss a grant at the very
    /// end of its time. It still returns at its timeout.
    [[PORTALOCK_ABI]] lock_options &leave_early(bool yes = true) noexcept
    {
        set(pl_lock_options_set_leave_early, yes);
        return *this;
    }

    /// Sets a text that is shown to people who ask who holds the lock: at most 256 bytes of UTF-8.
    [[PORTALOCK_ABI]] lock_options &label(const std::string &text) noexcept
    {
        set(pl_lock_options_set_label, detail::whole(text));
        return *this;
    }

    /// Sets whether people who ask who holds the lock see the host name, the process id, the label and the
    /// time. The default is yes.
    [[PORTALOCK_ABI]] lock_options &disclose(bool yes) noexcept
    {
        set(pl_lock_options_set_disclose, yes);
        return *this;
    }

private:
    friend class mutex;

    // The lock needs these values itself, before it calls the library.
    pl_mode mode_ = PL_MODE_EXCLUSIVE;
    std::int64_t timeout_ms_ = 5000;
    bool fail_when_locked_ = false;
    std::chrono::milliseconds hold_at_most_{0};
    std::chrono::milliseconds grace_{500};
};
