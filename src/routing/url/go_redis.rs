//! Reads the URLs of go-redis: its parameters, and its URLs of sentinels and clusters. These look
//! like the URL of one server, and name the further hosts in parameters.
//!
//! `redis[s]://[login]host[:port][/db]?master_name=…&addr=host:port…` names sentinels. The login
//! before the host is that of the sentinels, and the parameters have the login of the master.
//! Without `master_name`, the URL names nodes of a cluster.

use std::time::Duration;

use percent_encoding::percent_decode_str;

use super::error::{invalid, twice, unknown};
use super::scheme::Kind;
use super::sentinels::{login_of, with_port};
use super::server::split_login;
use crate::base::error::Result;

/// The default port of a sentinel in a URL of go-redis. This library's own sentinel URLs
/// have 26379.
const PORT: u16 = 6379;

/// The timeout parameters of go-redis. The longest one replaces the client's connect timeout, which
/// also limits each answer.
pub(super) const TIMEOUTS: [&str; 3] = ["dial_timeout", "read_timeout", "write_timeout"];
/// Parameters that are accepted and ignored, because they tune parts of go-redis that locks do not
/// have. A lock always uses the master, whatever they say of replicas.
pub(super) const IGNORED: &[&str] = &[
    "conn_max_idle_time",
    "conn_max_lifetime",
    "conn_max_lifetime_jitter",
    "context_timeout_enabled",
    "dialer_retries",
    "dialer_retry_timeout",
    "disableIdentity",
    "disable_identity",
    "failing_timeout_seconds",
    "identitySuffix",
    "identity_suffix",
    "idle_check_frequency",
    "idle_timeout",
    "max_active_conns",
    "max_concurrent_dials",
    "max_conn_age",
    "max_idle_conns",
    "max_redirects",
    "max_retries",
    "max_retry_backoff",
    "min_idle_conns",
    "min_retry_backoff",
    "pipeline_pool_size",
    "pipeline_read_buffer_size",
    "pipeline_write_buffer_size",
    "pool_fifo",
    "pool_size",
    "pool_timeout",
    "read_buffer_size",
    "read_only",
    "replica_only",
    "route_by_latency",
    "route_by_latency_tolerance",
    "route_randomly",
    "unstable_resp3",
    "use_disconnected_replicas",
    "write_buffer_size",
];

/// The units of a duration in Go, in seconds.
const UNITS: [(&str, f64); 8] = [
    ("ns", 1e-9),
    ("us", 1e-6),
    ("\u{b5}s", 1e-6),
    ("\u{3bc}s", 1e-6),
    ("ms", 1e-3),
    ("s", 1.0),
    ("m", 60.0),
    ("h", 3600.0),
];

/// Returns the longest of the [`TIMEOUTS`]. A time of 0 or less turns a timeout of go-redis off,
/// and does not count: a lock needs one.
pub(super) fn longest_timeout<'a>(
    value_of: impl Fn(&str) -> Option<&'a str>,
) -> Result<Option<Duration>> {
    let mut longest = None;
    for name in TIMEOUTS {
        let Some(value) = value_of(name) else { continue };
        let wrong = || invalid(format!("{name} in the URL is not a duration such as 3s or 500ms"));
        let span = duration(value.strip_prefix(['-', '+']).unwrap_or(value)).ok_or_else(wrong)?;
        if !value.starts_with('-') && !span.is_zero() {
            longest = longest.max(Some(span));
        }
    }
    Ok(longest)
}

/// Reads whole seconds, or numbers with units, such as `1m30.5s`.
fn duration(text: &str) -> Option<Duration> {
    if let Ok(seconds) = text.parse() {
        return Some(Duration::from_secs(seconds));
    }
    let is_of_number = |c: char| c.is_ascii_digit() || c == '.';
    let (mut rest, mut seconds) = (text, 0.0);
    loop {
        let (number, after) = rest.split_at(rest.find(|c| !is_of_number(c))?);
        let (unit, after) = after.split_at(after.find(is_of_number).unwrap_or(after.len()));
        let (_, factor) = UNITS.iter().find(|(name, _)| *name == unit)?;
        seconds += number.parse::<f64>().ok()? * factor;
        if after.is_empty() {
            return Duration::try_from_secs_f64(seconds).ok();
        }
        rest = after;
    }
}

