//! Reads the URL of one server.

use std::net::Ipv6Addr;
use std::sync::Arc;

use redis::{ConnectionAddr, IntoConnectionInfo};
use url::Url;

use super::error::{invalid, unknown};
use super::scheme::unknown_scheme;
use crate::base::error::Result;
use crate::redis::resp::Login;
use crate::redis::server::{Access, ClusterNode, RespVersion, Server};
use crate::redis::transport::{Location, StreamOptions};

/// Reads the URL of one server. The parameters for TLS are already removed.
pub(super) fn parse(url: &str, options: &StreamOptions) -> Result<Server> {
    let info = url.into_connection_info().map_err(|error| {
        if let Some(flaw) = flaw_of_address(url) {
            return invalid(flaw);
        }
        // If the text is no URL at all, the redis crate does not say why.
        let why = Url::parse(url).err().map_or_else(|| describe(&error), |why| why.to_string());
        invalid(format!("the URL is not valid: {why}"))
    })?;
    let location = match info.addr() {
        // A host with these characters is probably a mistyped URL, and may contain a password. That
        // must reach neither DNS nor a message.
        ConnectionAddr::Tcp(host, _) if host.contains([',', ';', '=', '&', '%', '"', '\'']) => {
            return Err(invalid(
                "the host in the URL has a quote or one of , ; = & %; parameters follow a ?, \
                 and several hosts need redis-cluster:// or redis-sentinel://",
            ));
        }
        ConnectionAddr::Tcp(host, port) => Location::Tcp(host.clone(), *port),
        ConnectionAddr::Unix(path) if path.as_os_str().is_empty() => {
            return Err(invalid("the URL names no socket path"));
        }
        ConnectionAddr::Unix(path) => Location::Unix(path.clone()),
        _ => return Err(unknown_scheme()),
    };
    let settings = info.redis_settings();
    if settings.db() < 0 {
        return Err(invalid("the URL is not valid: the database number is negative"));
    }
    let login = Login {
        user: settings.username().filter(|user| !user.is_empty()).map(str::to_owned),
        password: settings.password().map(str::to_owned),
        db: settings.db(),
    };
    let known: &[&str] = match &location {
        Location::Tcp(..) | Location::Local(_) => &[],
        Location::Unix(_) => &["db", "user", "pass"],
    };
    let access = Access {
        login: Arc::new(login.into()),
        options: options.clone(),
        ..read_query(url, known)?
    };
    Ok(Server::named(location, access))
}

/// Reads `protocol` and `cluster_node`, and refuses all other parameters except the `known` ones.
/// The redis crate cannot do this: it uses RESP2 by default, and ignores unknown parameters.
fn read_query(url: &str, known: &[&str]) -> Result<Access> {
    let url = Url::parse(url).map_err(|_| invalid("the URL is not valid"))?;
    let mut access = Access::default();
    for (key, value) in url.query_pairs() {
        match &*key {
            "protocol" if matches!(&*value, "2" | "resp2") => {
                access.version = Arc::new(RespVersion::resp2_only())
            }
            "protocol" => {}
            "cluster_node" => {
                let why = "the URL parameter cluster_node takes the id of a node, as CLUSTER MYID shows it";
                access.cluster_node =
                    Arc::new(ClusterNode::pinned(&value).ok_or_else(|| invalid(why))?);
            }
            key if known.contains(&key) => {}
            _ => return Err(unknown(&format!("{key}="))),
        }
    }
    Ok(access)
}

/// Splits the login, with its `@`, from the hosts.
pub(super) fn split_login(authority: &str) -> (&str, &str) {
    authority.split_at(authority.rfind('@').map_or(0, |at| at + 1))
}

/// Names a mistake in the host and port that the URL parser would report as something else.
fn flaw_of_address(url: &str) -> Option<&'static str> {
    let (_, rest) = url.split_once("://")?;
    let (_, address) = split_login(rest.split(['/', '?']).next().unwrap_or_default());
    let is_ipv6 = |text: &str| text.parse::<Ipv6Addr>().is_ok();
    if is_ipv6(address) || address.rsplit_once(':').is_some_and(|(host, _)| is_ipv6(host)) {
        Some("an IPv6 address in a URL needs brackets, as in redis://[::1]:6379")
    } else if address.contains(',') {
        Some("several hosts in a URL need redis-cluster:// or redis-sentinel://")
    } else if address.contains(char::is_whitespace) {
        Some("a host or port in the URL has a space; separate several hosts by a comma alone")
    } else {
        None
    }
}

/// The message of the redis crate without its detail, which can contain the URL.
fn describe(error: &redis::RedisError) -> String {
    let text = error.to_string();
    match error.detail() {
        Some(detail) => text.replace(detail, "").trim_end_matches([':', ' ', '-']).to_owned(),
        None => text,
    }
}
