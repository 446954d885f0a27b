//! What the server under test can do. A test adapts itself with [`has`], or skips itself with
//! `needs!`.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::sync::Mutex;

use super::process::LONG;
use super::{Server, skip};

/// Ends the test as skipped, unless the server has all these features.
#[allow(unused_macros)]
macro_rules! needs {
    ($($feature:ident),+) => {
        if $($crate::support::features::skips_without($crate::support::features::Feature::$feature))||+ {
            return;
        }
    };
}

/// The numbers are the first versions of Redis with the feature.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Feature {
    /// 6.0: the command `HELLO`.
    Hello,
    /// Locks use RESP3: the server has `HELLO`, and does not garble messages as Valkey 9 with many
    /// I/O threads does. Otherwise each member has two connections, which wait for each other, and
    /// a new client joins twice, because it tries RESP3 first.
    Resp3,
    /// 6.0.
    Users,
    /// 6.0, if it is built with TLS.
    Tls,
    /// 6.2: users have rules for channels, such as `&jobs*`.
    ChannelRules,
    /// 6.2: `CLIENT LIST ID`.
    ClientListById,
    /// 6.2: `CLIENT PAUSE WRITE` and `CLIENT UNPAUSE`.
    WritePause,
    /// 6.2: `INFO` counts errors and refused commands.
    ErrorStats,
    /// 6.2: `INFO` has `maxclients`.
    ClientLimitInInfo,
    /// 6.2: settings that stretch the loading of a few keys.
    SlowLoading,
    /// 7.0: subcommands have their own statistics, and a rule can take one away. `MONITOR` shows
    /// `CLIENT SETNAME`.
    Subcommands,
    /// 7.0: rules such as `%RW~jobs`.
    KeyPermissions,
    /// 7.0: `EXPIRE GT`.
    ConditionalExpiry,
    /// 7.0: `ACL DRYRUN`.
    DryRun,
    /// 7.0: `maxmemory-clients`.
    ClientEviction,
    /// 7.0: one `CONFIG SET` changes several settings, such as a certificate and its key.
    JointSettings,
    /// 7.0: `min-replicas-to-write` also stops the writes of scripts.
    ScriptsAwaitReplicas,
    /// 7.0. Locks in a cluster need it.
    ShardedPubsub,
    /// Valkey 9.1: rules such as `db=1`.
    DatabaseRules,
    /// A server without free memory accepts `SUBSCRIBE`. Redis 8.8 does not.
    SubscribeWhenFull,
    /// `PUBSUB NUMSUB` is always right. That of Valkey 9.0 and 9.1 is not.
    TrueCounts,
    /// A fault of Valkey 9: with some settings it garbles what a RESP3 connection publishes to
    /// itself.
    GarbledEchoes,
}

impl Feature {
    /// Tries the feature. That leaves the server unfit for other use.
    fn works_at(self, server: &Server) -> bool {
        let accepts = |line: &str| {
            let words = Vec::from_iter(line.split(' '));
            redis::cmd(words[0]).arg(&words[1..]).exec(&mut server.connection()).is_ok()
        };
        match self {
            Self::Hello => accepts("HELLO 2"),
            Self::Resp3 => accepts("HELLO 2") && echoes_intact(server),
            Self::GarbledEchoes => {
                accepts("CONFIG SET min-io-threads-avoid-copy-reply 1") && !echoes_intact(server)
            }
            Self::Users => accepts("ACL SETUSER ann"),
            Self::Tls => asks_for_certificate(),
            Self::ChannelRules => accepts("ACL SETUSER ann resetchannels"),
            Self::ClientListById => accepts("CLIENT LIST ID 1"),
            Self::WritePause => accepts("CLIENT PAUSE 0 WRITE"),
            Self::ErrorStats => !server.run::<String>(&["INFO", "errorstats"]).is_empty(),
            Self::ClientLimitInInfo => {
                server.run::<String>(&["INFO", "clients"]).contains("maxclients")
            }
            Self::SlowLoading => accepts("CONFIG SET loading-process-events-interval-bytes 1024"),
            Self::Subcommands => accepts("ACL SETUSER ann +@all -client|list"),
            Self::KeyPermissions => accepts("ACL SETUSER ann %RW~jobs"),
            Self::DatabaseRules => accepts("ACL SETUSER ann db=1"),
            Self::ConditionalExpiry => accepts("EXPIRE jobs 1 GT"),
            Self::DryRun => accepts("ACL DRYRUN default PING"),
            Self::ClientEviction => server.has_setting("maxmemory-clients"),
            Self::JointSettings => accepts("CONFIG SET timeout 0 maxmemory 0"),
            Self::ScriptsAwaitReplicas => {
                accepts("CONFIG SET min-replicas-to-write 1")
                    && !accepts("EVAL redis.call('INCR',KEYS[1]) 1 jobs")
            }
            Self::ShardedPubsub => accepts("SPUBLISH jobs hello"),
            Self::SubscribeWhenFull => {
                accepts("CONFIG SET maxmemory 1") && accepts("SUBSCRIBE jobs")
            }
            // A trial could miss a wrong count, and the doctor goes by the version, too.
            Self::TrueCounts => {
                let info = server.run::<String>(&["INFO", "server"]);
                !info.contains("valkey_version:9.0.") && !info.contains("valkey_version:9.1.")
            }
        }
    }
}

