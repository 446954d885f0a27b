//! Tests the ACL rules for plain locks: they are enough, each has a known purpose,
//! and the error names a missing rule.

mod changes;
mod databases;
mod effects;
mod published;
mod rotation;

use std::collections::BTreeMap;

use portalock::{Client, Error, EventKind, Lock, Mode, Status, Wait};

use crate::support::timing::at_most;
use crate::support::worker::Worker;
use crate::support::{Server, wait_until};
use crate::{LONG, client, failure, fenced_lock, lock, lone_lock, ms, status, wait};

const RULES: &str = include_str!("../../rules/server.acl");
/// The steps that every lock needs. A rule that one of them needs is not optional.
const ESSENTIALS: [&str; 4] = ["exclusive", "shared", "hand-over", "late"];

/// The words of the `ACL SETUSER` command for this user.
fn documented_user(name: &str) -> Vec<&'static str> {
    user_in(RULES, name)
}

fn user_in(rules: &'static str, name: &str) -> Vec<&'static str> {
    let start = format!("ACL SETUSER {name} on >secret ");
    let line = rules.lines().find(|line| line.starts_with(&start)).expect("no such user");
    line.split(' ').collect()
}

fn is_grant(word: &str) -> bool {
    word.starts_with(['+', '~', '&'])
}

/// The cells of all rows of a table whose first cell passes `first`.
fn rows(table: &'static str, first: fn(&str) -> bool) -> impl Iterator<Item = Vec<String>> {
    table.lines().filter_map(move |line| {
        let line = line.strip_prefix("| ")?.strip_suffix(" |")?.replace("\\|", "¦");
        let cells = line.split(" | ").map(|cell| cell.replace('¦', "|").replace('`', ""));
        Some(cells.collect::<Vec<_>>()).filter(|cells| first(&cells[0]))
    })
}

/// The result of a step. A failure has the C name of its status, and the message if it is known.
type Outcome = Result<(), (String, Option<String>)>;

fn name_of(status: &str) -> String {
    let mut name = "PL".to_owned();
    for letter in status.chars() {
        let word = if letter.is_uppercase() { "_" } else { "" };
        name.extend(word.chars().chain(letter.to_uppercase()));
    }
    name
}

fn outcome<T>(result: portalock::Result<T>) -> Outcome {
    let told = |error: Error| (name_of(&format!("{:?}", error.status())), Some(error.to_string()));
    result.map(drop).map_err(told)
}

/// A server with a restricted user, and a client that logs in as this user.
struct Setup {
    server: Server,
    client: Client,
    rules: Vec<String>,
}

impl Setup {
    fn new(words: &[&str]) -> Self {
        let server = Server::start();
        server.run_acl(words);
        let client = client(&Self::url(&server, words[2]));
        Self { server, client, rules: words.iter().map(ToString::to_string).collect() }
    }

    fn url(server: &Server, user: &str) -> String {
        format!("redis://{user}:secret@127.0.0.1:{}", server.port())
    }

    /// The timeout of a step that runs into it if the user lacks one of these rules, and has to
    /// succeed otherwise.
    fn timeout(&self, time: u64, needed: &[&str]) -> Wait {
        let has_all = needed.iter().all(|rule| self.rules.iter().any(|own| own == rule));
        Wait::For(if has_all { at_most(ms(time)) } else { ms(time) })
    }

    /// Acquires the lock as the default user, who has all rights.
    fn held_by_another(&self, name: &str, mode: Mode) -> Lock {
        let other = lone_lock(&self.server.url(), name);
        other.acquire_mode(mode, Wait::For(LONG)).unwrap();
        other
    }

    fn alone(&self, mode: Mode) -> portalock::Result<()> {
        let lock = lock(&self.client, "jobs-alone");
        lock.acquire_mode(mode, Wait::For(LONG))?;
        lock.release_wait(LONG)
    }

    fn hand_over(&self, name: &str) -> portalock::Result<()> {
        // A health check would find a missing rule first.
        let [first, second] =
            [(); 2].map(|()| crate::support::locks::seldom_checked_lock(&self.client, name));
        first.acquire(Wait::For(LONG))?;
        std::thread::scope(|scope| {
            let waiting = scope.spawn(|| second.acquire(Wait::For(LONG)));
            wait_until(LONG, || waiting.is_finished() || self.server.members(name) == 2);
            first.release()?;
            waiting.join().unwrap()
        })
    }

    /// A waiter stops, and gets the lock while it is stopped. Later it asks the server before it
    /// relies on the grant.
    fn stopped_waiter(&self) -> Outcome {
        let holders_client = client(&self.server.url());
        let holder = lock(&holders_client, "jobs-late");
        holder.acquire(Wait::For(LONG)).unwrap();
        let mut waiter = Worker::spawn(&Self::url(&self.server, "portalock"), "jobs-late");
        waiter.tell("x 20000");
        let mut early = None;
        assert!(wait_until(LONG, || {
            early = waiter.line(ms(0));
            early.is_some() || self.server.members("jobs-late") == 2
        }));
        if early.is_none() {
            self.server.await_answers("jobs-late");
            waiter.stop();
            std::thread::sleep(ms(1_200));
            holder.release_wait(LONG).unwrap();
            // Then the news of the release is in the socket of the waiter.
            holders_client.flush(LONG).unwrap();
            waiter.cont();
        }
        match early.or_else(|| waiter.line(LONG)).expect("the worker printed nothing").as_str() {
            "got x" => Ok(()),
            other => Err((name_of(other), None)),
        }
    }

    fn verify(&self) -> portalock::Result<()> {
        let lock = lock(&self.client, "jobs-verified");
        lock.acquire(Wait::For(LONG))?;
        lock.verify(at_most(ms(2_000)))
    }

    fn token(&self) -> portalock::Result<()> {
        let lock = fenced_lock(&self.client, "jobs-fenced");
        lock.acquire(Wait::For(LONG))?;
        assert!(lock.fencing_token().is_some());
        Ok(())
    }

    fn probe(&self) -> portalock::Result<()> {
        let _holder = self.held_by_another("jobs-probed", Mode::Exclusive);
        let holders = self.client.holders("jobs-probed", at_most(ms(2_000)))?;
        assert_eq!(holders.len(), 1);
        Ok(())
    }

    /// The holder stops. The client reaps it, gets an event about that, and gets the lock.
    fn reap(&self) -> portalock::Result<()> {
        let mut holder = Worker::spawn(&self.server.url(), "jobs-stopped");
        holder.expect("x", "got x");
        let client = client(&Self::url(&self.server, "portalock"));
        client.event_descriptor()?;
        holder.stop();
        let lock = lock(&client, "jobs-stopped");
        lock.acquire(self.timeout(6_000, &["+client|list", "+client|kill"]))?;
        let event = client.next_event(Some(LONG))?.expect("no event");
        assert!(matches!(event.kind, EventKind::Reaped(Some(_))), "{event:?}");
        Ok(())
    }

    /// Another client subscribes by pattern, so that a ping has more receivers than members.
    fn beside_pattern_subscriber(&self) -> portalock::Result<()> {
        let mut connection = self.server.connection();
        let mut subscriber = connection.as_pubsub();
        subscriber.psubscribe("jobs-seen*").unwrap();
        let reader = self.held_by_another("jobs-seen", Mode::Shared);
        let writer = lock(&self.client, "jobs-seen");
        std::thread::scope(|scope| {
            let waiting = scope.spawn(|| writer.acquire(self.timeout(3_000, &["+eval"])));
            wait_until(LONG, || waiting.is_finished() || self.server.members("jobs-seen") == 2);
            self.server.await_answers("jobs-seen");
            reader.release_wait(LONG).unwrap();
            waiting.join().unwrap()
        })
    }

    /// Starts an acquire, and then kills the lock's connection. The client gets an event for each.
    fn events(&self) -> portalock::Result<()> {
        let client = client(&Self::url(&self.server, "portalock"));
        client.event_descriptor()?;
        let lock = lock(&client, "jobs-told");
        lock.start_acquire(None, Wait::For(LONG), None)?;
        let next = || client.next_event(Some(LONG)).map(|event| event.expect("no event").kind);
        match next()? {
            EventKind::Acquired(end) => end?,
            other => panic!("{other:?}"),
        }
        self.server.run::<()>(&["CLIENT", "KILL", "USER", "portalock", "TYPE", "pubsub"]);
        assert!(matches!(next()?, EventKind::Lost(_)));
        Ok(())
    }

    fn try_everything(&self) -> [(&'static str, Outcome); 12] {
        [
            ("exclusive", outcome(self.alone(Mode::Exclusive))),
            ("shared", outcome(self.alone(Mode::Shared))),
            ("hand-over", outcome(self.hand_over("jobs-next"))),
            ("late", self.stopped_waiter()),
            ("events", outcome(self.events())),
            ("verify", outcome(self.verify())),
            ("token", outcome(self.token())),
            ("probe", outcome(self.probe())),
            ("ping", outcome(self.client.ping(at_most(ms(2_000))))),
            ("reap", outcome(self.reap())),
            ("reap_silent", outcome(self.client.reap_silent("jobs-free", at_most(ms(2_000))))),
            ("pattern", outcome(self.beside_pattern_subscriber())),
        ]
    }
}

/// Whether an error names this rule as missing, with the lock's name in place of `jobs`.
fn names_rule(said: &str, rule: &str) -> bool {
    let (start, end) = rule.split_at(rule.find('*').unwrap_or(0));
    let named = said.split_once(&format!("(missing rule: {start}"));
    named.is_some_and(|(_, rest)| rest.ends_with(&format!("{end})")))
}

/// The steps that fail for a user with these rules, by status, as in the table of effects. Also
/// checks that the table knows each message, and that the message names the lacking rule.
fn failed_steps(words: &[&str], lacking: Option<&str>) -> Vec<(String, Vec<&'static str>)> {
    let mut found: Vec<(String, Vec<_>)> = Vec::new();
    for (step, outcome) in Setup::new(words).try_everything() {
        let Err((status, said)) = outcome else {
            continue;
        };
        println!("{step}: {status}, {said:?}");
        if let Some(said) = said {
            let known = rows(effects::MESSAGES, |cell| cell.starts_with("PL_"))
                .any(|cells| cells[0] == status && said.contains(&cells[1]));
            assert!(known, "the table does not say that {step} ends with {status}: {said}");
            let told = lacking.is_some_and(|rule| match status.as_str() {
                "PL_TIMEOUT" => said
                    .contains(&format!("refuses a command that needs the ACL rule {rule}: NOPERM")),
                _ => names_rule(&said, rule),
            });
            assert!(told, "the error of {step} does not name {lacking:?}: {said}");
        }
        match found.iter_mut().find(|(known, _)| *known == status) {
            Some((_, steps)) => steps.push(step),
            None => found.push((status, vec![step])),
        }
    }
    found
}

fn cell(found: &[(String, Vec<&str>)]) -> String {
    if found.is_empty() {
        return "nothing".to_owned();
    }
    let parts = found.iter().map(|(status, steps)| format!("{status}: {}", steps.join(", ")));
    parts.collect::<Vec<_>>().join("; ")
}

#[test]
fn the_documented_rules_allow_every_step() {
    needs!(Users);
    assert_eq!(failed_steps(&documented_user("portalock"), None), []);
}

#[test]
fn each_missing_rule_has_the_documented_effect() {
    needs!(ChannelRules);
    let all = documented_user("portalock");
    let found: BTreeMap<_, _> = std::thread::scope(|scope| {
        let tries = all.iter().filter(|word| is_grant(word)).map(|&without| {
            let rest: Vec<_> = all.iter().copied().filter(|word| *word != without).collect();
            scope.spawn(move || (without.to_owned(), failed_steps(&rest, Some(without))))
        });
        let tries: Vec<_> = tries.collect();
        tries.into_iter().map(|each| each.join().unwrap()).collect()
    });
    for (rule, found) in &found {
        println!("| `{}` | {} | |", rule.replace('|', "\\|"), cell(found));
    }
    let documented: BTreeMap<_, _> = rows(effects::WITHOUT_A_RULE, is_grant)
        .map(|cells| (cells[0].clone(), (cells[1].clone(), cells[2].clone())))
        .collect();
    assert!(found.keys().eq(documented.keys()), "a rule without a row, or a row without a rule");
    for (rule, found) in found {
        let (failures, optional) = &documented[&rule];
        // Members leave at different moments, so the refused step differs from run to run.
        if failures == "anything" {
            assert!(!found.is_empty() && optional == "no", "without {rule}");
            continue;
        }
        assert_eq!(&cell(&found), failures, "without {rule}");
        let essential =
            found.iter().flat_map(|(_, steps)| steps).any(|step| ESSENTIALS.contains(step));
        assert_eq!(essential, optional == "no", "without {rule}");
    }
}

#[test]
fn a_user_of_one_lock_needs_only_its_channels_and_keys() {
    needs!(KeyPermissions);
    let mut words = documented_user("portalock");
    words.retain(|word| !word.starts_with(['~', '&']));
    words.extend([
        "%RW~jobs-fence",
        "%RW~jobs-lock-line",
        "%RW~jobs-lock-turn",
        "&jobs",
        "&jobs-*",
    ]);
    let page = include_str!("../../../docs/internals/servers.md");
    assert!(page.contains("`%RW~jobs-fence %RW~jobs-lock-line %RW~jobs-lock-turn &jobs &jobs-*`"));
    let setup = Setup::new(&words);
    setup.hand_over("jobs").unwrap();
    let fenced = fenced_lock(&setup.client, "jobs");
    fenced.acquire(Wait::For(LONG)).unwrap();
    assert_eq!(status(lock(&setup.client, "jobs2").acquire(Wait::Forever)), Status::Denied);
}

/// Without tickets all writers wait on the lock channel.
#[test]
fn writers_without_tickets_all_get_the_lock() {
    needs!(Users);
    for lacking in ["+incr", "+expire", "~jobs*-lock-line"] {
        let mut words = documented_user("portalock");
        words.retain(|word| *word != lacking);
        let setup = Setup::new(&words);
        let locks: Vec<_> = (0..8).map(|_| lock(&setup.client, "jobs")).collect();
        let holder = setup.held_by_another("jobs", Mode::Exclusive);
        std::thread::scope(|scope| {
            for lock in &locks {
                scope.spawn(|| {
                    lock.acquire(wait(10_000)).unwrap();
                    lock.release().unwrap();
                });
            }
            // Only a writer that meets a crowd asks for a ticket.
            assert!(wait_until(LONG, || setup.server.members("jobs") == 9));
            holder.release().unwrap();
        });
        let tickets: Option<u64> = setup.server.run(&["GET", "jobs-lock-line"]);
        assert_eq!(tickets.is_some(), lacking == "+expire", "without {lacking}");
        let expires: i64 = setup.server.run(&["TTL", "jobs-lock-line"]);
        assert!(expires < 0, "without {lacking} it expires in {expires} s");
    }
}

#[test]
fn a_user_that_may_only_observe_cannot_lock() {
    needs!(Users);
    let setup = Setup::new(&documented_user("watcher"));
    setup.probe().unwrap();
    let error = failure(lock(&setup.client, "jobs").acquire(Wait::Forever));
    assert_eq!(error.status(), Status::Denied, "{error}");
}

/// Any client that may publish can ask for an answer on any channel. If the holder may not publish
/// there, it must not lose its lock.
#[test]
fn a_ping_with_a_forbidden_response_channel_costs_no_lock() {
    needs!(ChannelRules);
    let setup = Setup::new(&documented_user("portalock"));
    let (holder, waiter) = (lock(&setup.client, "jobs"), lock(&setup.client, "jobs"));
    holder.acquire(Wait::For(LONG)).unwrap();
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| waiter.acquire(Wait::For(LONG)));
        assert!(wait_until(LONG, || setup.server.members("jobs") == 2));
        let ping = "{\"message\":\"ping\",\"response_channel\":\"somewhere else\"}";
        assert_eq!(setup.server.run::<u64>(&["PUBLISH", "jobs", ping]), 2);
        holder.verify(LONG).unwrap();
        holder.release().unwrap();
        waiting.join().unwrap().unwrap();
    });
}

