//! The parameters that every kind of URL can have: client options, and those of other clients.

use std::collections::BTreeMap;
use std::time::Duration;

use percent_encoding::percent_decode_str;

use super::error::{invalid, twice, unknown};
use super::scheme::Kind;
use super::{go_redis, platforms, tls};
use crate::base::error::Result;
use crate::base::first_time::warn_once;
use crate::base::options::{ClientOptions, MAX_SPAN};
use crate::redis::resp::Login;

const OPTIONS: [&str; 9] = [
    "fixed_server",
    "max_pause",
    "prefix",
    "password_file",
    "reservation_time",
    "sentinel_password_file",
    "sharding_proxy",
    "socket_timeout",
    "socket_connect_timeout",
];
/// The parameters for the login. Some kinds of URLs read them in their own way.
pub(super) const LOGIN: [&str; 3] = ["db", "username", "password"];
/// Parameters that are accepted and ignored, because they tune parts of redis-py that locks do not
/// have.
const IGNORED: [&str; 13] = [
    "client_name",
    "decode_responses",
    "encoding",
    "encoding_errors",
    "health_check_interval",
    "lib_name",
    "lib_version",
    "max_connections",
    "retry_on_error",
    "retry_on_timeout",
    "socket_keepalive",
    "socket_read_size",
    "timeout",
];
/// Parameters that only some kinds of URL have. `Parameters::take` leaves them in the URL, for the
/// reader of that kind.
const OF_ONE_KIND: [&str; 10] = [
    "addr",
    "cluster_node",
    "master_name",
    "pass",
    "protocol",
    "sentinel_majority",
    "sentinel_password",
    "sentinel_tls",
    "sentinel_user",
    "user",
];

/// The names of all parameters that have an effect.
fn names() -> impl Iterator<Item = &'static str> {
    let own = OPTIONS.into_iter().chain(LOGIN).chain(OF_ONE_KIND);
    own.chain(go_redis::TIMEOUTS).chain(tls::names()).chain(platforms::TLS_SWITCHES)
}

/// Finds a parameter that has become part of another one's value, because something other than `&`
/// stands between them. `value` is still escaped, so that `%3F` can stand for an intended `?`.
fn swallowed_parameter(name: &str, value: &str) -> Option<&'static str> {
    let separated = value.replace("\\u0026", "?");
    let ignored = IGNORED.iter().chain(go_redis::IGNORED).chain(platforms::IGNORED).copied();
    let known: Vec<_> = names().chain(ignored).collect();
    // Other clients' values, such as that of `client_name`, may well be lists with a `;`.
    let separators: &[char] = if name == "prefix" { &['?', ';'] } else { &['?'] };
    let mut pairs = separated.split(separators).skip(1).filter_map(|pair| pair.split_once('='));
    pairs.find_map(|(name, _)| known.iter().copied().find(|its| *its == name))
}

/// Such a URL is valid, but its locks may not exclude those of clients with the intended URL. The
/// warning leaves out the value, which may contain a password.
fn warn_of_swallowed_parameter(name: &str, value: &str) {
    if let Some(other) = swallowed_parameter(name, value) {
        warn_once!(
            target: "portalock::setup",
            "the URL parameter {other} has no effect, because it is part of the value of {name}; \
             write & between parameters, or this client may not share its locks with the others"
        );
    }
}

/// Decoded values by the name of their parameter.
#[derive(Default)]
pub(super) struct Parameters(BTreeMap<String, String>);

impl Parameters {
    /// Takes the client options, and the parameters that `login` names, out of `rest`, which is the
    /// URL after its scheme. Returns the remaining URL and the values that were taken.
    pub(super) fn take(rest: &str, login: &[&str]) -> Result<(String, Self)> {
        if rest.contains('#') {
            return Err(invalid(
                "the URL has a fragment (#…), which is not allowed; write # as %23",
            ));
        }
        let (place, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (mut taken, mut kept) = (Self::default(), Vec::new());
        let has_at = query.contains('@');
        let mut may_be_password = has_at;
        for pair in query.split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let name =
                &*percent_decode_str(name).decode_utf8_lossy().replace(['\t', '\r', '\n'], "");
            let is_of_tls = tls::names().any(|its| its == name);
            let is_ignored = IGNORED.contains(&name) || go_redis::IGNORED.contains(&name);
            // A wrong value of any other parameter causes an error sooner or later.
            if name == "prefix" || is_ignored {
                warn_of_swallowed_parameter(name, value);
            }
            if OPTIONS.contains(&name)
                || go_redis::TIMEOUTS.contains(&name)
                || platforms::TLS_SWITCHES.contains(&name)
                || login.contains(&name)
            {
                taken.add(name, value)?;
            } else if OF_ONE_KIND.contains(&name) || LOGIN.contains(&name) || is_of_tls {
                kept.push(pair);
            } else if platforms::IGNORED.contains(&name) {
                platforms::check_ignored(value)?;
            } else if !is_ignored {
                return Err(unknown(if may_be_password { "" } else { pair }));
            }
            may_be_password = has_at || name == "pass" || name.ends_with("password");
        }
        let mark = if kept.is_empty() { "" } else { "?" };
        Ok((format!("{place}{mark}{}", kept.join("&")), taken))
    }

