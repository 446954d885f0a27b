// --- The process -------------------------------------------------------------------------------------

/// Sets the log handler of this process, `callable(log_level, std::string_view)`. It gets its lines from a bounded
/// queue, on a thread of its own, and may block: see pl_set_log_handler_queued(). It must not call the library. Unlike
/// other callables it is kept until the process ends, or until another handler is set. `ec` is errc::unsupported if
/// the program already has a logger for Rust's `log` crate.
template <class Callable>
void set_log_handler_queued(log_level level, Callable &&callable, std::error_code &ec) noexcept
{
    detail::set_handler(pl_set_log_handler_queued, level, std::forward<Callable>(callable)).store(ec);
}

/// The same, but throws in place of setting `ec`.
template <class Callable> void set_log_handler_queued(log_level level, Callable &&callable)
{
    detail::set_handler(pl_set_log_handler_queued, level, std::forward<Callable>(callable)).check();
}

/// Waits until the queued handler has taken the lines that were logged so far. Call it before you exit. Returns
/// `false` if the time is up first, or is longer than a year.
template <class Rep, class Period> bool log_flush(std::chrono::duration<Rep, Period> limit) noexcept
{
    return pl_log_flush(std::max<std::int64_t>(detail::to_ms(limit), 0), nullptr) == PL_OK;
}

/// Like set_log_handler_queued(), but the library calls the handler on whichever thread logs, and on several at the
/// same time. **A handler that blocks can give a lock two holders**, because it stops the keep-alive thread.
template <class Callable>
void set_log_handler(log_level level, Callable &&callable, std::error_code &ec) noexcept
{
    detail::set_handler(pl_set_log_handler, level, std::forward<Callable>(callable)).store(ec);
}

/// The same, but throws in place of setting `ec`.
template <class Callable> void set_log_handler(log_level level, Callable &&callable)
{
    detail::set_handler(pl_set_log_handler, level, std::forward<Callable>(callable)).check();
}

/// Returns the version of the library at run time, such as "0.13.0". PORTALOCK_VERSION_STRING has the version
/// of the header.
inline std::string_view version() noexcept { return pl_version(); }
