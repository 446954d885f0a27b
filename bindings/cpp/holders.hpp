// --- Holders and waiters -----------------------------------------------------------------------------

/// A holder or a waiter, with what it says of itself. This is a view: it lives as long as its `holders`. A
/// value that the member does not send is empty.
class holder {
public:
    /// Makes a view of an entry of the C interface.
    explicit holder(const pl_holder *raw) noexcept : raw_(raw) {}

    /// Returns the holder id: 32 hex digits, or `legacy-N` for a member that sends no id.
    std::string_view id() const noexcept { return detail::view(raw_->id); }
    /// Returns the mode in which it holds the lock; mode::none while it waits.
    portalock::mode mode() const noexcept { return static_cast<portalock::mode>(raw_->mode); }
    /// Returns the mode that it wants or holds.
    portalock::mode wants() const noexcept { return static_cast<portalock::mode>(raw_->wants); }
    /// Returns its state. For a foreign reader the library cannot tell whether it holds the lock already.
    portalock::state state() const noexcept { return static_cast<portalock::state>(raw_->state); }
    /// Returns whether it has won an election among foreign waiters.
    std::optional<bool> elected() const noexcept
    {
        return raw_->elected < 0 ? std::nullopt : std::optional<bool>(raw_->elected == 1);
    }
    /// Returns whether it is portalocker 3.2.0 or older, which always holds exclusively.
    bool legacy() const noexcept { return raw_->legacy; }
    /// Returns whether it is a foreign member, which does not know the queue: portalocker, any version.
    bool foreign() const noexcept { return raw_->foreign; }
    /// Returns the name of its host.
    std::string_view host() const noexcept { return detail::view(raw_->host); }
    /// Returns its label.
    std::string_view label() const noexcept { return detail::view(raw_->label); }
    /// Returns its process id.
    std::optional<std::int64_t> pid() const noexcept
    {
        return raw_->pid < 0 ? std::nullopt : std::optional<std::int64_t>(raw_->pid);
    }
    /// Returns since when it is in this state, by its own clock.
    std::optional<std::chrono::system_clock::time_point> since() const noexcept
    {
        if (raw_->since_ms < 0)
            return std::nullopt;
        return std::chrono::system_clock::time_point(std::chrono::milliseconds(raw_->since_ms));
    }
    /// Returns how long it may be silent before a waiter reaps it: its session timeout plus its grace. Nothing if
    /// it announces no time.
    std::optional<std::chrono::milliseconds> reap_after() const noexcept
    {
        return detail::span_if_any(raw_->reap_after_ms);
    }
    /// Returns whether it is a holder with the option `reconnect` that does not answer, and may return. In
    /// the results of the probes it is also true with period_only().
    bool away() const noexcept
    {
        return raw_->away;
    }
    /// Returns the slot whose permit it holds, in the result of client::probe_permits().
    std::optional<std::int32_t> slot() const noexcept
    {
        return raw_->slot < 0 ? std::nullopt : std::optional<std::int32_t>(raw_->slot);
    }
    /// Returns the end of the period of `hold_at_least` that it has begun, by the server's clock.
    std::optional<std::chrono::system_clock::time_point> period_ends() const noexcept
    {
        if (raw_->period_ends_ms < 0)
            return std::nullopt;
        return std::chrono::system_clock::time_point(std::chrono::milliseconds(raw_->period_ends_ms));
    }
    /// Returns whether only its period keeps the lock: it does not answer, and has no reservation to return by.
    bool period_only() const noexcept { return raw_->period_only; }

private:
    const pl_holder *raw_;
};

/// The holders and waiters of a lock at one moment: holders first, then waiters in their order. A range.
class holders {
public:
    /// An input iterator over the list.
    class iterator {
    public:
        using iterator_category = std::input_iterator_tag;
        using value_type = holder;
        using difference_type = std::ptrdiff_t;
        using pointer = void;
        using reference = holder;

        iterator() noexcept = default;
        holder operator*() const noexcept { return holder(pl_holders_at(list_, at_)); }
        iterator &operator++() noexcept
        {
            at_++;
            return *this;
        }
        iterator operator++(int) noexcept
        {
            iterator before = *this;
            at_++;
            return before;
        }
        friend bool operator==(const iterator &a, const iterator &b) noexcept
        {
            return a.list_ == b.list_ && a.at_ == b.at_;
        }
        friend bool operator!=(const iterator &a, const iterator &b) noexcept { return !(a == b); }

