//! A URL for one server that leads to a node of a cluster.
//!
//! Each node counts only its own subscribers, so each master would grant the same lock. The first
//! login finds out that the server is a node, and fails. Later logins ask how many masters there
//! are. The user may lack the right to ask that, so each attempt also sends a harmless write to a
//! key of its lock. Only one node of a cluster accepts that write.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use redis::Value;

use crate::base::error::{Error, Result, Status, naming_missing};
use crate::base::first_time::FirstTime;
use crate::redis::resp::{NodeQuestions, Reason, Refusal, rule, text_of};

/// The node that all clients use, by the URL parameter `cluster_node`.
#[derive(Debug)]
enum Pin {
    /// Each connection has to lead to the node with this id.
    Id(Arc<str>),
    /// `cluster_node=pinned` accepts any node. The client warns of that once.
    Unverified(FirstTime),
}

/// What all connections of a client know about whether its URL leads to a cluster node.
#[derive(Debug, Default)]
pub(crate) struct ClusterNode {
    pin: Option<Pin>,
    found: AtomicBool,
    unverified: AtomicBool,
}

impl ClusterNode {
    /// Reads the value of the URL parameter.
    pub(crate) fn pinned(value: &str) -> Option<Self> {
        let pin = match value {
            "pinned" => Pin::Unverified(FirstTime::new()),
            id if is_id(id) => Pin::Id(id.to_ascii_lowercase().into()),
            _ => return None,
        };
        Some(Self { pin: Some(pin), ..Self::default() })
    }

    pub(crate) fn is_pinned(&self) -> bool {
        self.pin.is_some()
    }

    /// Returns the check for a new connection, or `None` with `cluster_node=pinned`. `url` builds
    /// the cluster URL that errors suggest.
    pub(super) fn check(self: &Arc<Self>, url: impl FnOnce() -> String) -> Option<NodeCheck> {
        Some(match &self.pin {
            Some(Pin::Id(id)) => NodeCheck::Pinned(id.clone()),
            Some(Pin::Unverified(warning)) => {
                warning.call_once(|| log::warn!(
                    target: "portalock::setup",
                    "cluster_node=pinned is not verified, so two clients can hold a lock if the address leads to several nodes: \
                     use redis-cluster://, or replace pinned with the node's CLUSTER MYID"
                ));
                return None;
            }
            None if self.is_found() => NodeCheck::Suspected {
                node: self.clone(),
                url: url().into(),
                id: None,
                is_alone: false,
            },
            None => NodeCheck::Unsuspected(self.clone()),
        })
    }

    /// Whether an observer has gone on at a node although there may be other masters.
    pub(crate) fn is_unverified(&self) -> bool {
        self.unverified.load(Ordering::Relaxed)
    }

    /// Whether a connection has led to a node of a cluster.
    pub(super) fn is_found(&self) -> bool {
        self.found.load(Ordering::Acquire)
    }
}

/// The check, on one connection, that the server is not one of several masters that would each
/// grant the lock.
pub(super) enum NodeCheck {
    /// No connection of the client has found a cluster node so far.
    Unsuspected(Arc<ClusterNode>),
    /// An earlier connection has found a cluster node, so this one has to find out whether there
    /// are other masters.
    Suspected {
        node: Arc<ClusterNode>,
        /// The URL of the cluster, for errors.
        url: Box<str>,
        /// The id of the node, for errors.
        id: Option<String>,
        /// Whether the server has said that there is no other master with slots.
        is_alone: bool,
    },
    /// The server has to be the node with this id.
    Pinned(Arc<str>),
}

impl NodeCheck {
    pub(super) fn is_suspected(&self) -> bool {
        matches!(self, Self::Suspected { .. })
    }

    /// Which questions about a cluster the login has to send. Usually the reply to `HELLO` shows
    /// whether the server is a cluster node. A RESP2 server may lack `HELLO`, so it is asked for
    /// `CLUSTER INFO` even if no node was found before.
    pub(super) fn questions(&self, is_resp2: bool) -> NodeQuestions {
        match self {
            Self::Unsuspected(_) if is_resp2 => NodeQuestions::Masters,
            Self::Unsuspected(_) => NodeQuestions::None,
            Self::Suspected { .. } => NodeQuestions::IdAndMasters,
            Self::Pinned(_) => NodeQuestions::Id,
        }
    }