/// A server can know the settings for TLS and lack the code. One that has it refuses to start
/// without a certificate.
fn asks_for_certificate() -> bool {
    let mut command = std::process::Command::new(super::server_program());
    let ended =
        command.args(["--bind", "127.0.0.1", "--port", "0", "--tls-port", "1"]).output().unwrap();
    String::from_utf8_lossy(&ended.stdout).contains("tls-cert-file")
}

/// Whether a RESP3 connection gets back what it publishes to itself.
fn echoes_intact(server: &Server) -> bool {
    let (mut socket, text) = (UnixStream::connect(server.socket()).unwrap(), "x".repeat(200));
    socket.set_read_timeout(Some(LONG)).unwrap();
    let commands = format!("HELLO 3\r\nSUBSCRIBE own\r\nPUBLISH own {text}\r\nQUIT\r\n");
    socket.write_all(commands.as_bytes()).unwrap();
    let mut replies = Vec::new();
    socket.read_to_end(&mut replies).unwrap();
    String::from_utf8_lossy(&replies)
        .contains(&format!("message\r\n$3\r\nown\r\n$200\r\n{text}\r\n"))
}

/// Asks a server of its own, so the answer changes no statistics and depends on no settings of a
/// test.
pub fn has(feature: Feature) -> bool {
    static KNOWN: Mutex<BTreeMap<Feature, bool>> = Mutex::new(BTreeMap::new());
    *KNOWN.lock().unwrap().entry(feature).or_insert_with(|| feature.works_at(&Server::with(&[])))
}

/// Reports a skip and returns `true` if the server lacks the feature.
pub fn skips_without(feature: Feature) -> bool {
    let lacks = !has(feature);
    if lacks {
        skip(&format!("the server lacks {feature:?}"));
    }
    lacks
}

/// Leaves out the rules for channels if the server has none. Its users may use all channels.
pub fn known_rules(rules: &str) -> String {
    let is_for_channels = |word: &str| word.starts_with('&') || word == "resetchannels";
    let known =
        rules.split(' ').filter(|word| !is_for_channels(word) || has(Feature::ChannelRules));
    Vec::from_iter(known).join(" ")
}

/// The last words of each kind of `CLIENT PAUSE` that the server has. Without any, it pauses all
/// commands.
pub fn kinds_of_pause() -> &'static [&'static [&'static str]] {
    if has(Feature::WritePause) { &[&[], &["WRITE"]] } else { &[&[]] }
}

/// Whether the doctor reports this subject on every server of this version, whatever its settings
/// are.
pub fn is_finding_of_version(subject: &str) -> bool {
    match subject {
        "server" => !has(Feature::Hello) || !has(Feature::TrueCounts),
        "protocol" | "min-io-threads-avoid-copy-reply" => !has(Feature::Resp3),
        "+incr" => !has(Feature::DryRun),
        _ => false,
    }
}

/// Lets a URL without parameters ask for RESP2, if `PORTALOCK_RESP2` is set or the client would fall
/// back to it. That fallback repeats the first join, which disturbs counts of members, and can cost
/// a warning and fencing tokens.
pub fn without_fallback(url: String) -> String {
    url + if has(Feature::Resp3) { super::wanted_protocol() } else { "?protocol=resp2" }
}
