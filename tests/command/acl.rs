//! The commands on the pages for users work under the ACL rules of docs/operations.md.

use portalock::{Lock, LockOptions, Wait};

use crate::process::{Ended, LONG, Program};
use crate::support::Server;
use crate::support::cluster::Cluster;
use crate::support::locks::client;
use crate::support::program::root;
use crate::support::reconnect::{settle_cluster, settled};

const OPERATIONS: &str = include_str!("../../docs/operations.md");
const LABEL: &str = "the-holder";

/// The arguments of a command on a page, without its server, and with `echo ran` as its job.
fn arguments(line: &str) -> Option<Vec<String>> {
    let (before, command) = line.split_once("portalock ")?;
    let is_command = ["    ", "$ "].contains(&before)
        || before.ends_with("* *  ")
        || line.starts_with("portalock run ");
    let is_usage = command.contains('[') || command.contains("--help");
    if !is_command || is_usage {
        return None;
    }
    let command = command.replace(r#""report-$(date -I)""#, "report-2027-01-01");
    let mut words: Vec<String> = (command.split_whitespace())
        .take_while(|word| !["--", "-c", "#"].contains(word))
        .filter(|word| !word.starts_with("--url") && !word.contains('/'))
        // With `--watch`, the query would repeat forever.
        .filter(|word| *word != "--watch")
        .map(|word| word.replace('\'', ""))
        .collect();
    if words[0] == "run" {
        words.extend(["--", "echo", "ran"].map(String::from));
    }
    Some(words)
}

fn examples(subcommand: &str) -> Vec<Vec<String>> {
    let docs = std::fs::read_dir(root().join("docs")).unwrap().map(|entry| entry.unwrap().path());
    let pages = docs.filter(|path| path.is_file()).chain([root().join("README.md")]);
    let text: String = pages.map(|path| std::fs::read_to_string(path).unwrap()).collect();
    let found: Vec<_> =
        text.lines().filter_map(arguments).filter(|words| words[0] == subcommand).collect();
    assert!(!found.is_empty(), "no page shows {subcommand}");
    found
}

/// Runs the page's `ACL SETUSER` command that contains this text.
pub fn apply_rule(servers: &[Server], text: &str) {
    let mut rules = OPERATIONS.lines().filter_map(|line| Some(&line[line.find("ACL SETUSER")?..]));
    let rule = rules.find(|rule| rule.contains(text)).expect(text).replace('\'', "");
    for server in servers {
        server.run_acl(&Vec::from_iter(rule.split(' ')));
    }
}

pub fn login(url: &str, user: &str) -> String {
    url.replace("://", &format!("://{user}:secret@"))
}

fn run(url: &str, prefix: &str, words: &[impl AsRef<str>]) -> Ended {
    let words: Vec<_> = words.iter().map(AsRef::as_ref).collect();
    let program = Program::new(env!("CARGO_BIN_EXE_portalock"));
    program.args(&["--url", url, "--prefix", prefix]).args(&words).run()
}

fn hold(url: &str, name: &str) -> Lock {
    let mut options = LockOptions::new();
    options.label(LABEL).unwrap().session_timeout(LONG).unwrap();
    let lock = client(url).lock(name, options).unwrap();
    lock.acquire(Wait::For(LONG)).unwrap();
    lock
}

/// Each example has to name the holder of the lock that it asks about.
fn check_beside_a_holder(url: &str, user: &str, subcommand: &str, status: i32) {
    for (number, words) in examples(subcommand).iter().enumerate() {
        let prefix = format!("jobs-{subcommand}{number}-");
        let _holder = hold(url, &format!("{prefix}{}", words.last().unwrap().trim_matches('*')));
        let ended = run(&login(url, user), &prefix, words);
        assert_eq!((ended.code(), ended.err.as_str()), (status, ""), "{words:?}");
        assert!(ended.out.contains(LABEL), "{words:?}: {ended:?}");
    }
}

fn check_views(url: &str, user: &str) {
    for (subcommand, status) in [("holders", 1), ("list", 0), ("leader", 0)] {
        check_beside_a_holder(url, user, subcommand, status);
    }
    let nightly = ["run", "--hold-at-least=1h", "--no-linger", "nightly", "true"];
    assert_eq!(run(url, "jobs-", &nightly).code(), 0);
    let listed = run(&login(url, user), "jobs-", &["list"]);
    assert!(listed.out.contains("the period of"), "{listed:?}");
}

fn check_all_commands(url: &str, servers: &[Server]) {
    let restricted = login(url, "portalock");
    for (number, words) in examples("run").iter().enumerate() {
        // With one prefix, the period of one example would keep out the next.
        let ended = run(&restricted, &format!("jobs{number}-"), words);
        let outcome = (ended.code(), ended.out.as_str(), ended.err.as_str());
        assert_eq!(outcome, (0, "ran\n", ""), "{words:?}");
    }
    check_views(url, "portalock");
    check_beside_a_holder(url, "portalock", "evict", 0);
    for server in servers {
        server.assert_refused_only(&["cluster|nodes"]);
    }

    apply_rule(servers, "+acl|dryrun");
    for mut words in examples("doctor") {
        words.push(format!("--timeout={}", LONG.as_secs()));
        let ended = run(&restricted, "jobs-", &words);
        // Some servers deserve a warning whoever asks, such as Valkey 9.
        assert_eq!(ended.code(), run(url, "jobs-", &words).code(), "{words:?}: {ended:?}");
        assert!(ended.code() <= 1 && ended.out.contains("handed over"), "{words:?}: {ended:?}");
    }
}

#[test]
fn the_rule_for_a_server_allows_the_commands_of_the_pages() {
    needs!(DryRun, Resp3);
    // Only a database other than 0 needs `+select`.
    let servers = [settled()];
    servers[0].run::<()>(&["MOVE", "portalock-master", "1"]);
    apply_rule(&servers, "+role");
    check_all_commands(&format!("{}/1", servers[0].tcp_url()), &servers);
}

#[test]
fn the_rule_for_a_cluster_allows_the_commands_of_the_pages() {
    needs!(ShardedPubsub, Resp3);
    let cluster = Cluster::with(&[("cluster-node-timeout", "15000")]);
    settle_cluster(&cluster);
    apply_rule(&cluster.nodes, "+ssubscribe");
    check_all_commands(&cluster.url(), &cluster.nodes);
}

#[test]
fn the_watcher_sees_locks_and_cannot_take_them() {
    needs!(ChannelRules, Resp3);
    let servers = [settled()];
    apply_rule(&servers, "watcher");
    let url = format!("{}/1", servers[0].tcp_url());
    check_views(&url, "watcher");
    servers[0].assert_refused_only(&["client|list", "exists", "get", "time"]);
    assert_eq!(run(&login(&url, "watcher"), "jobs-", &["run", "free", "true"]).code(), 77);
}

/// From Redis 7.2 on, a refusal names the user.
#[test]
fn the_name_of_a_user_does_not_change_what_a_refusal_means() {
    needs!(ChannelRules);
    let server = Server::start();
    let _held = hold(&server.tcp_url(), "jobs-one");
    let [plain, odd] = ["billing", "data-access"].map(|user| {
        server.run_acl(&["ACL", "SETUSER", user, "on", ">secret", "~*", "&*", "+@all", "-publish"]);
        run(&login(&server.tcp_url(), user), "jobs-", &["list"]).code()
    });
    assert!(plain != 0 && odd == plain, "{plain}, {odd}");
}
