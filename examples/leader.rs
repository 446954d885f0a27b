//! One of many processes leads. When it steps down or dies, the next one takes over.
//!
//!     leader URL NAME ROUNDS MILLISECONDS
//!
//! Campaigns, leads for MILLISECONDS, and steps down. Does this ROUNDS times. After a lost term the
//! campaign goes on.
//!
//! A leader that is cut off from the server learns of it after the session timeout. The next one
//! starts no sooner than the grace after that, so the work has to stop within the grace (500 ms by
//! default).

use std::process::{ExitCode, id};
use std::sync::mpsc::channel;
use std::time::Duration;

use portalock::{Client, ClientOptions, LockOptions, Result, Term, Wait};

/// Runs on a thread of the election. Start and stop the work of the leader here.
/// Do not print during a term: a blocked print would hold back the loss.
fn on_term(term: &Term) {
    if let Term::Resigned = term {
        println!("leader {} steps down", id());
    }
}

/// Campaigns until a term has lasted for this time.
fn campaign(client: &Client, name: &str, span: Duration) -> Result<()> {
    let (tell, terms) = channel();
    let election = client.campaign(name, LockOptions::new(), Wait::Forever, move |term| {
        on_term(term);
        let _ = tell.send(term.clone());
    })?;
    let mut limit = Duration::MAX;
    while let Ok(term) = terms.recv_timeout(limit) {
        limit = match term {
            Term::Began { .. } => {
                println!("leader {} leads", id());
                span
            }
            Term::Lost(loss) => {
                println!("leader {} lost it: {}", id(), loss.message);
                Duration::MAX
            }
            Term::Failed(error) => return Err(error),
            _ => Duration::MAX,
        };
    }
    election.resign();
    Ok(())
}

fn run(url: &str, name: &str, rounds: u32, span: Duration) -> Result<()> {
    let client = Client::new(url, ClientOptions::new())?;
    // A campaign outlasts an outage of the server, so a wrong URL would otherwise go unnoticed.
    if let Err(error) = client.ping(Duration::from_secs(5)) {
        eprintln!("leader {}: {error}", id());
    }
    for _ in 0..rounds {
        campaign(&client, name, span)?;
    }
    Ok(())
}

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let number = |at: usize| args.get(at).and_then(|word| word.parse::<u32>().ok());
    let (Some(rounds), Some(ms), 4) = (number(2), number(3), args.len()) else {
        eprintln!("usage: leader URL NAME ROUNDS MILLISECONDS");
        return ExitCode::from(2);
    };
    match run(&args[0], &args[1], rounds, Duration::from_millis(ms.into())) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("leader {}: {error}", id());
            ExitCode::FAILURE
        }
    }
}
