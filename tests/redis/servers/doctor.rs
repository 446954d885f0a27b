//! Each test gives the server one problem. The doctor has to find it, and nothing else.

mod pause;
mod reconnect;

use std::collections::BTreeSet;
use std::sync::LazyLock;

use portalock::{Finding, Severity, Status, Wait};

use crate::support::Server;
use crate::support::features::{Feature, has, is_finding_of_version};
use crate::{LONG, client, lock, status};

fn examine(url: &str, name: Option<&str>) -> Vec<Finding> {
    client(url).examine(name, LONG).unwrap()
}

/// The findings that are not fine.
fn all_problems(url: &str, name: Option<&str>) -> Vec<(String, Severity)> {
    let found = crate::support::locks::problems(url, name).into_iter();
    found.map(|finding| (finding.subject, finding.severity)).collect()
}

/// The findings that every server of this version gets. Redis 7.0 gets none.
static OF_VERSION: LazyLock<Vec<(String, Severity)>> =
    LazyLock::new(|| all_problems(&Server::start().url(), None));

/// The findings that are not fine, without those of the version.
fn problems(url: &str, name: Option<&str>) -> Vec<(String, Severity)> {
    let mut found = all_problems(url, name);
    found.retain(|finding| !OF_VERSION.contains(finding));
    found
}

fn one_problem(subject: &str, severity: Severity) -> Vec<(String, Severity)> {
    vec![(subject.to_owned(), severity)]
}

#[test]
fn a_default_server_has_no_problems() {
    let server = Server::start();
    assert!(OF_VERSION.iter().all(|(subject, _)| is_finding_of_version(subject)), "{OF_VERSION:?}");
    assert_eq!(problems(&server.tcp_url(), Some("nightly report")), []);
    let subjects: BTreeSet<_> =
        examine(&server.url(), None).into_iter().map(|finding| finding.subject).collect();
    let wanted = [
        "client-output-buffer-limit",
        "maxclients",
        "mode",
        "protocol",
        if has(Feature::DryRun) || !has(Feature::Users) { "rights" } else { "+incr" },
        "role",
        "round trip",
        "server",
        "tcp-keepalive",
    ];
    assert!(wanted.iter().all(|subject| subjects.contains(*subject)), "{subjects:?}");
    assert!(subjects.contains("maxmemory-clients") || !has(Feature::ClientEviction));
}

#[test]
fn each_wrong_setting_is_found_alone() {
    use Severity::*;
    let cases = [
        ("client-output-buffer-limit", "pubsub 100kb 0 0", Danger),
        ("client-output-buffer-limit", "pubsub 8mb 2mb 60", Warning),
        ("maxmemory-clients", "10mb", Warning),
        ("tcp-keepalive", "0", Warning),
        ("busy-reply-threshold", "50", Warning),
    ];
    for (setting, value, severity) in cases {
        let server = Server::start();
        if !server.has_setting(setting) {
            crate::support::skip(&format!("this server lacks {setting}"));
            continue;
        }
        server.run::<()>(&["CONFIG", "SET", setting, value]);
        assert_eq!(
            problems(&server.url(), None),
            one_problem(setting, severity),
            "{setting} {value}"
        );
    }
    for policy in ["allkeys-lru", "volatile-lru"] {
        let server = Server::with(&[("maxmemory", "100mb"), ("maxmemory-policy", policy)]);
        assert_eq!(problems(&server.url(), None), one_problem("maxmemory-policy", Warning));
    }
}

#[test]
fn a_server_that_refuses_writes_is_found() {
    let server = Server::start();
    server.run::<()>(&["CONFIG", "SET", "maxmemory", "1"]);
    assert_eq!(problems(&server.url(), None), one_problem("writes", Severity::Warning));
}

#[test]
fn replicas_and_cluster_nodes_are_found() {
    let master = Server::start();
    let port = master.port().to_string();
    let replica = Server::with(&[("replicaof", &format!("127.0.0.1 {port}"))]);
    assert_eq!(problems(&replica.url(), None), one_problem("role", Severity::Danger));
    let cluster = Server::with(&[("cluster-enabled", "yes")]);
    assert_eq!(problems(&cluster.url(), None), one_problem("mode", Severity::Danger));
}

/// Old servers do not know `HELLO`, and a URL can ask for RESP2. The client uses two connections
/// then.
#[test]
fn resp2_gives_a_warning() {
    needs!(Resp3);
    use Severity::Warning;
    let old = Server::without_resp3(&[]);
    assert_eq!(problems(&old.url(), Some("jobs")), one_problem("protocol", Warning));
    let server = Server::start();
    let url = format!("{}?protocol=resp2", server.tcp_url());
    assert_eq!(problems(&url, Some("jobs")), one_problem("protocol", Warning));
    for server in [&old, &server] {
        server.run::<()>(&["CONFIG", "SET", "timeout", "5"]);
    }
    let both = [("protocol".to_owned(), Warning), ("timeout".to_owned(), Warning)];
    assert_eq!(problems(&old.url(), None), both);
    assert_eq!(problems(&url, None), both);
    assert_eq!(
        problems(&server.url(), None),
        [],
        "the server's timeout does not apply to subscribers"
    );
}

