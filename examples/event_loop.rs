//! A daemon with one thread. It works on many shards, and each shard has a lock. If two of these
//! daemons run, the second takes over when the first ends or dies.
//!
//!     event_loop URL PREFIX COUNT
//!
//! The locks are PREFIX-0, PREFIX-1 and so on. A loop that also waits for other things can poll
//! `Client::event_descriptor`.

use std::error::Error;
use std::process::id;

use portalock::{Client, ClientOptions, Event, EventKind, Lock, LockOptions, Mode, Wait};

struct Shard {
    lock: Lock,
    owned: bool,
}

impl Shard {
    fn new(client: &Client, name: &str, tag: usize) -> portalock::Result<Self> {
        let lock = client.lock(name, LockOptions::new())?;
        lock.set_tag(tag);
        let mut shard = Self { lock, owned: false };
        shard.want()?;
        Ok(shard)
    }

    /// Starts to wait for the lock, without a limit. An event reports the grant.
    fn want(&mut self) -> portalock::Result<()> {
        self.owned = false;
        self.lock.start_acquire(Some(Mode::Exclusive), Wait::Forever, None)
    }
}

fn handle(event: &Event, shards: &mut [Shard]) -> portalock::Result<()> {
    match &event.kind {
        EventKind::Acquired(Ok(())) => shards[event.tag].owned = true,
        EventKind::Acquired(Err(error)) if error.is_retryable() => shards[event.tag].want()?,
        EventKind::Acquired(Err(error)) => return Err(error.clone()),
        EventKind::Lost(loss) => {
            shards[event.tag].want()?;
            println!("{} is lost: {}", event.name, loss.message);
        }
        EventKind::Trouble(error) => println!("{}: {error}; still trying", event.name),
        _ => {}
    }
    Ok(())
}

fn main() -> Result<(), Box<dyn Error>> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [url, prefix, count] = args.as_slice() else {
        return Err("usage: event_loop URL PREFIX COUNT".into());
    };
    let count: usize = count.parse()?;
    let client = Client::new(url, ClientOptions::new())?;
    client.event_descriptor()?;
    let shard = |tag| Shard::new(&client, &format!("{prefix}-{tag}"), tag);
    let mut shards = (0..count).map(shard).collect::<Result<Vec<_>, _>>()?;
    let mut said = 0;
    loop {
        if let Some(event) = client.next_event(None)? {
            handle(&event, &mut shards)?;
        }
        let owned = shards.iter().filter(|shard| shard.owned).count();
        if owned != said {
            println!("{} owns {owned} of {count} shards", id());
        }
        said = owned;
    }
}
