//! `Client::examine`: asks a server, judges the answers, and sorts the findings.

use std::collections::BTreeSet;
use std::time::Duration;

use super::finding::{Finding, Severity};
use super::time_limit::TimeLimit;
use super::{
    ask, certificate, cluster, failover, fixed_server, judge, lock, reservations, rights,
    sentinels, watched,
};
use crate::api::Client;
use crate::base::error::{Cause, Error, Result, Status};
use crate::base::random::unique_id;
use crate::observe::Member;
use crate::protocol::Names;
use crate::redis::server::BlockingConnection;

impl Client {
    /// Checks the server, or each node of a cluster, for problems that endanger locks. Returns the
    /// findings, the worst first.
    ///
    /// The checks cover the kind of server, its settings, the permissions of the user, and the time
    /// of a round trip. `name` is a lock that the user wants to use there. With it, the checks also
    /// cover the permissions for its channels and keys, and whether its clients answer. Changes
    /// nothing on the server.
    ///
    /// # Errors
    /// The server cannot be reached, or refuses the login.
    pub fn examine(&self, name: Option<&str>, timeout: Duration) -> Result<Vec<Finding>> {
        self.examine_server(name, &TimeLimit::in_all(timeout))
    }

    /// Does the work of [`examine`](Self::examine), with either kind of limit.
    pub(super) fn examine_server(
        &self,
        name: Option<&str>,
        limit: &TimeLimit,
    ) -> Result<Vec<Finding>> {
        let unnamed = || format!("portalock-doctor-{:032x}", unique_id());
        let names = self.names_of(&name.map_or_else(unnamed, str::to_owned))?;
        self.check_process()?;
        let user = &self.target().user();
        let examine = |connection: &mut BlockingConnection| {
            let sentinels = failover::hidden_sentinels(connection, self.target())?;
            let objection = fixed_server::objection(connection, self.target(), sentinels)?;
            let unwatched = watched::of_master(connection, self.target())?;
            let mut findings = examine_one(connection, user, &names, name.is_some())?;
            findings.extend(objection);
            findings.extend(unwatched);
            findings.extend(failover::of_plain_url(sentinels, self.target()));
            Ok(findings)
        };
        let mut findings = match self.target().cluster() {
            Some(_) => cluster::examine(self.target(), user, &names, name.is_some(), limit)?,
            None => limit
                .converse(self, None, examine)
                .or_else(|error| Ok(vec![of_failure(&error).ok_or(error)?]))?,
        };
        let own = self.target().own_validity();
        findings.extend(own.map(certificate::judge_own));
        let (of_lock, members) =
            name.map(|name| lock::examine(self, name, limit)).unwrap_or_default();
        findings.extend(of_lock);
        let patience = (limit.left() / 2).min(Duration::from_secs(1));
        if names.slot().is_some() {
            let key_checks = |connection: &mut BlockingConnection| {
                reservations::of_key_checks(connection, &names, name.is_some())
            };
            findings.extend(self.converse(names.slot(), patience, key_checks).ok().flatten());
        }
        findings.extend(of_databases(self.target().database(), &members));
        let reports = self.target().sentinels().map(|sentinels| sentinels.examine(limit.until()));
        findings.extend(reports.iter().flat_map(|reports| sentinels::judge(reports)));
        findings.sort_by_key(|finding| std::cmp::Reverse(finding.severity));
        Ok(findings)
    }
}

/// Asks one server and judges its answers. `named` says whether the user has named the lock.
/// Otherwise its name is made up.
fn examine_one(
    connection: &mut BlockingConnection,
    user: &str,
    names: &Names,
    named: bool,
) -> Result<Vec<Finding>> {
    let key_checks = reservations::of_key_checks(connection, names, named)?;
    let seen = ask::ask(connection, user, names)?;
    let mut findings = judge::judge(&seen);
    findings.extend(key_checks);
    findings.extend(rights::judge(&seen.rights, named, names));
    let server = connection.server().to_string();
    let name_server = |finding: Finding| match finding.severity {
        Severity::Fine => finding,
        _ => finding.at(&server),
    };
    let mut findings: Vec<_> = findings.into_iter().map(name_server).collect();
    findings.extend(certificate::judge(&server, connection.validity()));
    Ok(findings)
}

/// Turns a failed login into a finding, if the cause is a problem of the server. Otherwise returns
/// `None`.
fn of_failure(error: &Error) -> Option<Finding> {
    let words = error.message();
    match error.status() {
        Status::Unsupported => Some(Finding::danger(
            "protocol",
            words,
            "no client can log in, so no client can acquire a lock",
            "use Redis 5 or newer; if there is a proxy, let it forward the login commands",
        )),
        Status::Server if error.cause() == Some(Cause::TooManyClients) => Some(Finding::danger(
            "maxclients",
            words,
            "no client can start to wait for a lock, or connect again after a loss",
            "raise maxclients and ulimit -n; find the clients with many connections: CLIENT LIST",
        )),
        _ => None,
    }
}

/// Warns if a member of the lock uses another database than `own`, which is that of the URL.
/// Otherwise, if `own` is not 0, points out that all databases share the locks.
fn of_databases(own: i64, members: &[Member]) -> Option<Finding> {
    let others: BTreeSet<_> =
        members.iter().filter_map(|member| member.database).filter(|db| *db != own).collect();
    if others.is_empty() {
        let found = format!(
            "{own}; it has its own hold periods and reservations, but all databases share the locks"
        );
        return (own != 0).then(|| Finding::fine("database", found));
    }
    let others: Vec<_> = others.iter().map(i64::to_string).collect();
    Some(Finding::warning(
        "database",
        format!("the URL has database {own}, and clients of the lock use {}", others.join(", ")),
        "all databases share the lock, but each has its own keys: clients miss each other's hold periods and reservations",
        "use one database in all clients of a lock, and different lock names for different environments",
    ))
}
