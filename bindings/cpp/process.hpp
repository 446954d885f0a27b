// --- The process -------------------------------------------------------------------------------------

/// Sets the log handler of this process, `callable(log_level, std::string_view)`. The library may call it
/// from several threads at the same time, and it must not call the library. Unlike other callables it is kept
/// until the process ends, or until another handler is set. `ec` is errc::unsupported if the program already
/// has a logger for Rust's `log` crate.
template <class Callable>
void set_log_handler(log_level level, Callable &&callable, std::error_code &ec) noexcept
{
    using kept = std::decay_t<Callable>;
    auto handler =
        detail::callback<pl_log_handler>(detail::call_log<kept>, std::forward<Callable>(callable));
    detail::ask(pl_set_log_handler, static_cast<pl_log_level>(level), handler).store(ec);
}

/// The same, but throws in place of setting `ec`.
template <class Callable> void set_log_handler(log_level level, Callable &&callable)
{
    using kept = std::decay_t<Callable>;
    auto handler =
        detail::callback<pl_log_handler>(detail::call_log<kept>, std::forward<Callable>(callable));
    detail::ask(pl_set_log_handler, static_cast<pl_log_level>(level), handler).check();
}

/// Returns the version of the library at run time, such as "0.9.0". PORTALOCK_VERSION_STRING has the version
/// of the header.
inline std::string_view version() noexcept { return pl_version(); }