    private:
        friend class holders;
        iterator(const pl_holders *list, std::size_t at) noexcept : list_(list), at_(at) {}

        const pl_holders *list_ = nullptr;
        std::size_t at_ = 0;
    };
    /// The const iterator, which is the only kind.
    using const_iterator = iterator;
    /// The type of the entries.
    using value_type = holder;

    /// Makes an empty list.
    holders() noexcept = default;
    /// Takes a list of the C interface over.
    explicit holders(pl_holders *raw) noexcept : list_(raw) {}

    /// Returns the length of the list.
    std::size_t size() const noexcept { return pl_holders_count(list_.get()); }
    /// Returns whether the lock has no holder and no waiter.
    bool empty() const noexcept { return size() == 0; }
    /// Returns an entry. `index` must be less than size().
    holder operator[](std::size_t index) const noexcept
    {
        return holder(pl_holders_at(list_.get(), index));
    }
    /// Returns an iterator to the first entry.
    iterator begin() const noexcept { return {list_.get(), 0}; }
    /// Returns an iterator behind the last entry.
    iterator end() const noexcept { return {list_.get(), size()}; }

private:
    detail::owner<pl_holders, pl_holders_free> list_;
};

/// The result of client::probe_permits().
struct permits {
    /// How many permits the semaphore has. Only its holders know that, so it is 0 without one.
    std::uint32_t total = 0;
    /// The holders in the order of their slots, and then the waiters in theirs.
    holders members;
};

/// The result of client::reap_silent().
struct reaped {
    /// How many members answered.
    std::uint32_t alive = 0;
    /// How many connections were ended.
    std::uint32_t killed = 0;
};

/// A lock or a semaphore that has a holder or a waiter. This is a view: it lives as long as its `locks`.
class lock_in_use {
public:
    /// Makes a view of an entry of the C interface.
    explicit lock_in_use(const pl_lock_in_use *raw) noexcept : raw_(raw) {}

    /// Returns its name, without the prefix of the client.
    std::string_view name() const noexcept { return raw_->name; }
    /// Returns the holder that has held it longest; nothing if no holder has answered.
    std::optional<portalock::holder> holder() const noexcept
    {
        return raw_->holder ? std::optional(portalock::holder(raw_->holder)) : std::nullopt;
    }
    /// Returns how many clients hold it.
    std::uint64_t holders() const noexcept { return raw_->holders; }
    /// Returns how many clients wait for it.
    std::uint64_t waiters() const noexcept { return raw_->waiters; }
    /// Returns how many members do not answer. Each of them may hold the lock.
    std::uint64_t silent() const noexcept { return raw_->silent; }
    /// Returns how many permits it has, if it is a semaphore; else 0. Each holder then has one of them.
    std::uint32_t permits() const noexcept { return raw_->permits; }
    /// Returns the name of the semaphore, if it is one of its inner locks.
    std::string_view part_of() const noexcept { return detail::view(raw_->part_of); }

private:
    const pl_lock_in_use *raw_;
};

/// The locks in use at one moment, in the order of their names. A range.
class locks {
public:
    /// Makes an empty list.
    locks() noexcept = default;
    /// Takes a list of the C interface over.
    explicit locks(pl_locks *raw) : list_(raw)
    {
        for (std::size_t at = 0; at < pl_locks_count(raw); at++)
            entries_.emplace_back(pl_locks_at(raw, at));
    }

    /// Returns the length of the list.
    std::size_t size() const noexcept { return entries_.size(); }
    /// Returns whether no lock is in use.
    bool empty() const noexcept { return entries_.empty(); }
    /// Returns whether the list was cut short, because a database has too many keys to search, about 100,000. Locks
    /// that only a period or a reservation keeps can then be missing. A pattern without wildcards needs no search.
    bool truncated() const noexcept { return pl_locks_truncated(list_.get()); }
    /// Returns an entry. `index` must be less than size().
    lock_in_use operator[](std::size_t index) const noexcept { return entries_[index]; }
    /// Returns an iterator to the first entry.
    auto begin() const noexcept { return entries_.begin(); }
    /// Returns an iterator behind the last entry.
    auto end() const noexcept { return entries_.end(); }

private:
    detail::owner<pl_locks, pl_locks_free> list_;
    std::vector<lock_in_use> entries_;
};
