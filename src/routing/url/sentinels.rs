//! Reads `redis[s]-sentinel://[user:password@]host[:port][,host[:port]…]/master[/db][?…]`.
//!
//! Each sentinel, and each login, is read like the URL of one server.

use super::error::{invalid, unknown};
use super::server;
use crate::base::error::Result;
use crate::redis::reservations::MaxPause;
use crate::redis::transport::StreamOptions;
use crate::routing::sentinels::Sentinels;
use crate::routing::target::{Target, Topology};

const PORT: u16 = 26379;

/// The values of the parameters.
#[derive(Default)]
struct Settings<'a> {
    user: Option<&'a str>,
    password: Option<&'a str>,
    accepts_minority: bool,
    /// Only the connection to the master uses TLS.
    plain: bool,
    /// The parameter `protocol` with its name, such as `protocol=2`, or an empty text. It applies
    /// to the sentinels and the master.
    protocol: &'a str,
}

/// Reads a URL. `rest` is the part after the scheme and its colon.
pub(super) fn parse(
    rest: &str,
    options: &StreamOptions,
    max_pause: Option<MaxPause>,
    has_password_file: bool,
) -> Result<Target> {
    let Some(rest) = rest.strip_prefix("//") else {
        return Err(invalid("the URL names no sentinel"));
    };
    let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
    let (login, hosts) = server::split_login(authority);
    let (master, db) = path.split_once('/').unwrap_or((path, ""));
    check_master(master)?;
    let mut settings = read_settings(query)?;
    // The file's password replaces the empty one when the client starts.
    if has_password_file && !settings.password.get_or_insert("").is_empty() {
        return Err(invalid("the sentinels' password is set twice: in the URL and by a file"));
    }
    if settings.accepts_minority && max_pause.is_some() {
        return Err(invalid("max_pause needs a majority, so remove sentinel_majority=ignored"));
    }
    let protocol = settings.protocol;
    // Only the login, the database and the protocol are used. The host is a placeholder.
    let of_master = server::parse(&format!("redis://{login}master/{db}?{protocol}"), options)?;
    let mut options = options.clone();
    if settings.plain && options.tls.take().is_none() {
        return Err(invalid("sentinel_tls in the URL needs TLS, which is rediss-sentinel://…"));
    }
    let of_sentinels =
        login_of([("sentinel_user", settings.user), ("sentinel_password", settings.password)])?;
    let sentinel = |host: &str| {
        let host = with_port(host, PORT)?;
        server::parse(&format!("redis://{of_sentinels}{host}?{protocol}"), &options)
    };
    let sentinels = hosts.split(',').map(sentinel).collect::<Result<Vec<_>>>()?;
    let sentinels =
        Sentinels::new(master.to_owned(), sentinels, settings.accepts_minority, max_pause);
    Ok(Target::new(Topology::Sentinel(sentinels), of_master.access))
}

/// Checks the master's name. Sentinels accept no other characters.
fn check_master(name: &str) -> Result<()> {
    let is_good = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    match name {
        "" => Err(invalid("the URL names no master; expected redis-sentinel://host,…/master")),
        name if name.bytes().all(is_good) => Ok(()),
        _ => Err(invalid("the master's name in the URL may have letters, digits and .-_ only")),
    }
}

/// Adds the port to a sentinel's host if it has none.
pub(super) fn with_port(host: &str, port: u16) -> Result<String> {
    let after_address = host.rsplit_once(']').map_or(host, |(_, rest)| rest);
    match host {
        "" => Err(invalid("a sentinel's host in the URL is empty")),
        _ if after_address.contains(':') => Ok(host.to_owned()),
        _ => Ok(format!("{host}:{port}")),
    }
}

fn read_settings(query: &str) -> Result<Settings<'_>> {
    let mut settings = Settings::default();
    for pair in query.split('&').filter(|pair| !pair.is_empty()) {
        match pair.split_once('=') {
            Some(("protocol", _)) => settings.protocol = pair,
            Some(("sentinel_user", user)) => settings.user = Some(user),
            Some(("sentinel_password", password)) => settings.password = Some(password),
            Some(("sentinel_majority", "required")) => settings.accepts_minority = false,
            Some(("sentinel_majority", "ignored")) => settings.accepts_minority = true,
            Some(("sentinel_tls", "no")) => settings.plain = true,
            Some(("sentinel_tls", _)) => {
                return Err(invalid(
                    "sentinel_tls in the URL can only be no; leave it out to use TLS",
                ));
            }
            Some(("sentinel_majority", _)) => {
                return Err(invalid("sentinel_majority in the URL has to be required or ignored"));
            }
            _ => return Err(unknown(pair)),
        }
    }
    Ok(settings)
}