    fn add(&mut self, name: &str, value: &str) -> Result<()> {
        let value = percent_decode_str(value).decode_utf8();
        let value = value.map_err(|_| invalid(format!("{name} in the URL is not valid UTF-8")))?;
        match self.0.insert(name.to_owned(), value.to_string()) {
            Some(other) if other != value => Err(twice(name)),
            _ => Ok(()),
        }
    }

    /// As in redis-py, an empty value is no value.
    fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    fn fill<'a, T: From<&'a str> + PartialEq>(
        &'a self,
        name: &str,
        slot: &mut Option<T>,
    ) -> Result<()> {
        let Some(value) = self.get(name).map(T::from) else { return Ok(()) };
        if slot.as_ref().is_some_and(|other| *other != value) {
            return Err(invalid(format!("{name} is set twice, with different values")));
        }
        *slot = Some(value);
        Ok(())
    }

    fn seconds(&self, name: &str) -> Result<Option<Duration>> {
        let read = |value: &str| Duration::try_from_secs_f64(value.parse().ok()?).ok();
        let wrong = || invalid(format!("{name} in the URL is not a number of seconds"));
        self.get(name).map(|value| read(value).ok_or_else(wrong)).transpose()
    }

    pub(super) fn check_tls_switches(&self, scheme_has_tls: bool) -> Result<()> {
        for name in platforms::TLS_SWITCHES {
            // An empty value counts here, because a bare `?ssl` may be meant to turn TLS on.
            if let Some(value) = self.0.get(name) {
                platforms::check_tls_switch(name, value, scheme_has_tls)?;
            }
        }
        Ok(())
    }

    pub(super) fn set_options(&self, options: &mut ClientOptions) -> Result<()> {
        let mut prefix = Some(options.prefix.clone()).filter(|prefix| !prefix.is_empty());
        self.fill("prefix", &mut prefix)?;
        options.prefix(&prefix.unwrap_or_default())?;
        self.fill("password_file", &mut options.password_file)?;
        self.fill("sentinel_password_file", &mut options.sentinel_password_file)?;
        let of_redis_py =
            self.seconds("socket_timeout")?.max(self.seconds("socket_connect_timeout")?);
        if let Some(span) = of_redis_py.max(go_redis::longest_timeout(|name| self.get(name))?) {
            let wrong = |_| invalid("a socket timeout in the URL must be 0.001 seconds to a year");
            options.connect_timeout(span).map_err(wrong)?;
        }
        Ok(())
    }

    /// Reads `reservation_time` or `max_pause`.
    pub(super) fn time_of_pause(&self, name: &str) -> Result<Option<Duration>> {
        let span = self.seconds(name)?;
        if span > Some(MAX_SPAN) {
            return Err(invalid(format!("{name} in the URL must be at most a year")));
        }
        Ok(span)
    }

    pub(super) fn switch(&self, name: &str) -> Result<bool> {
        match self.get(name) {
            None | Some("no") => Ok(false),
            Some("yes") => Ok(true),
            Some(_) => Err(invalid(format!("the URL parameter {name} must be yes or no"))),
        }
    }

