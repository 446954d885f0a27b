//! What reservations have to know about the failovers of a topology.

use std::time::{Duration, Instant};

use super::cluster::PATIENCE;
use super::target::{Target, Topology};
use crate::base::error::Result;
use crate::base::options::MAX_SPAN;
use crate::protocol::Names;
use crate::resp::{Commands, Dialogue};
use crate::transport::Address;

/// The default of `cluster-node-timeout`. It stands in for that of a node that does not tell.
const NODE_TIMEOUT: Duration = Duration::from_secs(15);

/// How late the timers of a node may run.
const NODE_SLACK: Duration = Duration::from_millis(500);

impl Target {
    /// For how long after a failover the old master may still make and renew reservations.
    pub(crate) fn overlap(&self) -> Duration {
        match &self.topology {
            Topology::Single(_) => Duration::ZERO,
            Topology::Sentinel(sentinels) => sentinels.overlap(),
            // A master asks the others after half of the timeout, and gives up on them after the whole.
            Topology::Cluster(cluster) => {
                cluster.node_timeout.get().unwrap_or(&NODE_TIMEOUT).mul_f32(1.5) + NODE_SLACK
            }
        }
    }

    /// Whether [`overlap`](Self::overlap) is known, and holds for the known master. If not, the caller has to look the
    /// addresses up, and to call [`learn_overlap`](Self::learn_overlap).
    pub(crate) fn knows_overlap(&self) -> bool {
        match &self.topology {
            Topology::Single(_) => true,
            Topology::Sentinel(sentinels) => {
                sentinels.vouched_until().is_none_or(|end| Instant::now() < end)
            }
            Topology::Cluster(cluster) => cluster.node_timeout.get().is_some(),
        }
    }

    /// Asks the node at these addresses for its timeout, once for each client. Blocks.
    pub(crate) fn learn_overlap(&self, addresses: &[Address]) -> Result<()> {
        let cluster = self.cluster().filter(|cluster| cluster.node_timeout.get().is_none());
        let (Some(cluster), Some(address)) = (cluster, addresses.first()) else { return Ok(()) };
        let said = Dialogue::hold(&self.at(address), PATIENCE, |mut dialogue| {
            let mut commands = Commands::default();
            commands.question(&["CONFIG", "GET", "cluster-node-timeout"]);
            dialogue.send(commands);
            dialogue.answer()
        })?;
        let millis = said.pairs().pop().and_then(|(_, value)| value.text()?.parse().ok());
        cluster.node_timeout.get_or_init(|| {
            let told = millis.map(|millis| Duration::from_millis(millis).min(MAX_SPAN));
            told.unwrap_or_else(|| {
                log::warn!(
                    target: "portalock::setup",
                    "the node does not tell its cluster-node-timeout (+config|get): reconnect is safe only up to 15 s"
                );
                NODE_TIMEOUT
            })
        });
        Ok(())
    }

    /// The key that says since when the server at this address is the master. In a cluster, the server has `slot`.
    pub(crate) fn master_key(&self, slot: Option<u16>, address: &Address) -> String {
        match (self.cluster(), slot) {
            (Some(cluster), Some(slot)) => cluster.master_key(slot, address),
            _ => Names::master_key(None),
        }
    }
}
