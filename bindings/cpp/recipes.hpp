// --- Semaphores, lock sets and elections -------------------------------------------------------------

/// One permit of a semaphore: at most `permits` objects with the same name hold at a time, in all processes. It is a
/// mutex without the shared mode. So threads that want a permit each need an object each.
///
/// An acquire throws errc::invalid if holders have another number of permits, unless lock_options::resizable is set.
/// With lock_options::take it gets several permits. A fencing token belongs to a slot: hold_guard has both.
class semaphore : public mutex {
public:
    /// Makes an empty object.
    [[PORTALOCK_ABI]] semaphore() noexcept = default;
    /// Releases, like the destructor of mutex.
    [[PORTALOCK_ABI]] ~semaphore() = default;
    /// Takes the other object over, which is empty after this.
    [[PORTALOCK_ABI]] semaphore(semaphore &&) noexcept = default;
    /// Releases, and takes the other object over, which is empty after this.
    [[PORTALOCK_ABI]] semaphore &operator=(semaphore &&) noexcept = default;
    /// Makes the object, for 1 to 256 permits. Sends nothing to the server. Throws as the constructor of mutex.
    [[PORTALOCK_ABI]]
    semaphore(const client &owner, const std::string &name, std::uint32_t permits, const lock_options &options = {})
    {
        make_by(pl_semaphore_new, owner.native_handle(), options, detail::whole(name), permits).check();
    }
    /// Like the constructor above, but sets `ec` in place of throwing. The object is empty after an error.
    [[PORTALOCK_ABI]]
    semaphore(const client &owner, const std::string &name, std::uint32_t permits, const lock_options &options,
        std::error_code &ec) noexcept
    {
        make_by(pl_semaphore_new, owner.native_handle(), options, detail::whole(name), permits).store(ec);
    }

    /// Returns the slot: 0 to one less than the permits. No other holder has the same. Nothing if it is not held.
    /// Of several, it is the lowest.
    [[PORTALOCK_ABI]] std::optional<int> slot() const noexcept
    {
        const int own = pl_lock_slot(native_handle());
        return own < 0 ? std::nullopt : for_caller(std::optional(own));
    }

    /// Returns all slots in their order. Empty if it is not held.
    [[PORTALOCK_ABI]] std::vector<int> slots() const
    {
        std::vector<int> all;
        for (int own = 0; (own = pl_lock_slot_at(native_handle(), all.size())) >= 0;)
            all.push_back(own);
        // A loss meanwhile would leave a part of them.
        return slot() ? all : std::vector<int>();
    }
};

/// Several locks, all or none, under one timeout. Sets never deadlock with each other, and do not starve. The loss
/// of one lock is the loss of the set. It is a mutex without the shared mode: each name has its own mode.
class lock_set : public mutex {
public:
    /// A lock of the set.
    struct entry {
        /// Makes an entry.
        entry(std::string lock_name, portalock::mode wanted = portalock::mode::exclusive)
            : name(std::move(lock_name)), mode(wanted)
        {
        }
        /// Makes an exclusive entry from a literal.
        entry(const char *lock_name) : entry(std::string(detail::view(lock_name))) {}

        /// The name of the lock.
        std::string name;
        /// Its mode.
        portalock::mode mode;
    };

    /// Makes an empty object.
    [[PORTALOCK_ABI]] lock_set() noexcept = default;
    /// Releases, like the destructor of mutex.
    [[PORTALOCK_ABI]] ~lock_set() = default;
    /// Takes the other object over, which is empty after this.
    [[PORTALOCK_ABI]] lock_set(lock_set &&) noexcept = default;
    /// Releases, and takes the other object over, which is empty after this.
    [[PORTALOCK_ABI]] lock_set &operator=(lock_set &&) noexcept = default;
    /// Makes the object, for 1 to 256 names. A repeated name counts once, in the stronger mode. Sends nothing to the
    /// server. Throws as the constructor of mutex.
    [[PORTALOCK_ABI]] lock_set(const client &owner, const std::vector<entry> &entries, const lock_options &options = {})
    {
        make_set(owner, entries, options).check();
    }
    /// Like the constructor above, but sets `ec` in place of throwing. The object is empty after an error.
    [[PORTALOCK_ABI]] lock_set(const client &owner, const std::vector<entry> &entries, const lock_options &options,
        std::error_code &ec) noexcept
    {
        make_set(owner, entries, options).store(ec);
    }

    /// Returns the fencing token of one name; nothing if it has none. A set has no token as a whole. A thread that
    /// is late can get the token of the next holder, so use hold_guard::fencing_token_of().
    [[PORTALOCK_ABI]] std::optional<std::uint64_t> fencing_token_of(const std::string &lock_name) const noexcept
    {
        std::uint64_t token = 0;
        const pl_status status = pl_lock_fencing_token_of(native_handle(), detail::whole(lock_name), &token, nullptr);
        return status == PL_OK ? for_caller(std::optional(token)) : std::nullopt;
    }

private:
    [[PORTALOCK_ABI]]
    detail::outcome make_set(const client &owner, const std::vector<entry> &entries, const lock_options &options)
    {
        std::vector<const char *> names;
        std::vector<pl_mode> modes;
        for (const entry &one : entries) {
            names.push_back(detail::whole(one.name));
            modes.push_back(static_cast<pl_mode>(one.mode));
        }
        return make_by(pl_lockset_new, owner.native_handle(), options, names.data(), modes.data(), names.size());
    }
};