/// The parameters of the URL.
#[derive(Default)]
struct GoRedisParameters<'a> {
    master: Option<&'a str>,
    user: Option<&'a str>,
    password: Option<&'a str>,
    db: Option<&'a str>,
    others: Vec<String>,
    /// The parameter `protocol` with its name, such as `protocol=2`.
    protocol: Option<&'a str>,
    /// A parameter that go-redis does not know in the URL of sentinels or a cluster. It is an error
    /// only if the URL turns out to be of that kind, and not the URL of one server.
    unknown: Option<&'a str>,
}

/// Translates the part after the scheme into this library's own form. `None` if it is the URL of
/// one server.
pub(super) fn translate(rest: &str) -> Result<Option<(Kind, String)>> {
    let Some((place, query)) = rest.split_once('?') else {
        return Ok(None);
    };
    let given = read(query)?;
    let place = place.trim_start_matches('/');
    let (authority, path) = place.split_once('/').unwrap_or((place, ""));
    let (before, host) = split_login(authority);
    match (given.master, given.unknown) {
        (None, _) if given.others.is_empty() => Ok(None),
        (_, Some(pair)) => Err(unknown(pair)),
        (None, None) => Ok(Some((
            Kind::Cluster,
            given.with_protocol(format!("//{before}{}/{path}", given.hosts(host))),
        ))),
        (Some(master), None) => {
            let own = login_of([("username", given.user), ("password", given.password)])?;
            let hosts = given.hosts(&with_port(host, PORT)?);
            let db = given.db.filter(|db| !db.is_empty()).unwrap_or(path);
            let rest = format!("//{own}{hosts}/{master}/{db}{}", of_sentinels(before));
            Ok(Some((Kind::Sentinels, given.with_protocol(rest))))
        }
    }
}

impl GoRedisParameters<'_> {
    /// All hosts, as a list for a URL.
    fn hosts(&self, first: &str) -> String {
        let others = self.others.iter().map(String::as_str);
        std::iter::once(first).chain(others).collect::<Vec<_>>().join(",")
    }

    fn with_protocol(&self, rest: String) -> String {
        let Some(pair) = self.protocol else { return rest };
        let mark = if rest.contains('?') { '&' } else { '?' };
        format!("{rest}{mark}{pair}")
    }
}

/// Turns the login before the host, which go-redis uses for the sentinels, into `sentinel_user` and
/// `sentinel_password`.
fn of_sentinels(before: &str) -> String {
    let login = before.trim_end_matches('@').replace('&', "%26");
    match login.split_once(':') {
        None if login.is_empty() => String::new(),
        None => format!("?sentinel_user={login}"),
        Some(("", password)) => format!("?sentinel_password={password}"),
        Some((user, password)) => format!("?sentinel_user={user}&sentinel_password={password}"),
    }
}

fn read(query: &str) -> Result<GoRedisParameters<'_>> {
    let mut given = GoRedisParameters::default();
    for pair in query.split('&').filter(|pair| !pair.is_empty()) {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        let slot = match name {
            "master_name" => &mut given.master,
            "username" => &mut given.user,
            "password" => &mut given.password,
            "db" => &mut given.db,
            "protocol" => {
                given.protocol = Some(pair);
                continue;
            }
            "addr" => {
                given.others.push(address(value)?);
                continue;
            }
            _ => {
                given.unknown = Some(pair);
                continue;
            }
        };
        if slot.replace(value).is_some() {
            return Err(twice(name));
        }
    }
    Ok(given)
}