/// Turns a user parameter and a password parameter, each given as its name and its value, into
/// `user:password@`.
pub(super) fn login_of(of: [(&str, Option<&str>); 2]) -> Result<String> {
    match of {
        [(_, None), (_, None)] => Ok(String::new()),
        [(user, Some(_)), (password, None)] => {
            Err(invalid(format!("the URL has {user} and no {password}")))
        }
        [(_, user), (_, Some(password))] => {
            Ok(format!("{}:{}@", escape(user.unwrap_or_default()), escape(password)))
        }
    }
}

/// Escapes characters that are allowed in a parameter, but not before a host.
fn escape(text: &str) -> String {
    let escape = |c| match c {
        '/' => "%2F".to_owned(),
        '?' => "%3F".to_owned(),
        '@' => "%40".to_owned(),
        ':' => "%3A".to_owned(),
        '[' => "%5B".to_owned(),
        ']' => "%5D".to_owned(),
        other => String::from(other),
    };
    text.chars().map(escape).collect()
}

#[cfg(test)]
mod tests {
    use super::super::tests::{reads, refuses};
    use super::*;
    use crate::base::error::Status;
    use crate::base::options::ClientOptions;

    #[test]
    fn documented_sentinel_urls_are_read() {
        for (url, shown, user, password, db) in [
            ("redis-sentinel://a/m", "master m of the sentinels a:26379", None, None, 0),
            (
                "valkey-sentinel://me:p%40@a:1,[::1]:2,[::2],b/m.x-1/3",
                "master m.x-1 of the sentinels a:1,[::1]:2,[::2]:26379,b:26379",
                Some("me"),
                Some("p@"),
                3,
            ),
            ("redis-sentinel://:p@a/m/", "master m of the sentinels a:26379", None, Some("p"), 0),
            (
                "rediss+sentinel://a/m?skip_verify=1&sentinel_tls=no",
                "master m of the sentinels a:26379",
                None,
                None,
                0,
            ),
        ] {
            reads((url, shown), (user, password, db));
        }
    }

    #[test]
    fn sentinels_have_their_own_login() {
        let url = "redis-sentinel://me:pw@a/m?sentinel_user=s%20u&sentinel_password=x/y:z%25";
        let target = Target::parse(url, &ClientOptions::new()).unwrap();
        let sentinel = &target.sentinels().unwrap().sentinels()[0];
        assert_eq!(sentinel.access.login.get().user.as_deref(), Some("s u"));
        assert_eq!(sentinel.access.login.get().password.as_deref(), Some("x/y:z%"));
        let target = Target::parse("redis-sentinel://me:pw@a/m", &ClientOptions::new()).unwrap();
        assert_eq!(target.sentinels().unwrap().sentinels()[0].access.login.get().password, None);
    }

    #[test]
    fn errors_for_sentinel_urls_contain_no_secret() {
        for url in [
            "redis-sentinel:",
            "redis-sentinel://",
            "redis-sentinel://a",
            "redis-sentinel://:hunter2@a/",
            "redis-sentinel://:hunter2@,b/m",
            "redis-sentinel://:hunter2@a:99999/m",
            "redis-sentinel://:hunter2@a/m/hunter2",
            "redis-sentinel://:hunter2@a/hunter2%20m",
            "redis-sentinel://a/m?hunter2=1",
            "redis-sentinel://a/m?sentinel_majority=hunter2",
            "redis-sentinel://a/m?sentinel_user=hunter2",
            "redis-sentinel://:hunter2@a/m?sentinel_tls=no",
            "rediss-sentinel://:hunter2@a/m?sentinel_tls=hunter2",
        ] {
            refuses(url, Status::Invalid, "");
        }
    }
}