/// What a candidate is told.
enum class term_type : pl_term_type {
    /// It is the leader now.
    began = PL_TERM_BEGAN,
    /// It has lost the lead, and has its grace to stop. It campaigns again when the callable has returned.
    lost = PL_TERM_LOST,
    /// Its term ends because it resigns. It still leads until the callable has returned.
    resigned = PL_TERM_RESIGNED,
    /// The campaign has ended with an error.
    failed = PL_TERM_FAILED,
};

/// The beginning or the end of a term. `message` lives until the callable returns.
struct term {
    /// What has happened.
    term_type type;
    /// The error of `failed`, errc::lost for `lost`, and else empty.
    std::error_code code;
    /// The reason of `lost`.
    loss_reason reason;
    /// The fencing token of `began` with the option `fencing`, and else 0.
    std::uint64_t token;
    /// The message for people; empty without a code.
    std::string_view message;
};

/// A candidate in an election. It campaigns from its construction, and again after each loss. The destructor resigns.
class election {
public:
    /// Makes an empty object.
    election() noexcept = default;
    /// Campaigns for the lock with this name, and returns at once. `tell(const portalock::term &)` runs on a thread
    /// of the election, and should return soon. `limit` is for each campaign. Throws as the constructor of mutex.
    template <class Callable>
    [[PORTALOCK_ABI]]
    election(const client &owner, const std::string &name, const lock_options &options, Callable &&tell,
        timeout limit = forever)
    {
        make(owner, name, options, std::forward<Callable>(tell), limit).check();
    }
    /// Like the constructor above, but sets `ec` in place of throwing. The object is empty after an error.
    template <class Callable>
    [[PORTALOCK_ABI]]
    election(const client &owner, const std::string &name, const lock_options &options, Callable &&tell,
        timeout limit, std::error_code &ec) noexcept
    {
        make(owner, name, options, std::forward<Callable>(tell), limit).store(ec);
    }

    /// Returns whether it leads, like mutex::is_held().
    bool is_leader() const noexcept { return pl_election_is_leader(election_.get()); }
    /// Ends the campaign, and the term if there is one. Waits until the callable has been told and the lock is
    /// released. It does not wait if the call comes from that callable, or from one for which that callable waits.
    void resign() noexcept { pl_election_resign(election_.get()); }

private:
    template <class Callable> static void call(void *context, const pl_term *raw) noexcept
    {
        const term told{static_cast<term_type>(raw->kind), detail::code_of(raw->status),
            static_cast<loss_reason>(raw->reason), raw->token, detail::view(raw->message)};
        std::invoke(*static_cast<Callable *>(context), told);
    }

    template <class Callable>
    [[PORTALOCK_ABI]] detail::outcome make(
        const client &owner, const std::string &name, const lock_options &options, Callable &&tell, timeout limit)
    {
        detail::outcome wrong = options.wrong();
        if (!wrong.ok())
            return wrong;
        using kept = std::decay_t<Callable>;
        auto told = detail::callback<pl_term_callback, kept>(call<kept>, std::forward<Callable>(tell));
        return detail::ask(pl_election_new, owner.native_handle(), detail::whole(name), options.native_handle(),
            limit.to_c(), told, election_.place());
    }

    /// Owns the handle. The library writes it before the first callback, so the callable can use the object.
    struct handle {
        handle() noexcept = default;
        handle(handle &&other) noexcept : raw(std::exchange(other.raw, nullptr)) {}
        handle &operator=(handle &&other) noexcept
        {
            pl_election_free(std::exchange(raw, std::exchange(other.raw, nullptr)));
            return *this;
        }
        ~handle() { pl_election_free(raw); }
        pl_election *get() const noexcept { return raw; }
        pl_election **place() noexcept { return &raw; }

        pl_election *raw = nullptr;
    } election_;
};

/// Follows who leads an election, without taking part in it. It has a connection and a thread.
class leader_watch {
public:
    /// Makes an empty object.
    leader_watch() noexcept = default;
    /// Begins to watch the lock with this name, and returns at once. Throws as the constructor of mutex.
    leader_watch(const client &owner, const std::string &name) { make(owner, name).check(); }
    /// Like the constructor above, but sets `ec` in place of throwing. The object is empty after an error.
    leader_watch(const client &owner, const std::string &name, std::error_code &ec) noexcept
    {
        make(owner, name).store(ec);
    }

    /// Returns a list with the leader, which is empty if it is proved that nobody leads. The first call waits until that
    /// is known, and each later one until it has changed. Throws errc::timeout, errc::cancelled, errc::unclear if a silent
    /// member may lead, and why the server cannot be used. After a retryable error, such as that, the watch goes on.
    holders next(timeout limit = forever)
    {
        pl_holders *leader = nullptr;
        detail::ask(pl_leader_watch_next, watch_.get(), limit.to_c(), &leader).check();
        return holders(leader);
    }
    /// Returns an empty list after an error, and sets `ec`.
    holders next(timeout limit, std::error_code &ec) noexcept
    {
        pl_holders *leader = nullptr;
        detail::ask(pl_leader_watch_next, watch_.get(), limit.to_c(), &leader).store(ec);
        return holders(leader);
    }

    /// Ends the watch. Calls of next() that are running fail with errc::cancelled, and so do later ones.
    void cancel() noexcept { pl_leader_watch_cancel(watch_.get()); }

private:
    [[PORTALOCK_ABI]] detail::outcome make(const client &owner, const std::string &name) noexcept
    {
        pl_leader_watch *made = nullptr;
        detail::outcome done = detail::ask(pl_leader_watch_new, owner.native_handle(), detail::whole(name), &made);
        watch_.reset(made);
        return done;
    }

    detail::owner<pl_leader_watch, pl_leader_watch_free> watch_;
};
