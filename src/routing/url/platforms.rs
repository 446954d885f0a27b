//! The parameters that hosting platforms and their guides add to a URL for other clients.

use super::error::invalid;
use super::tls::yes_or_no;
use crate::base::error::Result;

/// The parameters with which other clients turn TLS on or off.
pub(super) const TLS_SWITCHES: [&str; 2] = ["ssl", "tls"];

/// Parameters that only tune another client. Those that choose a server, a database, a prefix or
/// the checks of TLS must stay unknown: without them, locks would not be where the user expects.
pub(super) const IGNORED: &[&str] = &[
    // ioredis. `family` chooses IPv4 or IPv6, and this library tries the addresses of both.
    "autoResendUnfulfilledCommands",
    "autoResubscribe",
    "commandTimeout",
    "connectTimeout",
    "connectionName",
    "enableAutoPipelining",
    "enableOfflineQueue",
    "enableReadyCheck",
    "family",
    "keepAlive",
    "lazyConnect",
    "maxRetriesPerRequest",
    "noDelay",
    "socketTimeout",
    // StackExchange.Redis, for which Azure writes its settings.
    "abortConnect",
    "allowAdmin",
    "asyncTimeout",
    "connectRetry",
    "syncTimeout",
];

/// Fails if the value of an ignored parameter has swallowed another part of the URL, as in
/// `abortConnect=False,ssl=True` or `family=0/2`. That part would be ignored too.
pub(super) fn check_ignored(value: &str) -> Result<()> {
    if value.contains(['=', '?', '/', '@']) {
        return Err(invalid(
            "a parameter in the URL has one of = ? / @ in its value; \
             parameters come last, with & between them; in a password, write ? as %3F",
        ));
    }
    Ok(())
}

/// Fails unless one of the [`TLS_SWITCHES`] agrees with the scheme. Clients differ in which of the
/// two wins, and a wrong guess would send the password in clear.
pub(super) fn check_tls_switch(name: &str, value: &str, scheme_has_tls: bool) -> Result<()> {
    if yes_or_no(name, value)? == scheme_has_tls {
        return Ok(());
    }
    Err(invalid(if scheme_has_tls {
        format!("{name} in the URL turns TLS off, but the scheme has TLS; remove {name}")
    } else {
        format!("{name} in the URL needs a scheme with TLS, for example rediss://…")
    }))
}

#[cfg(test)]
mod tests {
    use super::super::tests::{reads, refuses};
    use crate::base::error::Status;

    #[test]
    fn parameters_that_tune_other_clients_are_ignored() {
        for (start, shown) in [
            ("redis://h:7?", "h:7"),
            ("unix:///s?", "/s"),
            ("redis-sentinel://h:7/m?", "master m of the sentinels h:7"),
            ("redis://h:7?master_name=m&", "master m of the sentinels h:7"),
        ] {
            for query in ["family=0", "family=6&maxRetriesPerRequest=null", "abortConnect=False"] {
                reads((&format!("{start}{query}&db=2"), shown), (None, None, 2));
            }
        }
    }

    #[test]
    fn a_switch_for_tls_has_to_agree_with_the_scheme() {
        for url in ["redis://h?ssl=false", "rediss://h?ssl=True&tls=1&skip_verify=true"] {
            reads((url, "h:6379"), (None, None, 0));
        }
        for (url, part) in [
            ("redis://:hunter2@h?ssl=true", "rediss://"),
            ("redis://h?%73sl=true", "rediss://"),
            ("redis-cluster://h?tls=true", "rediss://"),
            ("rediss://h?ssl=true&tls=false", "tls in the URL turns TLS off"),
            ("redis://h?ssl=true&ssl=false", "set twice"),
            ("redis://h?ssl", "yes or no"),
            ("rediss://h?tls=hunter2", "yes or no"),
        ] {
            refuses(url, Status::Invalid, part);
        }
    }

    #[test]
    fn what_can_change_the_server_or_its_security_is_not_ignored() {
        for name in ["host", "port", "path", "name", "defaultDatabase", "keyPrefix", "sslHost"] {
            refuses(&format!("redis://h?family=0&{name}=hunter2"), Status::Invalid, name);
        }
        for query in ["abortConnect=False,ssl=True", "family=0/2", "family=hunter2@h"] {
            refuses(&format!("redis://h:7?{query}"), Status::Invalid, "in its value");
        }
    }
}
