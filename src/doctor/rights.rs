//! Judges whether the user has the rights that locks need. `docs/operations.md` has the rules.

use super::finding::Finding;
use crate::protocol::Names;
use crate::redis::resp::{Lacks, Reason, Refusal, Reply, rule};

/// A right that a member needs on the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Right {
    Subscribe,
    Count,
    Name,
    Publish,
    Unsubscribe,
    List,
    Kill,
    Script,
    Token,
    /// The three further commands with which a script makes a fencing token.
    Time,
    ReadToken,
    WriteToken,
    /// To use the key that counts tickets, and to let it expire.
    Line,
    /// In a cluster: to send `PERSIST`. The library uses this write to learn whether a master is
    /// cut off from the cluster.
    Guard,
    /// In a cluster: to ask which node has a slot.
    Slots,
    /// The right to ask a node of a cluster whether the cluster is up.
    State,
}

/// The rights on every server. Those that every lock needs come first.
pub(super) const RIGHTS: [Right; 13] = [
    Right::Subscribe,
    Right::Count,
    Right::Name,
    Right::Publish,
    Right::Unsubscribe,
    Right::List,
    Right::Kill,
    Right::Script,
    Right::Token,
    Right::Time,
    Right::ReadToken,
    Right::WriteToken,
    Right::Line,
];

/// The additional rights in a cluster.
pub(super) const IN_CLUSTER: [Right; 3] = [Right::Guard, Right::Slots, Right::State];

/// Whether the user has a right.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Permission {
    Given,
    /// The command is not allowed.
    NoCommand,
    /// The command is allowed, but not with the channels or keys of this lock.
    NoName,
    /// The command is allowed, but not in the URL's database. The text is the server's.
    NoDatabase(String),
    /// The server does not know the command. It may have been renamed.
    Missing,
    /// The command is allowed, but the server refuses the form that the library sends, with this
    /// error.
    Refused(String),
    /// The server does not tell, and the command cannot be tried without a change on the server.
    Unknown,
}

impl Permission {
    /// Reads the answer to the command itself, or to a dry run. A dry run reports a missing
    /// permission as a text, not as an error.
    pub(super) fn of(reply: &Reply) -> Self {
        let refusal = match reply {
            Reply::Text(text) => Refusal::of_dry_run(text),
            Reply::Refused(refusal) => Some(refusal.clone()),
            _ => None,
        };
        let Some(refusal) = refusal else { return Self::Given };
        match refusal.reason {
            Reason::Forbidden(Lacks::Command) => Self::NoCommand,
            Reason::Forbidden(Lacks::Name) => Self::NoName,
            Reason::Forbidden(Lacks::Database) => Self::NoDatabase(refusal.words()),
            Reason::UnknownCommand | Reason::CommandNotFound => Self::Missing,
            // Any other error comes after the check of permissions, so the command is allowed.
            _ => Self::Given,
        }
    }

    /// Reads the answer to a script that cannot fail by itself. So an error with an unknown reason
    /// means that no script runs, as on Garnet with its default settings.
    pub(super) fn of_script(reply: &Reply) -> Self {
        match reply {
            Reply::Refused(refusal) if refusal.reason == Reason::Other => {
                Self::Refused(refusal.to_string())
            }
            reply => Self::of(reply),
        }
    }
}