#[test]
fn a_server_near_its_client_limit_is_found() {
    let server = Server::with(&[("maxclients", "12")]);
    let mut crowd: Vec<_> = (0..9).map(|_| server.connection()).collect();
    // The server may take a moment to notice that the doctor has left.
    let mut await_clients = |count: usize| {
        let mut list = || redis::cmd("CLIENT").arg("LIST").query::<String>(&mut crowd[0]).unwrap();
        assert!(crate::support::wait_until(LONG, || list().lines().count() == count));
    };
    assert_eq!(problems(&server.url(), None), one_problem("maxclients", Severity::Warning));
    await_clients(9);
    let more: Vec<_> = (0..2).map(|_| server.connection()).collect();
    assert_eq!(problems(&server.url(), None), one_problem("maxclients", Severity::Danger));
    await_clients(11);
    let last = server.connection();
    // The doctor gets no connection either.
    assert_eq!(problems(&server.url(), None), one_problem("maxclients", Severity::Danger));
    drop((crowd, more, last));
}

const USER: [&str; 5] = ["ACL", "SETUSER", "portalock", "on", ">secret"];
const NAMES: [&str; 6] =
    ["resetkeys", "resetchannels", "-@all", "~jobs*-fence", "~jobs*-lock-line", "&jobs*"];
const COMMANDS: [&str; 13] = [
    "+subscribe",
    "+unsubscribe",
    "+publish",
    "+pubsub|numsub",
    "+client|setname",
    "+client|list",
    "+client|kill",
    "+eval",
    "+incr",
    "+time",
    "+get",
    "+set",
    "+expire",
];
/// Those of `COMMANDS` that every lock needs.
const ESSENTIAL: [&str; 4] = ["+subscribe", "+unsubscribe", "+publish", "+pubsub|numsub"];
/// The additional rights that the doctor uses.
const DOCTOR: [&str; 3] = ["+config|get", "+info", "+acl|dryrun"];

fn with_user(names: &[&str], commands: &[&str]) -> (Server, String) {
    let server = Server::start();
    server.run_acl(&[USER.as_slice(), names, commands].concat());
    let url = format!("redis://portalock:secret@127.0.0.1:{}", server.port());
    (server, url)
}

fn without(right: &str) -> Vec<&'static str> {
    COMMANDS.into_iter().filter(|each| *each != right).collect()
}

#[test]
fn each_missing_right_is_found_by_a_dry_run() {
    needs!(DryRun);
    let (_server, url) = with_user(&NAMES, &[COMMANDS.as_slice(), &DOCTOR].concat());
    assert_eq!(problems(&url, Some("jobs")), []);
    for right in COMMANDS {
        let (_server, url) = with_user(&NAMES, &[without(right).as_slice(), &DOCTOR].concat());
        let severity =
            if ESSENTIAL.contains(&right) { Severity::Danger } else { Severity::Warning };
        assert_eq!(problems(&url, Some("jobs")), one_problem(right, severity), "{right}");
    }
}

/// In a transaction that cannot be ended, the server would answer each dry run with `QUEUED`.
#[test]
fn a_missing_right_is_found_for_a_user_that_cannot_discard_a_transaction() {
    needs!(DryRun);
    let rights = [without("+eval").as_slice(), &DOCTOR, &["+multi"]].concat();
    let (_server, url) = with_user(&NAMES, &rights);
    assert_eq!(problems(&url, Some("jobs")), one_problem("+eval", Severity::Warning));
}

/// The user has only the rights that locks need. The doctor tries the commands that it can try.
#[test]
fn each_missing_right_is_found_without_a_dry_run() {
    needs!(ChannelRules);
    let unclear = |subject: &str| (subject.to_owned(), Severity::Unclear);
    let mut usual: BTreeSet<_> = ["CONFIG", "INFO", "+incr"].map(unclear).into();
    usual.retain(|finding| !OF_VERSION.contains(finding));
    let (_server, url) = with_user(&NAMES, &COMMANDS);
    assert_eq!(BTreeSet::from_iter(problems(&url, Some("jobs"))), usual);
    for right in COMMANDS {
        let (_server, url) = with_user(&NAMES, &without(right));
        let found = BTreeSet::from_iter(problems(&url, Some("jobs")));
        let mut more: Vec<_> = found.difference(&usual).cloned().collect();
        // Without the right to subscribe, the doctor cannot try to unsubscribe.
        more.retain(|(subject, severity)| {
            right != "+subscribe"
                || (subject.as_str(), *severity) != ("+unsubscribe", Severity::Unclear)
        });
        let wanted = match right {
            "+incr" => vec![],
            _ if ESSENTIAL.contains(&right) => one_problem(right, Severity::Danger),
            _ => one_problem(right, Severity::Warning),
        };
        assert_eq!(more, wanted, "{right}: {found:?}");
    }
}