    /// Handles the reply to `CLUSTER MYID`.
    pub(super) fn read_id(&mut self, reply: &Value) -> Result<()> {
        let told = text_of(reply).filter(|id| is_id(id));
        match self {
            Self::Suspected { id, .. } => *id = told,
            Self::Pinned(wanted) if told.as_deref() != Some(wanted) => {
                return Err(told.map_or_else(|| no_id(reply), |told| other_node(&told)));
            }
            _ => {}
        }
        Ok(())
    }

    /// Handles the `mode` in the reply to `HELLO`.
    pub(super) fn read_mode(&mut self, mode: &str) -> Result<()> {
        match self {
            Self::Unsuspected(node) if mode == "cluster" => {
                node.found.store(true, Ordering::Release);
                return Err(Error::new(Status::Server, "the server is a cluster node"));
            }
            Self::Suspected { is_alone, .. } if mode != "cluster" => *is_alone = true,
            _ => {}
        }
        Ok(())
    }

    /// Handles the reply to `CLUSTER INFO`.
    pub(super) fn read_info(&mut self, reply: &Value) -> Result<()> {
        let text = text_of(reply).unwrap_or_default();
        let size = |line: &str| line.strip_prefix("cluster_size:")?.trim().parse::<u64>().ok();
        let Some(masters) = text.lines().find_map(size) else { return Ok(()) };
        let Self::Suspected { url, id, is_alone, .. } = self else {
            return self.read_mode("cluster");
        };
        // A master that has just started reports the size 1 until its cluster is up, so the size
        // alone proves nothing.
        let is_sure =
            text.lines().any(|line| matches!(line, "cluster_state:ok" | "cluster_known_nodes:1"));
        *is_alone = is_sure && masters <= 1;
        match masters {
            ..=1 => Ok(()),
            _ => Err(wrong_url(&format!("with {masters} masters"), url, id.as_deref())),
        }
    }

    /// Handles the reply to `Commands::touch_key`, a harmless write that a cluster node refuses if
    /// another node has the key. For a server that may be a cluster node although the URL names a
    /// single server, this fails if the refusal shows other masters, or cannot rule them out.
    pub(super) fn read_touch(&self, reply: &Value, only_observes: bool) -> Result<()> {
        let (Self::Suspected { node, url, id, is_alone }, Some(refusal)) =
            (self, Refusal::of(reply))
        else {
            return Ok(());
        };
        match refusal.reason {
            Reason::Moved | Reason::Ask => {
                Err(wrong_url("with several masters", url, id.as_deref()))
            }
            reason if *is_alone || reason.is_the_masters() => Ok(()),
            // An observer's user may lack the rights to send `CLUSTER INFO` and to touch a key.
            // Let it pass: an observer cannot become a second holder.
            Reason::Forbidden(_) if only_observes => {
                node.unverified.store(true, Ordering::Relaxed);
                Ok(())
            }
            Reason::Forbidden(_) => {
                let which = format!("that may have several masters{}", naming_missing(rule::STATE));
                Err(wrong_url(&which, url, id.as_deref()))
            }
            _ => Err(Error::new(Status::Server, format!("the server says: {refusal}"))),
        }
    }
}

fn is_id(text: &str) -> bool {
    text.len() == 40 && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

fn wrong_url(which: &str, url: &str, id: Option<&str>) -> Error {
    let pin = id.map(|id| format!(", or add the same URL parameter cluster_node={id} in all, so that they use only this node"));
    let text = format!(
        "the server is a cluster node {which}, and each master would grant the same lock; use {url} in all clients{}",
        pin.unwrap_or_default()
    );
    Error::new(Status::Unsupported, text)
}

/// The error for a node that is not the pinned one. Its status allows a retry, because the next
/// connection may lead to the right node.
fn other_node(id: &str) -> Error {
    let text = format!(
        "the address has led to node {id}, and the URL parameter cluster_node names another; if it leads to several \
         nodes, use redis-cluster:// in all clients"
    );
    Error::new(Status::Server, text)
}

fn no_id(reply: &Value) -> Error {
    let what = "the URL parameter cluster_node cannot be verified";
    let (status, why) = match Refusal::of(reply) {
        Some(refusal) => match refusal.reason {
            Reason::Forbidden(_) => return Error::new(Status::Denied, what).lacking(rule::NODE_ID),
            _ if refusal.is_generic() => (Status::Unsupported, refusal.to_string()),
            _ => (Status::Server, refusal.to_string()),
        },
        None => (Status::Unsupported, "a reply without an id".to_owned()),
    };
    Error::new(status, format!("{what} ({why})"))
}