impl Right {
    /// The ACL rule that gives this right.
    fn rule(self) -> &'static str {
        match self {
            Self::Subscribe => rule::SUBSCRIBE,
            Self::Count => rule::COUNT,
            Self::Name => rule::NAME,
            Self::Publish => rule::PUBLISH,
            Self::Unsubscribe => rule::UNSUBSCRIBE,
            Self::List => rule::LIST,
            Self::Kill => rule::KILL,
            Self::Script => rule::SCRIPT,
            Self::Token => rule::TOKEN,
            Self::Time => rule::TIME,
            Self::ReadToken => rule::GET,
            Self::WriteToken => rule::SET,
            Self::Line => rule::EXPIRE,
            Self::Guard => rule::GUARD,
            Self::Slots => rule::SLOTS,
            Self::State => rule::STATE,
        }
    }

    /// What does not work without this right.
    fn purpose(self) -> &'static str {
        match self {
            Self::Subscribe => "a lock is a subscription, so this user cannot acquire any lock",
            Self::Count => {
                "this user cannot see whether a lock is free, so it cannot acquire any lock"
            }
            Self::Name => {
                "other clients cannot find a holder's connection: a stalled holder blocks all waiters, and no \
                 holder can be evicted"
            }
            Self::Publish => "waiters cannot ask who holds the lock, and holders cannot answer",
            Self::Unsubscribe => "a client can leave a lock only by closing its connection",
            Self::List | Self::Kill => "if a holder stalls, all waiters wait for it",
            Self::Script => {
                "while a client subscribes by pattern, waiters do not get the lock; contended locks are \
                 slower, because each client has to ask all others; acquires with a fencing token fail"
            }
            Self::Token => {
                "acquires with a fencing token fail; contending writers are slower, because the \
                 server cannot assign them queue positions"
            }
            Self::Time | Self::ReadToken | Self::WriteToken => "acquires with a fencing token fail",
            Self::Line => {
                "without the key, contending writers are slower; without the command, the key \
                 that assigns their queue positions stays on the server"
            }
            Self::Guard => {
                "the library cannot see whether a master is cut off from the cluster, so it acquires no lock"
            }
            Self::Slots | Self::State => {
                "clients cannot ask this node where locks are, and have to ask the other nodes"
            }
        }
    }

    /// Whether every lock needs this right.
    fn is_essential(self) -> bool {
        use Right::*;
        matches!(self, Subscribe | Count | Publish | Unsubscribe | Guard)
    }

    fn finding(self, standing: &Permission, named: bool, names: &Names) -> Option<Finding> {
        let sharded = names.slot().is_some();
        let name = match self {
            Self::Token | Self::ReadToken | Self::WriteToken | Self::Guard => rule::KEY,
            Self::Line => rule::LINE_KEY,
            _ => rule::CHANNELS,
        };
        let [rule, name] =
            [self.rule(), name].map(|rule| if sharded { rule::sharded(rule) } else { rule });
        let (found, fix) = match standing {
            Permission::Given => return None,
            Permission::Unknown => {
                let found =
                    "portalock doctor cannot test this permission without changing the server";
                let fix =
                    "allow +acl|dryrun, or compare the user's ACL rules with docs/operations.md";
                return Some(Finding::unclear(rule, found, self.purpose(), fix));
            }
            Permission::NoName if !named => {
                let found =
                    "this user may run the command, but not with portalock doctor's test name";
                let why = "this user has the permission only for the names that its ACL rules match, and it may have no \
                           such rule";
                let fix = format!(
                    "check a lock by its name: portalock doctor --lock NAME; each lock needs an ACL rule such as {name}"
                );
                return Some(Finding::unclear(rule, found, why, &fix));
            }
            Permission::NoCommand => {
                let mut fix = format!("ACL SETUSER … {rule}");
                if matches!(self, Self::List | Self::Kill) {
                    fix += &format!(" ({})", rule::OR_REAP_ALL);
                }
                ("this user may not run the command".to_owned(), fix)
            }
            Permission::NoName => (
                "this user may run the command, but not with the names of this lock".to_owned(),
                format!("ACL SETUSER … {}", rule::for_lock(name, names)),
            ),
            Permission::NoDatabase(words) => {
                (format!("the server says: {words}"), rule::OTHER_DATABASE.to_owned())
            }
            Permission::Refused(words) if self == Self::Script => (
                format!("the server does not run scripts: {words}"),
                "turn on Lua scripts at the server; if there is a proxy, let it forward EVAL"
                    .to_owned(),
            ),
            Permission::Refused(words) => (
                format!("the server refuses the command in the form that locks need: {words}"),
                "use Redis or Valkey; if there is a proxy, let it forward the command unchanged"
                    .to_owned(),
            ),
            Permission::Missing => (
                "the server does not know the command".to_owned(),
                "remove the rename-command for it from the server's settings".to_owned(),
            ),
        };
        Some(if self.is_essential() {
            Finding::danger(rule, found, self.purpose(), &fix)
        } else {
            Finding::warning(rule, found, self.purpose(), &fix)
        })
    }
}