#[test]
fn a_lock_name_that_the_user_may_not_use_is_found() {
    needs!(DryRun);
    use Severity::*;
    let (_server, url) = with_user(&NAMES, &[COMMANDS.as_slice(), &DOCTOR].concat());
    let named = problems(&url, Some("other"));
    for (subject, severity) in [("+subscribe", Danger), ("+publish", Danger), ("+incr", Warning)] {
        assert!(named.contains(&(subject.to_owned(), severity)), "{named:?}");
    }
    let unnamed = problems(&url, None);
    assert!(!unnamed.is_empty() && unnamed.iter().all(|(_, severity)| *severity == Unclear));
}

#[test]
fn renamed_commands_are_found() {
    let server = Server::with(&[("rename-command", "PUBSUB hidden")]);
    assert_eq!(problems(&server.url(), None), one_problem("+pubsub|numsub", Severity::Danger));
    let server = Server::with(&[("rename-command", "EVAL hidden")]);
    assert_eq!(problems(&server.url(), None), one_problem("+eval", Severity::Warning));
    let server = Server::with(&[("rename-command", "CONFIG hidden")]);
    let mut unclear = problems(&server.url(), None);
    unclear.retain(|(subject, _)| subject != "maxclients" || has(Feature::ClientLimitInInfo));
    assert_eq!(unclear, one_problem("CONFIG", Severity::Unclear));
    let found = examine(&server.url(), None);
    let finding = found.iter().find(|finding| finding.subject == "CONFIG").unwrap();
    assert!(!finding.fix.contains("allow"), "no rule can allow a renamed command: {finding:?}");
}

#[test]
fn a_server_that_cannot_be_examined_is_an_error() {
    let server = Server::with(&[("requirepass", "secret")]);
    assert_eq!(status(client(&server.url()).examine(None, LONG)), Status::Auth);
    assert_eq!(status(client("unix:///nowhere.sock").examine(None, LONG)), Status::Unreachable);
    assert_eq!(status(client(&server.url()).examine(Some(""), LONG)), Status::Invalid);
}

/// Keys, settings, users and members stay as they are, and a held lock is not disturbed.
#[test]
fn an_examination_changes_nothing() {
    needs!(Users);
    let server = Server::start();
    let held = lock(&client(&server.url()), "jobs");
    held.acquire(Wait::For(LONG)).unwrap();
    let state = || {
        let keys: u64 = server.run(&["DBSIZE"]);
        let config: std::collections::BTreeMap<String, String> =
            server.run(&["CONFIG", "GET", "*"]);
        let channels: Vec<String> = server.run(&["PUBSUB", "CHANNELS"]);
        let users: Vec<String> = server.run(&["ACL", "LIST"]);
        (keys, config, BTreeSet::from_iter(channels), users, server.members("jobs"))
    };
    let before = state();
    assert_eq!(problems(&server.url(), Some("jobs")), []);
    assert_eq!(state(), before);
    let (_server, url) = with_user(&NAMES, &COMMANDS);
    examine(&url, Some("jobs"));
    held.verify(LONG).unwrap();
}

#[test]
#[cfg(feature = "tls")]
fn a_certificate_that_expires_soon_is_found() {
    needs!(Tls, JointSettings);
    use std::time::Duration;

    use Severity::*;

    use crate::support::tls::{self, Authority, Secure};

    const DAY: Duration = Duration::from_secs(24 * 3600);
    let mut authority = Authority::new();
    let secure = Secure::start(&authority, "no");
    let url = format!("{}?tls_ca_file={}", secure.url(), authority.ca().display());
    assert_eq!(problems(&url, Some("job")), []);
    assert!(examine(&url, None).iter().any(|finding| finding.subject == "certificate"));
    for (days, severity) in [(31, Fine), (29, Warning), (4, Warning), (2, Danger)] {
        authority.lifetime = Some(DAY * days);
        tls::show(&secure.server, &authority.certify("127.0.0.1", |_| {}));
        let found = examine(&url, None);
        let finding = found.iter().find(|finding| finding.subject == "certificate").unwrap();
        assert_eq!(finding.severity, severity, "{finding:?}");
        let left = format!("expires in {} days", days - 1);
        assert_eq!(finding.found.contains(&left), severity > Fine && days > 2, "{finding:?}");
        assert!(finding.found.contains(&secure.port().to_string()), "{finding:?}");
    }
    authority.lifetime = None;
    tls::show(&secure.server, &authority.certify("127.0.0.1", |_| {}));
    for (days, severity) in [(31, Fine), (29, Warning), (2, Danger), (0, Danger)] {
        authority.lifetime = Some(DAY * days);
        let (certificate, key) = authority.certify("me", |_| {});
        let own = format!("tls_cert_file={}&tls_key_file={}", certificate.display(), key.display());
        let found = examine(&format!("{url}&{own}"), None);
        let finding = found.iter().find(|finding| finding.subject == "client certificate").unwrap();
        assert_eq!(finding.severity, severity, "{finding:?}");
        assert_eq!(finding.found.contains("expire"), severity > Fine, "{finding:?}");
    }
    let blind = format!("{}?skip_verify=true", secure.url());
    assert_eq!(problems(&blind, None), one_problem("certificate", Warning));
}
