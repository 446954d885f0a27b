// --- Errors ------------------------------------------------------------------------------------------

/// The errors of this library, with the numbers of `pl_status`. Converts to std::error_code. Each comment
/// ends with the std::errc that the error is equal to.
enum class errc : pl_status {
    /// The time was up before the lock was free, or before an answer came. std::errc::timed_out.
    timeout = PL_TIMEOUT,
    /// Another holder or waiter comes first, and the caller did not want to wait. device_or_resource_busy.
    locked = PL_LOCKED,
    /// The caller holds this lock already. resource_deadlock_would_occur.
    active = PL_ACTIVE,
    /// The lock is not held. operation_not_permitted.
    not_held = PL_NOT_HELD,
    /// The lock was held, and was lost before its release. owner_dead.
    lost = PL_LOST,
    /// Another thread cancelled the acquire. operation_canceled.
    cancelled = PL_CANCELLED,
    /// An argument is out of range, or an object is empty. invalid_argument.
    invalid = PL_INVALID,
    /// Nothing listens at the server's address. connection_refused.
    refused = PL_REFUSED,
    /// The server's address cannot be reached. host_unreachable.
    unreachable = PL_UNREACHABLE,
    /// The server does not answer in time. connection_aborted.
    unresponsive = PL_UNRESPONSIVE,
    /// The server does not accept the user or the password. permission_denied.
    auth = PL_AUTH,
    /// The user has no permission for a command, a channel or a key. permission_denied.
    denied = PL_DENIED,
    /// The program that answers at the server's address is not a Redis server. protocol_error.
    not_redis = PL_NOT_REDIS,
    /// The server answered with an error. io_error.
    server = PL_SERVER,
    /// The connection ended. connection_reset.
    disconnected = PL_DISCONNECTED,
    /// A parent of this process made the object before a fork. operation_not_permitted.
    forked = PL_FORKED,
    /// The library was built without this feature, or does not know it. not_supported.
    unsupported = PL_UNSUPPORTED,
    /// A fault of the library. Please report it. state_not_recoverable.
    internal = PL_INTERNAL,
    /// Some members of the lock do not answer. resource_unavailable_try_again.
    unclear = PL_UNCLEAR,
    /// The server cannot increase the key of the fencing counter. value_too_large.
    fence = PL_FENCE,
    /// The TLS handshake with the server failed. protocol_error.
    tls = PL_TLS,
    /// This process, or the system, can open no more files. too_many_files_open.
    too_many_files = PL_TOO_MANY_FILES,
};

} // namespace portalock

/// @cond
template <> struct std::is_error_code_enum<portalock::errc> : std::true_type {};
/// @endcond

namespace portalock {

// Categories are compared by address, and so are the types of exceptions in some runtimes. With -fvisibility=hidden, each
// shared library would have its own.
#pragma GCC visibility push(default)

namespace detail {

class error_category final : public std::error_category {
public:
    const char *name() const noexcept override { return "portalock"; }

    std::string message(int status) const override { return text(status); }

    std::error_condition default_error_condition(int status) const noexcept override
    {
        switch (static_cast<errc>(status)) {
        case errc::timeout: return std::errc::timed_out;
        case errc::locked: return std::errc::device_or_resource_busy;
        case errc::active: return std::errc::resource_deadlock_would_occur;
        case errc::not_held: return std::errc::operation_not_permitted;
        case errc::lost: return std::errc::owner_dead;
        case errc::cancelled: return std::errc::operation_canceled;
        case errc::invalid: return std::errc::invalid_argument;
        case errc::refused: return std::errc::connection_refused;
        case errc::unreachable: return std::errc::host_unreachable;
        case errc::unresponsive: return std::errc::connection_aborted;
        case errc::auth:
        case errc::denied: return std::errc::permission_denied;
        case errc::not_redis:
        case errc::tls: return std::errc::protocol_error;
        case errc::too_many_files: return std::errc::too_many_files_open;
        case errc::server: return std::errc::io_error;
        case errc::disconnected: return std::errc::connection_reset;
        case errc::forked: return std::errc::operation_not_permitted;
        case errc::unsupported: return std::errc::not_supported;
        case errc::internal: return std::errc::state_not_recoverable;
        case errc::unclear: return std::errc::resource_unavailable_try_again;
        case errc::fence: return std::errc::value_too_large;
        }
        return {status, *this};
    }

    static const char *text(int status) noexcept
    {
        switch (static_cast<errc>(status)) {
        case errc::timeout: return "the lock is in use, and the timeout has passed";
        case errc::locked: return "the lock is in use";
        case errc::active: return "this lock is being acquired or is held already";
        case errc::not_held: return "the lock is not held";
        case errc::lost: return "the lock was lost while it was held";
        case errc::cancelled: return "the acquire was cancelled";
        case errc::invalid: return "an argument is not valid";
        case errc::refused: return "the server refuses connections";
        case errc::unreachable: return "the server cannot be reached";
        case errc::unresponsive: return "the server does not answer in time";
        case errc::auth: return "the server does not accept the user or the password";
        case errc::denied: return "the user lacks a permission";
        case errc::not_redis: return "this is not a Redis server";
        case errc::server: return "the server answered with an error";
        case errc::disconnected: return "the connection ended";
        case errc::forked: return "this object was created by the parent process, before the fork";
        case errc::unsupported: return "not supported";
        case errc::internal: return "a bug in the library";
        case errc::unclear: return "a client of the lock does not answer";
        case errc::fence: return "the fencing counter cannot be increased";
        case errc::tls: return "the TLS handshake with the server failed";
        case errc::too_many_files: return "the limit of open files is reached";
        }
        return status == PL_OK ? "it worked" : "unknown";
    }
};

} // namespace detail

/// Returns the category of this library's error codes. Its name is "portalock".
///
/// Shared libraries have to agree on its address. So a version script must not hide the symbols `*portalock*category*`, and
/// a program that gets error codes from a library through dlopen needs -rdynamic.
[[gnu::visibility("default")]] inline const std::error_category &category() noexcept
{
    static const detail::error_category instance;
    return instance;
}

/// Makes an error code of category(). The compiler finds it by argument-dependent lookup.
inline std::error_code make_error_code(errc code) noexcept
{
    return {static_cast<int>(code), category()};
}

/// The exception of this library. `code()` has the error code, and `what()` a message for people. Never
/// contains a password.
class error : public std::system_error {
public:
    /// Makes an exception from a code of category() and a message of the library.
    error(std::error_code code, const std::string &message, bool retryable)
        : std::system_error(code, message), retryable_(retryable)
    {
    }

    /// Returns whether the same call can succeed later without any change by the caller.
    bool retryable() const noexcept { return retryable_; }

private:
    bool retryable_;
};

#pragma GCC visibility pop

/// Returns whether a call that ended with this code can succeed later without any change by the caller. It is false for
/// an empty code, and for one of another category.
inline bool retryable(const std::error_code &code) noexcept
{
    return code.category() == category() && pl_status_retryable(code.value());
}
