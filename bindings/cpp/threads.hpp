// --- The threads of this process -----------------------------------------------------------------------

namespace detail {
inline namespace PORTALOCK_RELEASE {

using steady = std::chrono::steady_clock;

/// The object whose callback the calling thread is running, if any. Shared libraries have to agree on it.
[[gnu::visibility("default")]] inline const void *&callback_owner() noexcept
{
    static thread_local const void *object = nullptr;
    return object;
}

/// One acquire of a thread. Lives until the call returns.
struct want {
    pl_mode mode;
    std::int64_t timeout_ms;
    bool stopped = false;
    std::uint64_t epoch = 0;
    /// Whether a hold_guard will own the grant.
    bool is_guarded = false;
    /// Whether the caller is a callback of the object that it locks.
    bool is_from_callback = false;
    /// How many acquires the object had begun in the library when this waiter came.
    std::uint64_t begun_before = 0;
    want *next = nullptr;
    /// Each waiter has its own, so that a hand-over wakes only the first.
    std::condition_variable woken{};
    /// How long it has waited for its turn.
    std::int64_t waited_us = 0;
    /// The grant, after a success.
    pl_hold hold = 0;
};

/// The kinds of release that take no time limit. `unreported` is a plain one whose result nobody reads.
enum class leaving { plain, unused, nowait, unreported };

/// Names a thread. The id alone would not do, because a new thread can get that of one that has ended.
using thread_mark = std::pair<std::thread::id, steady::time_point>;

/// Returns the mark of the calling thread. Shared libraries have to agree on it.
[[gnu::visibility("default")]] inline thread_mark this_thread_mark() noexcept
{
    static thread_local const steady::time_point first_call = steady::now();
    return {std::this_thread::get_id(), first_call};
}

/// What a hold_guard knows of its grant.
struct grant {
    pl_hold hold = 0;
    /// 0 if it has none.
    std::uint64_t token = 0;
    thread_mark locker{};
};

/// The releases that threads owe to an object with `hold_at_most`. unlock() names no hold, so only its thread tells
/// a late release from that of the next holder.
class owed_releases {
public:
    bool empty() const noexcept { return owed_.empty(); }

    bool has(pl_hold hold) const noexcept
    {
        return std::any_of(owed_.begin(), owed_.end(), [hold](const entry &one) { return one.hold == hold; });
    }

    /// Returns whether a release has counted as a late one, although it may have been meant for this hold.
    bool is_excused(pl_hold hold) const noexcept
    {
        const auto is_it = [hold](const entry &one) { return one.hold == hold && one.is_excused; };
        return std::any_of(owed_.begin(), owed_.end(), is_it);
    }

    /// Notes that the calling thread has got this hold.
    void add(pl_hold hold) { owed_.push_back({hold, this_thread_mark(), false}); }

    /// Returns the latest hold that the calling thread has not released.
    std::optional<pl_hold> latest_of_caller() const noexcept
    {
        const auto own = std::find_if(owed_.rbegin(), owed_.rend(), is_of_caller);
        return own == owed_.rend() ? std::nullopt : std::optional(own->hold);
    }

    /// Notes a release of this hold, by this thread or on its behalf. Returns whether one was owed.
    bool remove(pl_hold hold, thread_mark thread) noexcept
    {
        const auto is_same = [hold](const entry &one) { return one.hold == hold; };
        const auto is_own = [&](const entry &one) { return is_same(one) && one.thread == thread; };
        const auto is_due = [&](const entry &one) { return is_own(one) && !one.is_excused; };
        auto found = std::find_if(owed_.begin(), owed_.end(), is_due);
        if (found == owed_.end())
            found = std::find_if(owed_.begin(), owed_.end(), is_own);
        if (found == owed_.end())
            found = std::find_if(owed_.begin(), owed_.end(), is_same);
        if (found == owed_.end())
            return false;
        owed_.erase(found);
        if (unmatched_ >= owed_.size())
            *this = {};
        return true;
    }

    /// Notes a release that names no hold, while some are owed. Returns the hold that it may end, if that is certain.
    std::optional<pl_hold> remove_unnamed() noexcept
    {
        const std::optional<pl_hold> own = choose_of_caller();
        const pl_hold hold = own.value_or(owed_.back().hold);
        const bool is_last = unmatched_ + 1 == owed_.size();
        if (!own && owed_.front().hold != hold && !is_last) {
            unmatched_++;
            return std::nullopt;
        }
        remove(hold, this_thread_mark());
        return hold;
    }

private:
    struct entry {
        pl_hold hold;
        thread_mark thread;
        bool is_excused;
    };

    static bool is_of_caller(const entry &one) noexcept { return one.thread == this_thread_mark(); }

    /// Returns which of the calling thread's holds its release counts for.
    ///
    /// The oldest comes first, because the thread may still be at work under its newest hold. But the release may also
    /// be meant for that one, so the thread is excused from it. Otherwise one missing release would make all later
    /// ones late.
    std::optional<pl_hold> choose_of_caller() noexcept
    {
        const auto newest = std::find_if(owed_.rbegin(), owed_.rend(), is_of_caller);
        if (newest == owed_.rend())
            return std::nullopt;
        const auto is_due = [](const entry &one) { return !one.is_excused && is_of_caller(one); };
        const auto oldest = std::find_if(owed_.begin(), owed_.end(), is_due);
        if (oldest == owed_.end() || oldest->hold == newest->hold)
            return newest->hold;
        newest->is_excused = true;
        return oldest->hold;
    }

    /// In the order of the grants.
    std::vector<entry> owed_;
    /// How many of them have come from threads that had not locked. It is not known which.
    std::size_t unmatched_ = 0;
};

/// Says which version of this header has made a turnstile. A template such as std::unique_ptr<portalock::mutex> has the
/// same symbols with every version, so the linker can give one version's object to another version's code. That code
/// then uses only the handle, and the threads take no turns.
struct stamp {
    /// Versions up to 0.6.0 have a `bool` in the place of the first byte, so that byte has to be read first.
    bool is_of_this_version() const noexcept
    {
        return std::equal(std::begin(version), std::end(version), stamp().version, std::equal_to<>());
    }

    unsigned char version[4] = {'v', PORTALOCK_VERSION_MAJOR, PORTALOCK_VERSION_MINOR, PORTALOCK_VERSION_PATCH};
    /// Versions up to 0.6.0 find their process id among these. With 0 they take the object for an inherited one.
    pid_t no_process[6] = {};
};

/// Lets the threads of this process share a lock of the C interface, which runs only one acquire at a time.
/// The threads take turns in the order of their calls. Readers share one grant.
class turnstile {
public:
    turnstile(pl_lock *handle, bool impatient, steady::duration limit, steady::duration grace) noexcept
        : handle_(handle), impatient_(impatient), limit_(limit), grace_(grace)
    {
    }
    turnstile(const turnstile &) = delete;
    turnstile &operator=(const turnstile &) = delete;
    /// Freeing the handle waits for a running callback of this object, which may still use it. A callback that
    /// waits for its turn would never return, so that wait is cancelled first. Other threads are left asleep: a program
    /// may exit while they wait for a static object, and an exception in one of them would abort it.
    ~turnstile()
    {
        std::unique_lock<std::mutex> guard(mutex_);
        pl_lock *const closing = handle_.release();
        while (want *waiter = waiting_callback()) {
            waiter->stopped = true;
            waiter->woken.notify_one();
            changed_.wait_for(guard, std::chrono::milliseconds(1));
        }
        guard.unlock();
        pl_lock_free(closing);
    }

    pl_lock *handle() const noexcept { return handle_.get(); }

    /// Returns whether only handle() may be used: this process has inherited the object in a fork, which leaves it in
    /// any state, or another version of this header has made it.
    bool is_opaque() const noexcept { return !stamp_.is_of_this_version() || getpid() != process_; }

    outcome acquire(want &mine) noexcept
    {
        if (is_opaque())
            return ask(pl_hold_acquire, handle(), mine.mode, mine.timeout_ms, &mine.hold);
        std::unique_lock<std::mutex> guard(mutex_);
        mine.is_from_callback = callback_owner() == this;
        if (mine.is_from_callback && !handle_)
            return outcome::saying(PL_INVALID, "the lock object is being destroyed");
        overtake_if_due();
        if (phase_ == phase::exclusive && is_held_by_caller() && !owed_.is_excused(hold_))
            return outcome::saying(PL_ACTIVE, held_by_caller);
        mine.epoch = epoch_;
        if (!is_cancelled(mine) && first_ == nullptr && phase_ == phase::idle)
            return enter(mine, guard);
        pl_lock_count_caller(handle());
        outcome turn = take_turn(mine, guard);
        if (turn.ok() && phase_ == phase::idle) {
            pl_lock_count_turn(handle(), mine.waited_us);
            return enter(mine, guard);
        }
        pl_lock_count_outcome(handle(), turn.status(), mine.waited_us);
        if (turn.ok()) {
            mine.hold = hold_;
            add_holder(mine);
        }
        return turn;
    }

    /// With `pending`, a result that needs the server comes as an event. A hold_guard passes `only`, and as `guard_of`
    /// the thread that has made it.
    outcome release(std::int64_t confirm_ms, std::optional<pl_hold> only, leaving how, bool *pending,
        std::optional<thread_mark> guard_of = {}) noexcept
    {
        if (is_opaque())
            return ask(pl_hold_release, handle(), only.value_or(pl_lock_latest_hold(handle())));
        const thread_mark locker = guard_of.value_or(this_thread_mark());
        std::unique_lock<std::mutex> guard(mutex_);
        owed_releases &owed = guard_of ? guarded_ : owed_;
        if (!owed.empty() && is_late(owed, only, locker))
            return outcome::overtaken();
        const pl_hold hold = only.value_or(is_counted(hold_) ? hold_ : pl_lock_latest_hold(handle()));
        if (is_counted(hold) && has_other_readers()) {
            guard.unlock();
            outcome held = how == leaving::nowait ? believed_held(hold) : still_held(hold, how, confirm_ms);
            guard.lock();
            if (is_counted(hold) && has_other_readers()) {
                remove_reader(locker);
                return held;
            }
        }
        // Only threads that went through acquire() have a phase. The lock may also be held through
        // acquire_start(), or not at all.
        const bool counted = is_counted(hold);
        const phase before = phase_;
        if (counted)
            phase_ = phase::changing;
        guard.unlock();
        const auto end = how == leaving::unused   ? pl_hold_release_unused
                         : how == leaving::nowait ? pl_hold_release_nowait
                                                  : pl_hold_release;
        outcome left = pending          ? ask(pl_hold_release_begin, handle(), hold, pending)
                       : confirm_ms < 0 ? ask(end, handle(), hold)
                                        : ask(pl_hold_release_wait, handle(), hold, confirm_ms);
        guard.lock();
        // Without an event queue the release has not begun, so the caller keeps its turn.
        const bool refused = pending != nullptr && left.is(errc::invalid);
        if (counted && refused && has_limit())
            owed_.add(hold);
        if (counted)
            become(refused ? before : phase::idle);
        return left;
    }

    /// Returns whether this hold, or else that of the calling thread, has lost its turn and is not released yet.
    bool is_overtaken(std::optional<pl_hold> only = {}) const noexcept
    {
        // is_opaque() makes a system call, so it comes last.
        if (!stamp_.is_of_this_version() || overtaken_ == 0 || is_opaque())
            return false;
        const std::lock_guard<std::mutex> guard(mutex_);
        const std::optional<pl_hold> own =
            only ? only : std::max(owed_.latest_of_caller(), guarded_.latest_of_caller());
        return own && (owed_.has(*own) || guarded_.has(*own)) && !is_counted(*own);
    }

    void set_nested_read_timeout(std::chrono::milliseconds span) noexcept
    {
        if (is_opaque())
            return;
        const std::lock_guard<std::mutex> guard(mutex_);
        nested_read_timeout_ = span;
    }

    /// Cancels every acquire that is running.
    void cancel() noexcept
    {
        if (is_opaque())
            return;
        std::unique_lock<std::mutex> guard(mutex_);
        const std::uint64_t now = ++epoch_;
        for (want *waiter = first_; waiter != nullptr; waiter = waiter->next)
            waiter->woken.notify_one();
        pl_lock_cancel(handle());
        while (current_ != nullptr && current_->epoch < now)
            cancel_again(guard);
    }

    /// Gives up a started acquire or a hold, and lets the next thread have its turn.
    void abandon() noexcept
    {
        if (is_opaque())
            return pl_lock_abandon(handle());
        std::unique_lock<std::mutex> guard(mutex_);
        if (current_ != nullptr || (first_ != nullptr && !is_counted(hold_))) {
            guard.unlock();
            return cancel();
        }
        // Another thread is releasing, and passes the turn on itself.
        if (phase_ == phase::changing)
            return;
        std::optional<pl_hold> own;
        const bool has_lost_turn = !owed_.empty() && is_late(owed_, own, this_thread_mark());
        if (has_lost_turn && is_counted(hold_))
            return;
        if (has_other_readers())
            return remove_reader(this_thread_mark());
        pl_lock_abandon(handle());
        become(phase::idle);
    }

    /// Cancels one acquire, or prevents its start.
    void stop(want &mine) noexcept
    {
        if (is_opaque())
            return;
        std::unique_lock<std::mutex> guard(mutex_);
        mine.stopped = true;
        mine.woken.notify_one();
        while (current_ == &mine)
            cancel_again(guard);
    }

private:
    bool has_limit() const noexcept { return limit_ != steady::duration::zero(); }

    /// Ends the turn of a hold whose limit and grace are over. The library's grace is not enough: it would grant a
    /// reader, or another permit, at once.
    void overtake_if_due() noexcept
    {
        if (has_limit() && is_counted(hold_) && steady::now() >= grace_ends_) {
            overtaken_ = hold_;
            become(phase::idle);
        }
    }

    /// Notes a release, and fills in its hold. Returns whether it must leave the present hold alone.
    bool is_late(owed_releases &owed, std::optional<pl_hold> &hold, thread_mark locker) const noexcept
    {
        if (hold)
            return owed.remove(*hold, locker) && !is_counted(*hold);
        hold = owed.remove_unnamed();
        return !hold || !is_counted(*hold);
    }

    /// Waits for a change, or until this time. Nobody announces that a holder hangs, or that a writer of another
    /// object has given up. So the first waiter also wakes for these, on behalf of all.
    void await_change(want &mine, std::unique_lock<std::mutex> &guard, std::optional<steady::time_point> until) noexcept
    {
        const auto wake_by = [&until](steady::time_point time) { until = std::min(until.value_or(time), time); };
        const pl_hold hold = hold_;
        const bool watches_limit = first_ == &mine && has_limit() && is_counted(hold);
        const steady::time_point limit_ends = since_ + limit_;
        const bool awaits_limit = watches_limit && steady::now() < limit_ends;
        if (watches_limit)
            wake_by(awaits_limit ? limit_ends : grace_ends_);
        if (impatient_ || (wants_to_join(mine) && (first_ == &mine || is_held_by_caller())))
            wake_by(steady::now() + join_retry);
        if (until)
            mine.woken.wait_until(guard, *until);
        else
            mine.woken.wait(guard);
        // If the process has stalled past the limit, the holder learns of its loss only now.
        if (awaits_limit && is_counted(hold))
            grace_ends_ = std::max(grace_ends_, steady::now() + grace_);
        if (watches_limit)
            overtake_if_due();
    }

    void add_holder(const want &mine) noexcept
    {
        readers_++;
        lockers_[this_thread_mark()]++;
        if (has_limit())
            (mine.is_guarded ? guarded_ : owed_).add(hold_);
    }

    void remove_reader(thread_mark locker) noexcept
    {
        readers_--;
        const auto listed = lockers_.find(locker);
        if (listed == lockers_.end() || locker != this_thread_mark())
            is_handed_on_ = true;
        else if (--listed->second == 0)
            lockers_.erase(listed);
    }

    /// Returns whether the caller seems to be inside a read of its own. Once a read was handed to another thread, the
    /// list cannot tell that. But the count of a thread that hands its reads on only grows, so it soon stops joining.
    /// With a limit it must not join at all, because its workers would get only the rest of that limit.
    bool reads_already() const noexcept
    {
        if (!is_held_by_caller())
            return false;
        return !is_handed_on_ || (!has_limit() && lockers_.find(this_thread_mark())->second < deepest_read);
    }

    /// Returns whether this reader has waited too long for what seems to be its own lost read. It cannot join a lost
    /// grant, and the next grant comes only after that read has ended. `hold_at_most` ends such a wait by itself.
    bool is_stuck_in_lost_read(const want &mine, steady::time_point begun) noexcept
    {
        return nested_read_timeout_ && steady::now() - begun >= *nested_read_timeout_ && wants_to_join(mine) &&
               is_held_by_caller() && !has_limit() && believed_held(hold_).is(errc::lost);
    }

    bool is_held_by_caller() const noexcept { return is_counted(hold_) && lockers_.count(this_thread_mark()) != 0; }

    bool has_other_readers() const noexcept { return phase_ == phase::shared && readers_ > 1; }

    bool is_counted(pl_hold hold) const noexcept
    {
        return hold == hold_ && (phase_ == phase::shared || phase_ == phase::exclusive);
    }

    /// Returns the result of a release, for a reader that leaves while other readers continue to hold the
    /// lock.
    outcome still_held(pl_hold hold, leaving how, std::int64_t confirm_ms) noexcept
    {
        const steady::time_point begun = steady::now();
        outcome checked = ask(pl_hold_check, handle(), hold);
        if (!checked.is(errc::timeout) || how == leaving::unreported)
            return checked;
        if (how == leaving::unused)
            return pl_hold_is_held(handle(), hold) ? outcome() : outcome(PL_LOST);
        // A check gives up during a stall that the hold survives. So wait as a single reader's release does.
        const bool is_timed = confirm_ms >= 0;
        const std::int64_t left_ms = is_timed ? confirm_ms - to_ms(steady::now() - begun) : pl_lock_certain_for(handle());
        outcome verified = ask(pl_hold_verify, handle(), hold, std::max<std::int64_t>(left_ms, 0));
        return verified.is(errc::timeout) && !is_timed ? outcome(PL_LOST) : std::move(verified);
    }

    /// The same without a wait. A verification without time tells a loss from a doubt.
    outcome believed_held(pl_hold hold) noexcept
    {
        return pl_hold_is_held(handle(), hold) ? outcome() : ask(pl_hold_verify, handle(), hold, 0);
    }

    enum class phase { idle, changing, shared, exclusive };

    /// How often a reader asks whether the writer before it still waits, and how long it waits for the answer.
    static constexpr std::chrono::milliseconds join_retry{100};
    static constexpr std::chrono::milliseconds join_patience{1000};
    /// For this long after a grant, readers join it even if a writer of another object waits. So a reader can wait for
    /// a helper thread's read. It is also the most that a reader loses of its `hold_at_most`.
    static constexpr std::chrono::seconds blindly_joinable{1};
    /// A thread with this many reads in the list is taken for one that hands them on.
    static constexpr std::size_t deepest_read = 8;

    static constexpr const char *held_by_caller = "this thread holds the lock already; locks are not reentrant";

    outcome take_turn(want &mine, std::unique_lock<std::mutex> &guard) noexcept
    {
        const auto begun = steady::now();
        std::optional<steady::time_point> deadline;
        if (mine.timeout_ms > 0)
            deadline = begun + std::chrono::milliseconds(mine.timeout_ms);
        const auto is_over = [&] { return is_cancelled(mine) || may_enter(mine, guard, deadline); };
        mine.begun_before = begun_;
        queue(mine);
        bool in_time = is_over();
        outcome outage;
        bool is_waiting = !in_time && may_wait(mine, outage);
        const bool waits = is_waiting;
        bool waits_for_itself = false;
        // A cancel may have come while is_over() had the mutex unlocked.
        while (is_waiting && !is_cancelled(mine) && (!deadline || steady::now() < *deadline)) {
            waits_for_itself = !deadline && is_stuck_in_lost_read(mine, begun);
            if (waits_for_itself)
                break;
            await_change(mine, guard, deadline);
            in_time = is_over();
            is_waiting = !in_time && may_wait(mine, outage);
        }
        leave_queue(mine);
        if (waits)
            mine.waited_us = std::chrono::ceil<std::chrono::microseconds>(steady::now() - begun).count();
        // A timeout of 0 would mean one attempt, which fails with another error.
        if (deadline)
            mine.timeout_ms = std::max<std::int64_t>(to_ms(*deadline - steady::now()), 1);
        if (is_cancelled(mine))
            return outcome(PL_CANCELLED);
        if (waits_for_itself)
            return outcome::saying(PL_LOST, "this thread has to release its outer read lock before it can read again");
        return in_time ? outcome() : refusal(mine, is_waiting ? PL_TIMEOUT : PL_LOCKED, std::move(outage));
    }

    /// With `fail_when_locked`, a reader still waits for other readers, because they do not conflict: while one of them
    /// acquires or releases, and while they have used a part of the limit. It does not wait if the server cannot be used.
    /// `outage` then receives the reason, because the outage may be over by the time that the caller reports it.
    bool may_wait(const want &mine, outcome &outage) const noexcept
    {
        if (mine.timeout_ms == 0 || !impatient_)
            return mine.timeout_ms != 0;
        const bool is_behind_reader = phase_ == phase::idle || (phase_ == phase::changing && mode_ == PL_MODE_SHARED) ||
                                      (phase_ == phase::shared && has_limit());
        if (mine.mode != PL_MODE_SHARED || !is_behind_reader)
            return false;
        outage = ask(pl_lock_outage, handle());
        return outage.ok();
    }

    /// Returns why a caller has not got its turn. A caller that has given up because of an outage passes that outage.
    outcome refusal(const want &mine, pl_status status, outcome outage) const noexcept
    {
        // If the thread that comes first cannot use the server, the lock may well be free.
        if (outage.ok())
            outage = ask(pl_lock_outage, handle());
        if (!outage.ok())
            return outage;
        if (is_held_by_caller())
            return outcome::saying(status, held_by_caller);
        const bool others_read = wants_to_join(mine) && pl_hold_is_held(handle(), hold_);
        if (others_read && has_limit() && steady::now() - since_ >= blindly_joinable)
            return outcome::saying(status, "the lock is in use: other threads hold the read lock, and have used up "
                                           "part of hold_at_most; give each reader a lock object of its own");
        if (others_read)
            return outcome::saying(status, "the lock is in use: other threads hold the read lock, and a writer seems "
                                           "to be waiting");
        if (is_counted(hold_))
            return outcome::saying(status, "the lock is in use: another thread of this process holds it");
        return outcome::saying(status, "the lock is in use: another thread of this process comes first; if this "
                                       "thread holds it through another object, locks are not reentrant");
    }

    outcome enter(want &mine, std::unique_lock<std::mutex> &guard) noexcept
    {
        begun_++;
        mode_ = mine.mode;
        phase_ = phase::changing;
        current_ = &mine;
        guard.unlock();
        // If the keep-alive thread is late, the library has not ended that hold yet, and would refuse the acquire.
        if (const pl_hold overtaken = overtaken_; overtaken != 0)
            pl_hold_release_nowait(handle(), overtaken, nullptr);
        outcome granted = ask(pl_hold_acquire, handle(), mine.mode, mine.timeout_ms, &mine.hold);
        guard.lock();
        current_ = nullptr;
        if (!granted.ok()) {
            become(phase::idle);
            return granted;
        }
        hold_ = mine.hold;
        readers_ = 0;
        lockers_.clear();
        is_handed_on_ = false;
        add_holder(mine);
        since_ = steady::now();
        grace_ends_ = since_ + limit_ + grace_;
        become(mine.mode == PL_MODE_SHARED ? phase::shared : phase::exclusive);
        return granted;
    }

    /// Returns whether this waiter may acquire, or join the readers. A reader does not pass a writer of this object, and
    /// after `blindly_joinable` none of another object. Unlocks the mutex while it asks the library, which may have to
    /// ask the server.
    bool may_enter(
        const want &mine, std::unique_lock<std::mutex> &guard, std::optional<steady::time_point> deadline) noexcept
    {
        const auto can_join = [&] { return wants_to_join(mine) && pl_hold_is_held(handle(), hold_); };
        // A thread that reads already must not wait for a writer, because that writer waits for it.
        if (can_join() && reads_already())
            return true;
        if (can_join() && !is_after_writer(mine)) {
            if (steady::now() - since_ < blindly_joinable)
                return true;
            // A later reader would have only the rest of the hold's limit, and a writer could enter while it reads.
            if (has_limit())
                return false;
            // A reader that came before this hold was asked for is ahead of the writers that wait behind the hold.
            // Otherwise each grant would serve only one reader, as long as writers keep coming.
            if (mine.begun_before != begun_)
                return true;
            const steady::time_point latest = steady::now() + join_patience;
            const std::int64_t patience_ms = to_ms(std::min(deadline.value_or(latest), latest) - steady::now());
            guard.unlock();
            const bool writer_waits = pl_lock_writer_waits(handle(), patience_ms);
            guard.lock();
            if (!writer_waits && can_join())
                return true;
        }
        return phase_ == phase::idle && first_ == &mine;
    }

    bool wants_to_join(const want &mine) const noexcept
    {
        return phase_ == phase::shared && mine.mode == PL_MODE_SHARED;
    }

    bool is_after_writer(const want &mine) const noexcept
    {
        const want *earlier = first_;
        while (earlier != &mine && earlier->mode == PL_MODE_SHARED)
            earlier = earlier->next;
        return earlier != &mine;
    }

    want *waiting_callback() const noexcept
    {
        want *waiter = first_;
        while (waiter != nullptr && !waiter->is_from_callback)
            waiter = waiter->next;
        return waiter;
    }

    bool is_cancelled(const want &mine) const noexcept
    {
        return mine.stopped || mine.epoch != epoch_;
    }

    void become(phase next) noexcept
    {
        phase_ = next;
        changed_.notify_all();
        wake_first();
    }

    void wake_first() noexcept
    {
        if (first_ != nullptr)
            first_->woken.notify_one();
    }

    void queue(want &mine) noexcept
    {
        want **place = &first_;
        while (*place != nullptr)
            place = &(*place)->next;
        *place = &mine;
    }

    void leave_queue(want &mine) noexcept
    {
        want **place = &first_;
        while (*place != &mine)
            place = &(*place)->next;
        *place = mine.next;
        if (place == &first_)
            wake_first();
    }

    /// Cancels repeatedly, because the acquire may not have reached the library yet.
    void cancel_again(std::unique_lock<std::mutex> &guard) noexcept
    {
        pl_lock_cancel(handle());
        changed_.wait_for(guard, std::chrono::milliseconds(1));
    }

    // These two are the first members in every version. See `stamp`.
    owner<pl_lock, pl_lock_free> handle_;
    const stamp stamp_{};
    const bool impatient_;
    /// `hold_at_most`, or zero.
    const steady::duration limit_;
    const steady::duration grace_;
    const pid_t process_ = getpid();
    mutable std::mutex mutex_;
    /// For threads that have cancelled the acquire in the library, and wait for its end.
    std::condition_variable changed_;
    phase phase_ = phase::idle;
    /// The latest grant that went through acquire().
    pl_hold hold_ = 0;
    std::size_t readers_ = 0;
    /// The threads that have locked it, and how often each has.
    std::map<thread_mark, std::size_t> lockers_;
    /// Whether a read of this grant has ended in another thread than its own. Such a read stays listed.
    bool is_handed_on_ = false;
    /// There is no default, because a thread that hands its reads to workers looks like a nested reader, and has to go
    /// on waiting for them.
    std::optional<std::chrono::milliseconds> nested_read_timeout_;
    steady::time_point since_;
    steady::time_point grace_ends_;
    owed_releases owed_;
    /// Those that guards owe. A release that names no hold never counts for them.
    owed_releases guarded_;
    /// The latest hold that has lost its turn without a release, or 0.
    std::atomic<pl_hold> overtaken_{0};
    std::uint64_t epoch_ = 0;
    /// How many acquires have begun in the library.
    std::uint64_t begun_ = 0;
    /// The mode of the latest of them.
    pl_mode mode_ = PL_MODE_EXCLUSIVE;
    want *first_ = nullptr;
    want *current_ = nullptr;
};

/// Leaks the memory of an opaque object. In a forked child, the destructor could wait for a thread that does not
/// exist there.
struct turnstile_deleter {
    void operator()(turnstile *turns) const noexcept
    {
        if (turns->is_opaque())
            pl_lock_free(turns->handle());
        else
            delete turns;
    }
};

/// The callable of a lock object's callback.
template <class Callable> class lock_callable {
public:
    template <class Given>
    lock_callable(Given &&given, const turnstile *object)
        : callable_(new Callable(std::forward<Given>(given))), object_(object)
    {
    }

    /// Calls the callable for a loss. `context` points to an object of this class.
    static void call_lost(void *context, const pl_loss *raw) noexcept
    {
        const loss told{static_cast<loss_reason>(raw->reason), view(raw->message)};
        static_cast<lock_callable *>(context)->call(told);
    }

    /// The same for the end of an acquire.
    static void call_acquired(void *context, pl_status status, const char *message) noexcept
    {
        static_cast<lock_callable *>(context)->call(code_of(status), view(message));
    }

private:
    template <class... Arguments> void call(Arguments &&...arguments)
    {
        callback_owner() = object_;
        std::invoke(*callable_, std::forward<Arguments>(arguments)...);
        callback_owner() = nullptr;
    }

    /// It is allocated separately, because its class may have an `operator new` of its own.
    std::unique_ptr<Callable> callable_;
    const turnstile *object_;
};

template <class Callable>
void call_log(void *context, pl_log_level level, const char *message) noexcept
{
    std::invoke(*static_cast<Callable *>(context), static_cast<log_level>(level), view(message));
}

/// Makes a callback of the C interface that owns a `Kept`, which is constructed from the callable and `further`. The
/// callback is empty if the callable is.
template <class Callback, class Kept, class Call, class Callable, class... Further>
Callback callback(Call call, Callable &&callable, Further... further)
{
    if (is_empty(callable))
        return {nullptr, nullptr, nullptr};
    return {new Kept(std::forward<Callable>(callable), further...), call, destroy<Kept>};
}

/// Makes a callable the log handler, through this function of the C interface.
template <class Setter, class Callable> outcome set_handler(Setter setter, log_level level, Callable &&callable)
{
    using kept = std::decay_t<Callable>;
    auto handler = callback<pl_log_handler, kept>(call_log<kept>, std::forward<Callable>(callable));
    return ask(setter, static_cast<pl_log_level>(level), handler);
}

} // namespace PORTALOCK_RELEASE
} // namespace detail