/// Judges all rights. `named` says whether the user has named the lock.
pub(super) fn judge(rights: &[(Right, Permission)], named: bool, names: &Names) -> Vec<Finding> {
    let finding = |(right, standing): &(Right, Permission)| right.finding(standing, named, names);
    let missing: Vec<_> = rights.iter().filter_map(finding).collect();
    if missing.is_empty() {
        vec![Finding::fine("rights", "this user has all permissions that locks need")]
    } else {
        missing
    }
}

#[cfg(test)]
mod tests {
    use super::super::finding::Severity;
    use super::*;

    fn text(words: &str) -> Reply {
        Reply::Text(words.to_owned())
    }

    fn refused(code: &str, words: &str) -> Reply {
        Reply::Refused(Refusal::new(&format!("{code} {words}")))
    }

    /// The texts are those of Redis 7.0.15.
    #[test]
    fn the_answer_to_a_dry_run_is_read() {
        let command = "This user has no permissions to run the 'client|kill' command";
        let channel = "This user has no permissions to access the 'other' channel";
        let key = "This user has no permissions to access the 'jobs-fence' key";
        assert_eq!(Permission::of(&text("OK")), Permission::Given);
        assert_eq!(Permission::of(&text(command)), Permission::NoCommand);
        assert_eq!(Permission::of(&text(channel)), Permission::NoName);
        assert_eq!(Permission::of(&text(key)), Permission::NoName);
        let missing = refused("ERR", "Command 'client' not found");
        assert_eq!(Permission::of(&missing), Permission::Missing);
    }

    #[test]
    fn the_answer_to_the_command_itself_is_read() {
        let command = "this user has no permissions to run the 'publish' command";
        let channels =
            "this user has no permissions to access one of the channels used as arguments";
        assert_eq!(Permission::of(&refused("NOPERM", command)), Permission::NoCommand);
        assert_eq!(Permission::of(&refused("NOPERM", channels)), Permission::NoName);
        let unknown = refused("ERR", "unknown command 'PUBSUB', with args beginning with: ");
        assert_eq!(Permission::of(&unknown), Permission::Missing);
        // The server has allowed the command, and that is all the doctor asks.
        assert_eq!(Permission::of(&refused("ERR", "syntax error")), Permission::Given);
        assert_eq!(Permission::of(&Reply::Number(0)), Permission::Given);
    }

    fn severities(right: Right, standing: Permission, named: bool) -> Vec<Severity> {
        let found = judge(
            &[(Right::Name, Permission::Given), (right, standing)],
            named,
            &Names::new("jobs").unwrap(),
        );
        found.iter().map(|finding| finding.severity).collect()
    }

    #[test]
    fn a_missing_right_that_every_lock_needs_is_a_danger() {
        use Permission::*;
        assert_eq!(severities(Right::Publish, NoCommand, false), [Severity::Danger]);
        assert_eq!(severities(Right::Count, Missing, false), [Severity::Danger]);
        assert_eq!(severities(Right::Kill, NoCommand, false), [Severity::Warning]);
        assert_eq!(severities(Right::Line, NoName, true), [Severity::Warning]);
        assert_eq!(severities(Right::Subscribe, NoName, true), [Severity::Danger]);
        assert_eq!(severities(Right::Subscribe, NoName, false), [Severity::Unclear]);
        assert_eq!(severities(Right::Token, Unknown, true), [Severity::Unclear]);
        assert_eq!(severities(Right::Token, Given, true), [Severity::Fine]);
    }
}