#[test]
fn another_database_needs_the_select_rule() {
    needs!(Users);
    let mut words = documented_user("portalock");
    for expected in [Some(Status::Denied), None] {
        let setup = Setup::new(&words);
        let url = format!("{}/1", Setup::url(&setup.server, "portalock"));
        let elsewhere = client(&url);
        let outcome = lock(&elsewhere, "jobs").acquire(Wait::For(LONG));
        let named = |error: &Error| names_rule(error.message(), "+select");
        assert!(outcome.as_ref().err().is_none_or(named), "{outcome:?}");
        assert_eq!(outcome.err().map(|error| error.status()), expected);
        words.push("+select");
    }
}

#[test]
fn an_acl_change_costs_locks_only_if_it_removes_channels() {
    needs!(ChannelRules);
    let setup = Setup::new(&documented_user("portalock"));
    let holder = lock(&setup.client, "jobs");
    holder.acquire(Wait::For(LONG)).unwrap();
    setup.server.run_acl(&["ACL", "SETUSER", "portalock", "+select", ">other", "&more*"]);
    holder.verify(LONG).unwrap();
    setup.server.run_acl(&["ACL", "SETUSER", "portalock", "resetchannels", "&more*"]);
    assert!(wait_until(LONG, || !holder.is_held()));
    assert_eq!(status(lock(&setup.client, "jobs").acquire(Wait::Forever)), Status::Denied);
}

/// Without the name, the client would log in as the default user, who may have all rights.
#[test]
fn a_user_name_without_a_password_is_used_for_the_login() {
    needs!(Users);
    let server = Server::start();
    server.run_acl(&["ACL", "SETUSER", "open", "on", "nopass", "~*", "&*", "+@all"]);
    server.run_acl(&["ACL", "SETUSER", "shut", "on", ">secret", "~*", "&*", "+@all"]);
    let url = |user: &str| format!("redis://{user}@127.0.0.1:{}", server.port());
    let held = lone_lock(&url("open"), "jobs");
    held.acquire(Wait::For(LONG)).unwrap();
    let holder = server.clients().into_iter().find(|line| line.contains("name=jobs-lock-"));
    assert!(holder.unwrap().contains("user=open"));
    let refused = lone_lock(&url("shut"), "jobs").acquire(Wait::For(LONG));
    assert_eq!(refused.unwrap_err().status(), Status::Auth);
}
