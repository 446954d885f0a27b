//! The connection on which a worker asks a sentinel again and again. The router says which sentinel
//! to ask, and when.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use super::master_report;
use super::router::{MasterReport, Poller, SPACING, SentinelReply};
use super::sentinels::{SENTINEL_WAIT, Sentinels};
use crate::base::error::{Result, Status};
use crate::base::mutex::lock;
use crate::base::threads::sleep;
use crate::redis::server::BlockingConnection;

/// A poller replaces a connection that it has not used for this time. That happens only if the
/// process has stood still, and the network may have forgotten the connection meanwhile.
const STALE: Duration = Duration::from_secs(5);

pub(super) struct SentinelPoller<'a> {
    sentinels: &'a Sentinels,
    poller: Poller,
    connection: Option<SentinelConnection<'a>>,
}

struct SentinelConnection<'a> {
    index: usize,
    blocking: BlockingConnection<'a>,
    sentinel_id: String,
    is_subscribed: bool,
}

impl<'a> SentinelPoller<'a> {
    pub(super) fn new(sentinels: &'a Sentinels, poller: Poller) -> Self {
        Self { sentinels, poller, connection: None }
    }

    /// Waits until this time, or until the sentinel announces a new master or closes the
    /// connection.
    pub(super) fn listen(&mut self, index: usize, until: Instant) {
        self.connection.take_if(|connection| connection.index != index);
        let Some(SentinelConnection { blocking, is_subscribed, .. }) = &mut self.connection else {
            return sleep(until.saturating_duration_since(Instant::now()));
        };
        if self.sentinels.subscribes.load(Ordering::Relaxed)
            && !std::mem::replace(is_subscribed, true)
        {
            master_report::follow(blocking);
        }
        blocking.set_deadline(until);
        if let Err(error) = master_report::listen(blocking, self.sentinels.name(), until) {
            // A sentinel that refuses the subscription can still answer questions.
            let is_denied =
                matches!(error.status(), Status::Denied | Status::Server | Status::Unsupported);
            self.sentinels.subscribes.fetch_and(!is_denied, Ordering::Relaxed);
            self.connection = None;
            sleep(SPACING);
        }
    }

    pub(super) fn ask(&mut self, index: usize) -> SentinelReply {
        let is_usable = |open: &SentinelConnection| {
            open.index == index && open.blocking.ends_at().elapsed() < STALE
        };
        let outcome = match self.connection.take().filter(is_usable) {
            Some(mut open) => {
                open.blocking.set_deadline(Instant::now() + SENTINEL_WAIT);
                self.ask_on(open).map_err(|_| SentinelReply::Interrupted)
            }
            None => self.connect_and_ask(index).map_err(SentinelReply::Failed),
        };
        match outcome {
            Ok((connection, report)) => {
                self.connection = Some(connection);
                report.map_or(SentinelReply::Unknown, SentinelReply::Master)
            }
            Err(reply) => reply,
        }
    }

    fn connect_and_ask(
        &self,
        index: usize,
    ) -> Result<(SentinelConnection<'a>, Option<MasterReport>)> {
        let outcome = BlockingConnection::connect_and_run(
            &self.sentinels.sentinels()[index],
            SENTINEL_WAIT,
            |mut blocking| {
                lock(&self.sentinels.sockets)
                    .insert(self.poller, Arc::downgrade(&blocking.socket()));
                let mut sentinel_id = String::new();
                if let Poller::Of(_) = self.poller {
                    sentinel_id = master_report::ask_id(&mut blocking)?;
                    blocking.set_deadline(Instant::now() + SENTINEL_WAIT);
                }
                self.ask_on(SentinelConnection {
                    index,
                    blocking,
                    sentinel_id,
                    is_subscribed: false,
                })
            },
        );
        outcome.inspect_err(|error| log::debug!("a sentinel cannot be asked: {error}"))
    }

    fn ask_on(
        &self,
        mut open: SentinelConnection<'a>,
    ) -> Result<(SentinelConnection<'a>, Option<MasterReport>)> {
        let report =
            master_report::ask(&mut open.blocking, self.sentinels.name(), &open.sentinel_id)?;
        Ok((open, report))
    }
}
