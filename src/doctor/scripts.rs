//! Runs the scripts of `reconnect` and `fencing_clock`. Some services refuse in a script what they allow outside.

use super::ask::info_fields;
use super::finding::Finding;
use crate::base::error::Result;
use crate::base::random::unique_id;
use crate::protocol::Names;
use crate::redis::resp::{Commands, Said, refusal, rule};
use crate::redis::server::Dialogue;

const NAME: &str = "scripts";

/// Returns the name of a lock that nobody uses. The ACL pattern for the reservations of `name` covers all its keys.
pub(super) fn unused_name(name: &str) -> String {
    format!("{name}-lock-hold-doctor-{:032x}", unique_id())
}

/// Runs the scripts for a lock that nobody uses. They leave no key if the user has the rights that reservations need.
pub(super) fn examine(dialogue: &mut Dialogue, unused: &Names) -> Result<Finding> {
    let mut answers = run(dialogue, unused, true)?;
    // The library does the same at a node of a cluster behind a plain URL.
    if answers.iter().any(|said| matches!(said, Said::Refused { code, .. } if code == "CROSSSLOT"))
    {
        answers = run(dialogue, unused, false)?;
    }
    Ok(judge(&answers))
}

fn run(dialogue: &mut Dialogue, unused: &Names, declares_all: bool) -> Result<Vec<Said>> {
    let mut commands = Commands::default();
    let count = commands.try_scripts(unused, declares_all);
    dialogue.send(commands);
    (0..count).map(|_| dialogue.answer()).collect()
}

fn judge(answers: &[Said]) -> Finding {
    let why = "acquires with reconnect or fencing_clock fail, and holds with reconnect may end";
    for said in answers {
        let Said::Refused { code, words } = said else { continue };
        if code == "NOPERM" && rule::is_about_names(words) {
            let found = "this user may not use the keys that the doctor's test scripts need";
            let fix = "name a lock with --lock, or run the doctor as a user with wider patterns";
            return Finding::unclear(NAME, found, "the server may refuse the scripts", fix);
        }
        let said = refusal::join(code, words);
        let found = match said.rsplit_once(" @") {
            Some((said, command)) => {
                format!("the server refuses {} in a script: {said}", command.to_uppercase())
            }
            None => format!("the server refuses the scripts: {said}"),
        };
        let fix = "remove the cause that the server names, or use another server";
        return Finding::danger(NAME, found, why, fix);
    }
    let tells = |back: usize, name: &str| matches!(answers.iter().nth_back(back), Some(Said::Text(info)) if info_fields(info).contains_key(name));
    let runs = "the server runs the scripts for reconnect and fencing_clock";
    if tells(0, "master_replid") {
        Finding::fine(NAME, runs)
    } else if tells(1, "run_id") {
        let limit = "clients recognize a new master by its run_id, so they do not notice if the same process becomes a replica and then a master again";
        Finding::fine(NAME, format!("{runs}; {limit}"))
    } else {
        let found =
            "INFO has neither master_replid nor run_id, by which clients recognize a new master";
        Finding::danger(NAME, found, why, "use another server")
    }
}
