//! Reads `redis[s]-cluster://[user:password@]host[:port][,host[:port]…][?protocol=…]`.
//!
//! Each node is read like the URL of one server.

use super::error::{invalid, unknown};
use super::server;
use crate::base::error::Result;
use crate::redis::server::Server;
use crate::redis::transport::StreamOptions;
use crate::routing::target::{Target, Topology};

/// Reads a URL. `rest` is the part after the scheme and its colon.
pub(super) fn parse(rest: &str, options: &StreamOptions) -> Result<Target> {
    let Some(rest) = rest.strip_prefix("//") else {
        return Err(invalid("the URL names no cluster node"));
    };
    let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
    if let Some(pair) =
        query.split('&').find(|pair| !pair.is_empty() && !pair.starts_with("protocol="))
    {
        return Err(unknown(pair));
    }
    let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
    if !matches!(path, "" | "0") {
        return Err(invalid(
            "the URL has a database or path; in a cluster, portalock supports only database 0",
        ));
    }
    let (login, hosts) = server::split_login(authority);
    let node = |host: &str| match host {
        "" => Err(invalid("a cluster node's host is empty in the URL")),
        host => server::parse(&format!("redis://{login}{host}?{query}"), options),
    };
    let seeds = hosts.split(',').map(node).collect::<Result<Vec<_>>>()?;
    // All nodes share one `Access`, so what a login finds out about the version of RESP at one node
    // applies to all.
    let access = seeds[0].access.clone();
    let alike = |seed: Server| Server::named(seed.location, access.clone());
    let seeds = seeds.into_iter().map(alike).collect();
    Ok(Target::new(Topology::Cluster(seeds), access))
}

#[cfg(test)]
mod tests {
    use super::super::tests::{reads, refuses};
    use crate::base::error::Status;

    #[test]
    fn documented_cluster_urls_are_read() {
        for (url, shown, user, password) in [
            ("redis-cluster://a", "the cluster of a:6379", None, None),
            (
                "valkey-cluster://me:p%40@a:1,[::1]:2,b/0",
                "the cluster of a:1,[::1]:2,b:6379",
                Some("me"),
                Some("p@"),
            ),
            ("redis-cluster://:p@a:7/", "the cluster of a:7", None, Some("p")),
            ("rediss+cluster://a?ssl_cert_reqs=none", "the cluster of a:6379", None, None),
        ] {
            reads((url, shown), (user, password, 0));
        }
    }

    #[test]
    fn errors_for_cluster_urls_contain_no_secret() {
        for (url, part) in [
            ("redis-cluster:", "node"),
            ("redis-cluster://", "host"),
            ("redis-cluster://:hunter2@", "host"),
            ("redis-cluster://:hunter2@a,,b", "host"),
            ("redis-cluster://:hunter2@a:99999", "port"),
            ("redis-cluster://:hunter2@a/1", "database"),
            ("redis-cluster://:hunter2@a?hunter2=1", "parameter"),
            ("redis-cluster://:hunter2@a#hunter2", "fragment"),
        ] {
            refuses(url, Status::Invalid, part);
        }
    }
}
