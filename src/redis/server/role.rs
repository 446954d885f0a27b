//! Makes sure that a server is the only master. After a failover, a host name or a load balancer
//! may lead to another server, while the old one goes on as a replica. Subscriptions at a replica
//! exclude nobody.
//!
//! So the server is asked for its role before each command that can grant a lock or extend a
//! holder's deadline. The question is sent together with the command.
//!
//! A server may refuse the question: before Redis 6.2.2, `HELLO` needs an ACL rule. Then a harmless
//! write is sent too, which a replica refuses as `READONLY`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use redis::Value;

use super::cluster_node::NodeCheck;
use super::hidden_sentinels::HiddenSentinels;
use super::server::Server;
use crate::base::error::{Cause, Error, Result, Status};
use crate::base::first_time::warn_once;
use crate::protocol::Names;
use crate::redis::resp::{
    Commands, Expect, NodeQuestions, Reason, Refusal, RoleQuestion, failure, hello, members_of,
    refusal, rule, text_of, writer,
};

/// The role is not asked for again within this time. A reply takes about as long to cross a
/// network, so a new one would not be much fresher.
const FRESH: Duration = Duration::from_micros(250);

/// From this version on, every user may send `HELLO`.
const FREE_HELLO: [u32; 3] = [6, 2, 2];

/// Asks for the server's role on one connection, and checks the answers.
pub(super) struct RoleWatch {
    /// Whether the server has to be a master. A connection that is not for locks may lead to any
    /// server.
    is_on: bool,
    pub(super) only_observes: bool,
    is_sentinel: bool,
    /// The command by which the server has shown its role at the login, if any. Later checks use
    /// the same one.
    question: Option<RoleQuestion>,
    /// Whether the server may refuse to tell its role. A write then has to show whether it is a
    /// replica.
    may_refuse: bool,
    /// The names of a recent lock on this connection. The write that tests for a replica needs a
    /// key that the user may use.
    names: Option<Arc<Names>>,
    asked: Instant,
    answered: Instant,
    /// The bytes of the master's reply to `HELLO 3`, to recognise that reply without the parser. If
    /// the parser read it, the parser would also consume the replies to the join that follows, and
    /// those would miss the fast comparison with their expected bytes.
    expected: Option<Vec<u8>>,
    /// The check that the server is not one of several masters of a cluster. `None` if sentinels or
    /// a cluster have named the server, or with `cluster_node=pinned`.
    node: Option<NodeCheck>,
    sentinels: Sentinels,
}

/// How far the connection has come in asking whether sentinels that the URL does not name watch the
/// server.
enum Sentinels {
    Unasked,
    Due(Arc<HiddenSentinels>),
    Asked(Arc<HiddenSentinels>),
}

impl RoleWatch {
    pub(super) fn new(server: &Server, now: Instant) -> Self {
        Self {
            is_on: server.has_to_be_master(),
            only_observes: false,
            is_sentinel: false,
            question: None,
            // With RESP3 the login itself fails if the server refuses `HELLO`.
            may_refuse: server.version().is_resp2(),
            names: None,
            asked: now,
            answered: now,
            expected: None,
            node: server.node_check(),
            sentinels: Sentinels::Unasked,
        }
    }

    /// Refuses every server but a master from now on.
    pub(super) fn turn_on(&mut self) {
        self.is_on = true;
    }

    /// What the login has to ask a server that may be a node of a cluster.
    pub(super) fn node_questions(&self, is_resp2: bool) -> NodeQuestions {
        self.node.as_ref().map_or(NodeQuestions::None, |node| node.questions(is_resp2))
    }

    /// Makes the next check of the role also count the sentinels, to warn of them.
    pub(super) fn beware_of_sentinels(&mut self, server: &Server) {
        let access = &server.access;
        if matches!(self.sentinels, Sentinels::Unasked)
            && !access.hidden_sentinels.is_warning_decided()
            && server.may_hide_sentinels()
        {
            self.sentinels = Sentinels::Due(access.hidden_sentinels.clone());
        }
    }

    /// Whether the server has shown its role within this time, or need not show it.
    pub(super) fn is_known_within(&self, span: Duration, now: Instant) -> bool {
        !self.is_on || now.saturating_duration_since(self.answered) < span
    }

    pub(super) fn note_answer(&mut self, expect: Expect, now: Instant) {
        if let Expect::Role(_) | Expect::Touched = expect {
            self.answered = now;
        }
    }

    /// Adds the checks that have to precede commands for a master. The role is not asked for again
    /// if that was done within `age`.
    pub(super) fn ask(
        &mut self,
        commands: &mut Commands,
        names: Option<&Arc<Names>>,
        age: Duration,
        now: Instant,
    ) {
        if names.is_some() && (self.may_refuse || self.names.is_none()) {
            self.names = names.cloned();
        }
        if let Some(question) = self.question
            && now.saturating_duration_since(self.asked) >= FRESH.max(age)
        {
            self.asked = now;
            commands.ask_role(question);
            if let Some(hello) = &self.expected {
                commands.expected.same_role(hello);
            }
        }
        let may_be_node =
            names.is_some() && self.node.as_ref().is_some_and(NodeCheck::is_suspected);
        if (may_be_node || self.is_on && self.may_refuse)
            && let Some(names) = names.or(self.names.as_ref())
        {
            commands.touch_key(names);
        }
        if let Sentinels::Due(hidden) = &self.sentinels {
            self.sentinels = Sentinels::Asked(hidden.clone());
            commands.count_sentinels(Expect::Sentinels);
        }
    }