    /// As in redis-py and go-redis, the parameter `db` replaces the database of the path.
    pub(super) fn set_login(&self, login: &mut Login, kind: Kind) -> Result<()> {
        self.fill("username", &mut login.user)?;
        self.fill("password", &mut login.password)?;
        let Some(db) = self.get("db") else { return Ok(()) };
        let db =
            db.parse::<u32>().map_err(|_| invalid("db in the URL is not a database number"))?;
        if kind == Kind::Cluster && db != 0 {
            return Err(invalid(
                "the URL has the parameter db; in a cluster, portalock supports only database 0",
            ));
        }
        login.db = db.into();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{reads, refuses};
    use super::*;
    use crate::base::error::Status;
    use crate::routing::target::Target;

    #[test]
    fn the_parameters_of_redis_py_are_read() {
        let query = "db=3&username=me&password=p%26+@&socket_timeout=2.5&socket_connect_timeout=1&decode_responses=True";
        for (place, shown) in [
            ("redis://h:7", "h:7"),
            ("redis://me@h:7/3", "h:7"),
            ("unix:///s", "/s"),
            ("redis-sentinel://h:7/m", "master m of the sentinels h:7"),
        ] {
            let url = format!("{place}?{query}");
            reads((&url, shown), (Some("me"), Some("p&+@"), 3));
            let (_, options) = Target::parse_with_options(&url, ClientOptions::new()).unwrap();
            assert_eq!(options.connect_timeout, Duration::from_millis(2500));
        }
    }

    /// The packaged crate has no manual.
    #[cfg(feature = "all-tests")]
    #[test]
    fn the_tables_of_the_manual_have_exactly_the_parameters_that_are_not_ignored() {
        use std::collections::BTreeSet;

        let page = include_str!("../../../docs/connecting.md");
        let tables = page.split("\n\n").filter(|block| block.starts_with("| Parameter |"));
        let rows = tables.flat_map(|table| table.lines().skip(2));
        let first_cells = rows.map(|row| row.split('|').nth(1).unwrap());
        let listed = first_cells.flat_map(|cell| cell.split('`').skip(1).step_by(2));

        assert_eq!(BTreeSet::from_iter(listed), BTreeSet::from_iter(names()));
    }

    #[test]
    fn only_a_known_parameter_after_a_wrong_separator_counts_as_swallowed() {
        for (value, swallowed) in [
            ("shop:?db=3", Some("db")),
            ("shop:;x=1;tls_ca_file=f", Some("tls_ca_file")),
            ("shop:\\u0026timeout=5", Some("timeout")),
            ("db=3", None),
            ("shop:?tenant=3", None),
            ("shop:?db", None),
            ("shop:%3Fdb=3", None),
        ] {
            assert_eq!(swallowed_parameter("prefix", value), swallowed, "{value}");
        }
    }

    #[test]
    fn the_parameter_db_replaces_the_database_of_the_path() {
        reads(("redis://h/3?db=1", "h:6379"), (None, None, 1));
        reads(("redis://h/3?db=0", "h:6379"), (None, None, 0));
        reads(("redis://h/3?db=", "h:6379"), (None, None, 3));
        for url in ["redis://h:7/3?master_name=m&db=1", "redis-sentinel://h:7/m/3?db=1"] {
            reads((url, "master m of the sentinels h:7"), (None, None, 1));
        }
    }

    #[test]
    fn a_wrong_parameter_is_named_unless_it_may_be_a_password() {
        for (url, part) in [
            ("redis://h?sockt_timeout=hunter2", "sockt_timeout"),
            ("redis://h?sentinel_password=hunter2", "sentinel_password"),
            ("redis-cluster://h?pass=hunter2", "\"pass\""),
            ("redis-sentinel://h/m?addr=hunter2", "addr"),
            ("redis://h?master_name=m&pass=hunter2", "\"pass\""),
            ("redis://h?password=a&rest=b", "not shown"),
            ("redis://me:1?rest=b@h", "not shown"),
            ("redis://:a@h?password=hunter2", "password is set twice"),
            ("redis://h?db=1&db=2", "db is set twice"),
            ("redis-cluster://h?db=1", "supports only database 0"),
            ("redis://h?db=hunter2", "db"),
            ("redis://h?socket_timeout=-1", "socket_timeout"),
            ("redis://h?reservation_time=1e9", "reservation_time"),
            ("redis-sentinel://h/m?max_pause=1e9", "max_pause in the URL must be at most"),
            ("redis-sentinel://h/m?max_pause=hunter2", "max_pause in the URL is not a number"),
            ("redis-sentinel://h/m?max_pause=8&sentinel_majority=ignored", "needs a majority"),
            ("redis://h?max_pause=8", "needs a URL with sentinels"),
            ("redis-cluster://h?max_pause=8", "needs a URL with sentinels"),
            ("unix:///s?max_pause=8", "needs a URL with sentinels"),
            ("memory://m?max_pause=8", "needs a URL with sentinels"),
            ("redis://h?sharding_proxy=hunter2", "sharding_proxy must be yes or no"),
            ("redis://h?sentinel_password_file=f", "needs a URL with sentinels"),
            ("redis-sentinel://h/m?sentinel_password_file=f&sentinel_password=hunter2", "twice"),
            ("redis://h?prefix=a&prefix=b", "prefix is set twice"),
        ] {
            refuses(url, Status::Invalid, part);
        }
    }
}
