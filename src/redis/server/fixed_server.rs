//! Finds signs in `INFO` that the URL parameter `fixed_server=yes` is wrong, because the server can
//! take part in a failover.

use crate::base::first_time::FirstTime;
use crate::redis::resp::field;

/// The warnings about `fixed_server=yes`. A client gives each once.
#[derive(Debug, Default)]
pub(crate) struct FixedServer {
    of_replicas: FirstTime,
    of_promotion: FirstTime,
}

impl FixedServer {
    pub(super) fn warn_of_replicas(&self) {
        self.of_replicas.call_once(|| warn("has replicas"));
    }

    pub(super) fn warn_of_promotion(&self) {
        self.of_promotion.call_once(|| warn("seems to be a promoted replica"));
    }
}

fn warn(evidence: &str) {
    log::warn!(
        target: "portalock::setup",
        "the URL has fixed_server=yes, but the server {evidence}, so a failover can give a lock two holders: remove the parameter"
    );
}

/// Whether `INFO replication` lists a replica. A backup by `redis-cli --rdb` is listed too, but has
/// no port.
pub(crate) fn has_replicas(info: &str) -> bool {
    let has_port = |line: &str| line.contains(",port=") && !line.contains(",port=0,");
    info.lines().any(|line| line.starts_with("slave") && has_port(line))
}

/// Whether `INFO all` shows that this process has been a replica. A second replication id alone
/// does not: since Redis 7, a master that loads a file has one too.
pub(crate) fn was_replica(info: &str) -> bool {
    let differs = |name, expected| field(info, name).is_some_and(|value| value != expected);
    differs("total_net_repl_input_bytes", "0")
        || differs("second_repl_offset", "-1") && !never_followed(info)
}

/// Whether the statistics of a server show that it has received nothing from a master, and no
/// command that changes its role. `false` after `CONFIG RESETSTAT`, which could have erased both.
pub(super) fn never_followed(info: &str) -> bool {
    const COMMANDS: [&str; 6] = [
        "cluster|failover",
        "cluster|replicate",
        "cluster|reset",
        "config|resetstat",
        "replicaof",
        "slaveof",
    ];
    field(info, "total_net_repl_input_bytes") == Some("0")
        && info.contains("cmdstat_")
        && !COMMANDS.iter().any(|name| info.contains(&format!("cmdstat_{name}:")))
}

#[test]
fn a_backup_is_no_replica() {
    assert!(has_replicas("slave0:ip=::1,port=6380,state=online,offset=1,lag=0\r\n"));
    assert!(!has_replicas("slave0:ip=::1,port=0,state=wait_bgsave,offset=0,lag=0\r\n"));
}

#[test]
fn a_loaded_file_is_no_promotion() {
    let loaded = "second_repl_offset:1\r\ntotal_net_repl_input_bytes:0\r\ncmdstat_info:calls=1\r\n";
    assert!(!was_replica(loaded) && !was_replica("role:master\r\n"));
    assert!(was_replica(&format!("{loaded}cmdstat_replicaof:calls=1\r\n")));
    // `second_repl_offset` is set after a promotion, and since Redis 7 also after loading a file.
    // Redis 6 lacks `total_net_repl_input_bytes`, which would tell the two apart, so it has to
    // count as a former replica.
    assert!(was_replica("second_repl_offset:1\r\ncmdstat_info:calls=1\r\n"));
}