    /// Fails if a reply shows that the server must not grant locks.
    pub(super) fn read(&mut self, expect: Expect, reply: &Value) -> Result<()> {
        if expect == Expect::Hello {
            self.is_sentinel = hello::field(reply, "mode").is_some_and(|mode| mode == "sentinel");
        }
        // A login that selects a database is not meant for a sentinel either.
        if self.is_sentinel && (self.is_on || expect == Expect::Login) {
            return Err(failure::of_sentinel(Status::Unsupported));
        }
        match (expect, &mut self.node) {
            (Expect::NodeId, Some(node)) => node.read_id(reply),
            _ if !self.is_on => Ok(()),
            (Expect::Hello, _) => {
                let mut text = Vec::new();
                self.expected = writer::reply(&mut text, reply).map(|()| text);
                self.read_role(RoleQuestion::Hello3, reply)?;
                // The login's `HELLO` was allowed because no user was logged in yet. An old server
                // applies the user's ACL rules to each later `HELLO`, and so may refuse it.
                self.may_refuse |= hello::version(reply).is_some_and(|its| its < FREE_HELLO);
                Ok(())
            }
            (Expect::Role(question), _) => self.read_role(question, reply),
            (Expect::ClusterInfo, Some(node)) => node.read_info(reply),
            (Expect::Sentinels, _) => {
                if let Sentinels::Asked(hidden) = &self.sentinels {
                    hidden.warn(members_of(reply).unwrap_or(0));
                }
                Ok(())
            }
            (Expect::Touched, _) if is_read_only(reply) => Err(not_the_master("replica", None)),
            (Expect::Touched, Some(node)) => node.read_touch(reply, self.only_observes),
            _ => Ok(()),
        }
    }

    fn read_role(&mut self, question: RoleQuestion, reply: &Value) -> Result<()> {
        let mode = hello::field(reply, "mode");
        if let (Some(node), Some(mode)) = (&mut self.node, &mode) {
            node.read_mode(mode)?;
        }
        let role = match question {
            RoleQuestion::Role => reply.as_sequence().and_then(|items| text_of(items.first()?)),
            RoleQuestion::Hello2 | RoleQuestion::Hello3 => hello::field(reply, "role"),
        };
        match role.as_deref() {
            None => self.note_refusal(question, reply),
            Some(role) if names_master(role) => {
                self.question = self.question.or(Some(question));
                self.may_refuse = false;
            }
            Some(role) => return Err(not_the_master(role, mode.as_deref())),
        }
        Ok(())
    }

    /// Handles a reply without a role. Warns once in a process.
    fn note_refusal(&mut self, question: RoleQuestion, reply: &Value) {
        // A RESP2 login asks for the role with `HELLO` and then with `ROLE`. A refusal of one does
        // not matter if the other has been answered, or is still to come.
        let has_other_way =
            self.question.map_or(question == RoleQuestion::Hello2, |its| its != question);
        if has_other_way {
            return;
        }
        self.may_refuse = true;
        let answer = match Refusal::of(reply) {
            // The first `HELLO` is the login, which fails with an error of its own. Do not log the
            // reply: it may repeat the password.
            Some(_) if question == RoleQuestion::Hello3 && self.question.is_none() => return,
            Some(refusal) if refusal.reason.is_final() => refusal.to_string(),
            // Other errors, such as `BUSY`, need no warning. The server then also refuses the
            // commands that follow the question about its role, so no lock is taken at a replica
            // unnoticed.
            Some(_) => return,
            None => "a reply without a role".to_owned(),
        };
        warn_once!(
            target: "portalock::setup", answer = answer.as_str();
            "the server does not report its role, so a replica may go unnoticed (missing rule: {}, or {} \
             without HELLO)",
            rule::HELLO, rule::ROLE
        );
    }
}

pub(super) fn names_master(role: &str) -> bool {
    matches!(role, "master" | "primary")
}

fn is_read_only(reply: &Value) -> bool {
    Refusal::of(reply).is_some_and(|refusal| refusal.reason == Reason::ReadOnly)
}

/// The error for a server that is no master. Its status allows a retry: there will be another
/// master, or the sentinels or the name service have not noticed the failover yet.
pub(super) fn not_the_master(role: &str, mode: Option<&str>) -> Error {
    let (what, cause) = match role {
        "sentinel" => return failure::of_sentinel(Status::Server),
        "replica" | "slave" => ("is a replica".to_owned(), Some(Cause::Replica)),
        role => (format!("has the role {}", refusal::clean(role)), None),
    };
    let hint =
        if mode == Some("cluster") { "; it is a cluster node: use redis-cluster://" } else { "" };
    Error::new(Status::Server, format!("the server {what}, and locks need the master{hint}"))
        .caused_by(cause)
}
