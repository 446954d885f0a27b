namespace detail {
inline namespace PORTALOCK_RELEASE {

template <auto Free> struct deleter {
    template <class Handle> void operator()(Handle *handle) const noexcept { Free(handle); }
};

template <class Handle, auto Free> using owner = std::unique_ptr<Handle, deleter<Free>>;

inline std::error_code code_of(pl_status status) noexcept
{
    return status == PL_OK ? std::error_code() : std::error_code(status, category());
}

/// The result of a call of the C interface, with its error.
class outcome {
public:
    outcome() = default;
    explicit outcome(pl_status status) noexcept : status_(status) {}
    outcome(pl_status status, pl_error *error) noexcept
        : status_(status), error_(error), owned_(error)
    {
    }

    /// Makes a result with a message of this header. The text has to be a literal.
    static outcome saying(pl_status status, const char *text) noexcept
    {
        outcome told(status);
        told.text_ = text;
        return told;
    }

    /// Returns the loss of a hold that the library has forgotten, because another thread has had its turn since.
    static outcome overtaken() noexcept
    {
        return saying(PL_LOST, "the lock was lost: the hold has reached its limit (hold_at_most)");
    }

    /// Returns the same result. It must not outlive this one.
    outcome borrow() const noexcept
    {
        outcome same(status_);
        same.error_ = error_;
        same.text_ = text_;
        return same;
    }

    pl_status status() const noexcept { return status_; }
    bool ok() const noexcept { return status_ == PL_OK; }
    bool is(errc code) const noexcept { return status_ == static_cast<pl_status>(code); }

    /// Returns whether the lock was acquired. If another holder or waiter came first, the result is false and
    /// `ec` is empty.
    bool granted(std::error_code &ec) const noexcept
    {
        const bool expected = is(errc::timeout) || is(errc::locked);
        ec = expected ? std::error_code() : code_of(status_);
        return ok();
    }

    void store(std::error_code &ec) const noexcept { ec = code_of(status_); }

    void check() const
    {
        if (ok())
            return;
        const char *message = error_ ? pl_error_message(error_) : text_ ? text_ : error_category::text(status_);
#ifdef PORTALOCK_HAS_EXCEPTIONS
        // std::system_error adds the text of the code, which has these words too.
        const std::string repeated = "the lock was lost: ";
        if (status_ == PL_LOST && std::string(message).compare(0, repeated.size(), repeated) == 0)
            message += repeated.size();
        throw error(code_of(status_), message, retryable());
#else
        // This avoids std::fprintf, because PostgreSQL's headers define that name as a macro.
        const char *const parts[] = {"portalock: ", message, " (", pl_status_name(status_), ")\n"};
        for (const char *part : parts)
            std::fputs(part, stderr);
        std::terminate();
#endif
    }

private:
    bool retryable() const noexcept
    {
        return error_ ? pl_error_retryable(error_)
                      : is(errc::timeout) || is(errc::locked) || is(errc::lost);
    }

    pl_status status_ = PL_OK;
    const pl_error *error_ = nullptr;
    const char *text_ = nullptr;
    owner<pl_error, pl_error_free> owned_;
};

/// Calls a function of the C interface whose last parameter receives the error.
template <class... Parameters, class... Arguments>
outcome ask(pl_status (*function)(Parameters...), Arguments... arguments) noexcept
{
    pl_error *error = nullptr;
    const pl_status status = function(arguments..., &error);
    return {status, error};
}

/// Returns the text as a C string, or `nullptr` if it contains a NUL, which would cut it short. The library
/// refuses `nullptr`.
inline const char *whole(const std::string &text) noexcept
{
    return text.find('\0') == std::string::npos ? text.c_str() : nullptr;
}

constexpr std::int64_t longest_ms = 31622400000;
using exact_ms = std::chrono::duration<long double, std::milli>;

/// Converts a time of the C library, which is negative if there is none.
inline std::optional<std::chrono::milliseconds> span_if_any(std::int64_t ms) noexcept
{
    if (ms < 0)
        return std::nullopt;
    return std::chrono::milliseconds(ms);
}

/// Rounds up to whole milliseconds, without overflow. A negative time, or one that is not a number, becomes
/// `negative`.
template <class Rep, class Period>
std::int64_t to_ms(std::chrono::duration<Rep, Period> span, std::int64_t negative = 0) noexcept
{
    const long double wanted = exact_ms(span).count();
    if (!(wanted > 0))
        return wanted == 0 ? 0 : negative;
    if (wanted >= static_cast<long double>(longest_ms))
        return longest_ms;
    return std::chrono::ceil<std::chrono::duration<std::int64_t, std::milli>>(span).count();
}

/// Returns the time until `when`. Subtracts with floating-point numbers, which do not overflow.
template <class Clock, class Duration>
std::int64_t until_ms(const std::chrono::time_point<Clock, Duration> &when)
{
    return to_ms(exact_ms(when.time_since_epoch()) - exact_ms(Clock::now().time_since_epoch()));
}

inline std::string_view view(const char *text) noexcept { return text ? text : std::string_view(); }

template <class Callable> bool is_empty(const Callable &) noexcept { return false; }
template <class Signature> bool is_empty(const std::function<Signature> &callable) noexcept
{
    return !callable;
}
template <class Result, class... Arguments> bool is_empty(Result (*const &function)(Arguments...)) noexcept
{
    return function == nullptr;
}

/// Frees the object that the context of a callback points to.
template <class Callable> void destroy(void *context) noexcept
{
    delete static_cast<Callable *>(context);
}

} // namespace PORTALOCK_RELEASE
} // namespace detail
