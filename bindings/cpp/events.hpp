// --- Events ------------------------------------------------------------------------------------------

/// The type of an event. Later versions may add some.
enum class event_type : pl_event_type {
    /// There is no event.
    none = 0,
    /// An acquire that was started has ended. event::code() has the result.
    acquired = PL_EVENT_ACQUIRED,
    /// A held lock is lost. event::reason() has the reason.
    lost = PL_EVENT_LOST,
    /// An acquire has reaped a member that did not answer. event::message() has the holder id of the member.
    reaped = PL_EVENT_REAPED,
    /// An acquire has trouble with the server, and continues to try.
    trouble = PL_EVENT_TROUBLE,
    /// The event queue was full, and event::count() events were dropped. See client::event_fd().
    overflow = PL_EVENT_OVERFLOW,
    /// A mutex::verify_begin() has ended. event::code() has the result.
    verified = PL_EVENT_VERIFIED,
    /// A mutex::release_begin() has ended. event::code() has the result.
    released = PL_EVENT_RELEASED,
};

/// An event of the event queue. It is empty if there was none: test it with `if (event)`. Events do not
/// change. Their strings live as long as the event.
class event {
public:
    event() noexcept = default;
    /// Takes an event of the C interface over.
    explicit event(pl_event *raw) noexcept : event_(raw) {}

    /// Returns whether there is an event.
    explicit operator bool() const noexcept { return event_ != nullptr; }

    /// Returns the type.
    event_type type() const noexcept
    {
        return static_cast<event_type>(pl_event_type_of(event_.get()));
    }
    /// Returns the name of the event's lock; empty for an overflow.
    std::string_view name() const noexcept { return pl_event_name(event_.get()); }
    /// Returns whether the event belongs to this lock.
    bool is_of(const mutex &one) const noexcept
    {
        return event_ && one && pl_event_lock(event_.get()) == one.native_handle();
    }
    /// Returns the pointer that mutex::data() stored for the lock; `nullptr` if there is none, or if the lock
    /// is gone.
    void *data() const noexcept { return pl_lock_data(pl_event_lock(event_.get())); }
    /// Returns the error code. For `acquired`, `verified` and `released` this is the result, empty for a success. For
    /// `lost` it is errc::lost, and for `trouble` it says what the trouble is.
    std::error_code code() const noexcept
    {
        return detail::code_of(pl_event_status(event_.get()));
    }
    /// Returns the reason of a `lost` event, and loss_reason::none for all others.
    loss_reason reason() const noexcept
    {
        return static_cast<loss_reason>(pl_event_loss_reason(event_.get()));
    }
    /// Returns the message for people, one line of UTF-8; may be empty.
    std::string_view message() const noexcept { return pl_event_message(event_.get()); }
    /// Returns how many events an `overflow` stands for; 1 for all other events, and 0 if there is no event.
    std::uint64_t count() const noexcept { return pl_event_count(event_.get()); }

private:
    detail::owner<pl_event, pl_event_free> event_;
};
