//! The witness of an eviction: a connection whose end proves that somebody has the right to
//! `CLIENT KILL`. A witness needs a thread for a few seconds. If none can start, the operator gets
//! no answer, and the holder keeps its lock.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::connector::Via;
use super::pool::Pool;
use crate::base::error::{Result, Status};
use crate::base::threads::sleep;
use crate::connection::session::Eviction;
use crate::protocol::{Names, eviction};
use crate::redis::resp::Commands;
use crate::redis::server::BlockingConnection;
use crate::runtime::spawn;

/// How long a witness may take to log in, and how long it then stays open. An operator looks for it
/// about once a second.
const OPERATOR_WAIT: Duration = Duration::from_secs(2);
/// A witness stays open for this many round trips longer. A distant operator needs them to list the
/// connections and end it.
const OPERATOR_ROUND_TRIPS: u32 = 4;
/// How long to wait after the witness has ended, before checking that another connection to the
/// server still works. If a restart or a proxy has ended the witness, that connection ends too, but
/// maybe a moment later.
const AFTERMATH: Duration = Duration::from_millis(100);

impl Pool {
    /// Opens a witness on a thread of its own. If an operator ends the witness, this ends the holds
    /// and publishes a message that tells the operator so. `is_open` is dropped when the witness
    /// has ended, which allows the next witness.
    pub(crate) fn witness(
        self: &Arc<Self>,
        names: Arc<Names>,
        eviction: Eviction,
        is_open: Arc<()>,
    ) {
        let pool = self.clone();
        let started = spawn("portalock-evict", move || {
            if let Err(error) = pool.serve_eviction(&names, &eviction, is_open) {
                log::warn!(channel = names.channel(); "an eviction request failed: {error}");
            }
        });
        started
            .unwrap_or_else(|error| log::warn!("cannot start a thread for an eviction: {error}"));
    }

    fn serve_eviction(&self, names: &Names, eviction: &Eviction, is_open: Arc<()>) -> Result<()> {
        let name = eviction::witness_name(names, eviction.connection);
        let via = Via::Background { patience: OPERATOR_WAIT, login: None };
        if !self.connector.run(names.slot(), via, &|bystander| is_killed(bystander, &name))? {
            return Ok(());
        }
        // The holds may have ended by themselves while the witness was open. Then nothing was
        // evicted, so send no receipt.
        if eviction.holds.iter().filter(|(listener, attempt)| listener.evict(*attempt)).count() == 0
        {
            return Ok(());
        }
        // Allow the next witness before sending the receipt, because the operator may ask again as
        // soon as that arrives.
        drop(is_open);
        self.connector.run(names.slot(), via, &|blocking| {
            let channel = eviction::receipt_channel(names, eviction.connection);
            let mut commands = Commands::of(names);
            commands.publish_as_question(channel, eviction::RECEIPT);
            blocking.send(commands);
            blocking.answer().map(drop)
        })
    }
}

/// Opens a witness with this name, and returns whether `CLIENT KILL` has ended it. That is so only
/// if `bystander` still works afterwards: a restart of the server or of a proxy ends both.
fn is_killed(bystander: &mut BlockingConnection, name: &str) -> Result<bool> {
    bystander.round_trip()?;
    let until = Instant::now() + OPERATOR_WAIT;
    if !is_ended(BlockingConnection::open(bystander.server(), bystander.address(), until)?, name)? {
        return Ok(false);
    }
    sleep(AFTERMATH);
    bystander.set_deadline(Instant::now() + OPERATOR_WAIT);
    Ok(bystander.round_trip().is_ok())
}

/// Names the witness, and returns whether the server closes it in time. The witness subscribes to
/// nothing, so that no publisher can end it by overflowing its buffer. It keeps sending commands,
/// so that the server's `timeout` does not end it.
fn is_ended(mut blocking: BlockingConnection, name: &str) -> Result<bool> {
    // Wait for one reply first. A server that is full or refuses the login closes the connection
    // too, and that is no eviction.
    let round_trip = blocking.round_trip()?;
    blocking.set_deadline(Instant::now() + OPERATOR_WAIT + round_trip * OPERATOR_ROUND_TRIPS);
    let mut commands = Commands::default();
    commands.set_name(name.into());
    blocking.send(commands);
    while !blocking.is_over() {
        match blocking.round_trip() {
            Ok(_) => sleep(OPERATOR_WAIT / 100),
            Err(error) if error.status() == Status::Disconnected => return Ok(true),
            Err(_) if blocking.is_over() => break,
            Err(error) => return Err(error),
        }
    }
    Ok(false)
}