/// Reads a further host, which needs a port. Programs that encode the URL write `%3A` for the
/// colon.
fn address(value: &str) -> Result<String> {
    let address = percent_decode_str(value).decode_utf8().unwrap_or_default();
    match address.rsplit_once(':') {
        Some((host, port))
            if !host.is_empty()
                && !host.contains([',', '@', '/', '?', '#'])
                && !port.is_empty() =>
        {
            Ok(address.into_owned())
        }
        _ => Err(invalid("addr in the URL is not host:port")),
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{reads, refuses};
    use crate::base::error::Status;
    use crate::base::options::ClientOptions;
    use crate::routing::target::Target;

    #[test]
    fn urls_of_go_redis_are_read() {
        for (url, shown, user, password, db) in [
            ("redis://a?master_name=m", "master m of the sentinels a:6379", None, None, 0),
            (
                "rediss://s:hidden@a:1/3?master_name=m&addr=b:2&addr=%5B%3A%3A1%5D%3A3&username=me&password=p%40/+&skip_verify=true",
                "master m of the sentinels a:1,b:2,[::1]:3",
                Some("me"),
                Some("p@/+"),
                3,
            ),
            (
                "redis://[::1]:7?db=2&password=p&master_name=m",
                "master m of the sentinels [::1]:7",
                None,
                Some("p"),
                2,
            ),
            (
                "rediss://me:p@a?addr=b%3A2&addr=c:3&skip_verify=true",
                "the cluster of a:6379,b:2,c:3",
                Some("me"),
                Some("p"),
                0,
            ),
        ] {
            reads((url, shown), (user, password, db));
        }
    }

    #[test]
    fn the_longest_timeout_of_go_redis_replaces_the_connect_timeout() {
        let default = ClientOptions::new().connect_timeout.as_millis();
        for (query, ms) in [
            ("dial_timeout=3s&read_timeout=6s&max_retries=2&pool_size=10", 6000),
            ("dial_timeout=3&read_timeout=-1&write_timeout=", 3000),
            ("write_timeout=1m0.5s&socket_timeout=2", 60_500),
            ("read_timeout=250ms&socket_timeout=2", 2000),
            ("read_timeout=+2500%C2%B5s", 2),
            ("read_timeout=0s&dial_timeout=-2s&route_randomly=true", default),
        ] {
            for place in
                ["redis://a?", "unix:///s?", "redis://a?addr=b:1&", "redis://a?master_name=m&"]
            {
                let url = format!("{place}{query}");
                let (_, options) = Target::parse_with_options(&url, ClientOptions::new()).unwrap();
                assert_eq!(options.connect_timeout.as_millis(), ms, "{url}");
            }
        }
        for value in ["hunter2", "1.5", "s", "3x", "1m30", "-", "1..s", "9999999999999999999h"] {
            refuses(&format!("redis://a?dial_timeout={value}"), Status::Invalid, "dial_timeout");
        }
    }

    #[test]
    fn sentinels_and_clusters_have_the_protocol_and_ignore_the_identity() {
        for place in [
            "redis://a?addr=b:1&",
            "redis://:p@a?master_name=m&",
            "redis-cluster://a,b?",
            "redis-sentinel://a/m?",
        ] {
            for (protocol, is_resp2) in [(2, true), (3, false)] {
                let url =
                    format!("{place}protocol={protocol}&disableIdentity=true&identitySuffix=x");
                let target = Target::parse(&url, &ClientOptions::new()).unwrap();
                assert_eq!(target.access.version.is_resp2(), is_resp2, "{url}");
                for sentinel in target.sentinels().iter().flat_map(|all| all.sentinels()) {
                    assert_eq!(sentinel.access.version.is_resp2(), is_resp2, "{url}");
                }
            }
        }
    }

    #[test]
    fn the_login_before_the_host_belongs_to_the_sentinels() {
        for (login, user, password) in [
            ("s:a&b+c=%2F@", Some("s"), Some("a&b+c=/")),
            (":p@", None, Some("p")),
            ("", None, None),
        ] {
            let url = format!("redis://{login}a:1?master_name=m&addr=b:2&password=other");
            let target = Target::parse(&url, &ClientOptions::new()).unwrap();
            assert_eq!(target.access.login.get().password.as_deref(), Some("other"));
            let Some(sentinels) = target.sentinels() else { panic!("{url}") };
            for sentinel in sentinels.sentinels() {
                assert_eq!(sentinel.access.login.get().user.as_deref(), user, "{url}");
                assert_eq!(sentinel.access.login.get().password.as_deref(), password, "{url}");
            }
        }
    }

    #[test]
    fn errors_for_urls_of_go_redis_contain_no_secret() {
        for (url, part) in [
            ("redis://a?master_name=m&addr=hunter2", "host:port"),
            ("redis://a?master_name=m&addr=b,hunter2:1", "host:port"),
            ("redis://a?addr=:1", "host:port"),
            ("redis://a?addr=b:hunter2", "port"),
            ("redis://a?master_name=m&master_name=hunter2", "master_name is set twice"),
            ("redis://a?master_name=m&db=1&db=2", "db is set twice"),
            ("redis://a?master_name=m&protocol=hunter2", "protocol"),
            ("redis://a?addr=b:1&protocol=hunter2", "protocol"),
            ("redis://a?master_name=", "master"),
            ("redis://a?master_name=hunter2%20", "letters"),
            ("redis://a?master_name=m&hunter2=1", "unknown parameter"),
            ("redis://a?master_name=m&username=hunter2", "username and no password"),
            ("redis://hunter2@a?master_name=m", "sentinel_user and no sentinel_password"),
            ("redis://a/1?addr=b:1", "supports only database 0"),
            ("redis://a?addr=b:1#hunter2", "fragment"),
        ] {
            refuses(url, Status::Invalid, part);
        }
    }
}
