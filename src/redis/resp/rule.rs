//! The ACL rules that a user needs.

use crate::protocol::Names;
use crate::protocol::shape::Role;

pub(crate) const SUBSCRIBE: &str = "+subscribe";
pub(crate) const UNSUBSCRIBE: &str = "+unsubscribe";
pub(crate) const PUBLISH: &str = "+publish";
pub(crate) const COUNT: &str = "+pubsub|numsub";
pub(crate) const NAME: &str = "+client|setname";
pub(crate) const LIST: &str = "+client|list";
pub(crate) const KILL: &str = "+client|kill";
/// The other remedy for a user without [`LIST`] or [`KILL`].
pub(crate) const OR_REAP_ALL: &str = "or let another user run portalock reap --all --watch";
pub(crate) const SCRIPT: &str = "+eval";
pub(crate) const TOKEN: &str = "+incr";
pub(crate) const TIME: &str = "+time";
pub(crate) const GET: &str = "+get";
pub(crate) const SET: &str = "+set";
/// Without this rule, the counter of tickets never expires.
pub(crate) const EXPIRE: &str = "+expire";
pub(crate) const GUARD: &str = "+persist";
pub(crate) const SLOTS: &str = "+cluster|slots";
pub(crate) const STATE: &str = "+cluster|info";
/// Needed only if the URL has the id of a cluster node.
pub(crate) const NODE_ID: &str = "+cluster|myid";
/// Needed only at servers before Redis 6.2.2.
pub(crate) const HELLO: &str = "+hello";
/// Needed only at servers without `HELLO`.
pub(crate) const ROLE: &str = "+role";
pub(crate) const DATABASE: &str = "+select";
/// The remedy if Valkey's rule `db=` denies the database.
pub(crate) const OTHER_DATABASE: &str = "put a database that this user may use into the URL";
/// `NAME` stands for the lock's name, or for the common beginning of several names.
pub(crate) const CHANNELS: &str = "&NAME*";
/// The channel on which a shared connection sends heartbeats to itself.
pub(crate) const SHARED_CHANNEL: &str = "&portalock-*";
pub(crate) const KEY: &str = "~NAME*-fence";
/// The counter of tickets.
pub(crate) const LINE_KEY: &str = "~NAME*-lock-line";

/// The commands that a user needs to end a period early.
pub(crate) const END_PERIOD: &str = "+eval +time +hdel +hlen +pttl +pexpire";

/// The reservations.
pub(crate) const HOLD_KEY: &str = "~NAME*-lock-hold*";
/// The key that says since when the server is the master.
pub(crate) const MASTER_KEY: &str = "~*portalock-master";
/// [`HOLD_KEY`] and [`MASTER_KEY`] together.
pub(crate) const HOLD_KEYS: &str = "~NAME*-lock-hold* ~*portalock-master";

/// Pairs of an ACL rule for a single server and the rule that replaces it in a cluster, which has
/// other commands and key names. A lock whose own name contains braces may need different rules.
const IN_CLUSTER: [(&str, &str); 9] = [
    (HOLD_KEY, "~{NAME*}~lock-hold*"),
    (HOLD_KEYS, "~{NAME*}~lock-hold* ~*portalock-master"),
    (SUBSCRIBE, "+ssubscribe"),
    (UNSUBSCRIBE, "+sunsubscribe"),
    (PUBLISH, "+spublish"),
    (COUNT, "+pubsub|shardnumsub"),
    (CHANNELS, "&NAME* &{NAME*}~*"),
    (KEY, "~{NAME*}~fence"),
    (LINE_KEY, "~{NAME*}~lock-line"),
];

/// Puts a lock's name into rules, as a pattern. An inner lock gets the name of its semaphore.
pub(crate) fn for_lock(rules: &str, names: &Names) -> String {
    let whole = Role::of(names).map(|(_, whole)| whole);
    let names = whole.as_ref().unwrap_or(names);
    let mut pattern = String::new();
    for c in names.channel().chars() {
        match c {
            '*' | '?' | '[' | ']' | '\\' => pattern.extend(['\\', c]),
            // A rule cannot have white space.
            c if c == ' ' || c.is_ascii_control() => pattern.push('?'),
            c => pattern.push(c),
        }
    }
    // A name with a hash tag of its own gets no further one in a cluster.
    let stem = if names.events().ends_with("-lock-events") { "NAME*-" } else { "{NAME*}~" };
    rules.replace("{NAME*}~", stem).replace("NAME", &pattern)
}

/// A rule for one server, or for a cluster.
pub(crate) fn in_topology(rule: &'static str, in_cluster: bool) -> &'static str {
    if in_cluster { sharded(rule) } else { rule }
}

/// Returns the ACL rule that a user needs in a cluster in place of `rule`, or `rule` itself if it
/// is the same there.
pub(crate) fn sharded(rule: &'static str) -> &'static str {
    let other = IN_CLUSTER.iter().find(|(plain, _)| *plain == rule);
    other.map_or(rule, |(_, sharded)| sharded)
}
