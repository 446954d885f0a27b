//! The options, exit statuses and JSON fields of version 0.1.0. Scripts use them, so these lists
//! only grow.

use serde_json::Value;

use crate::portalock;
use crate::support::Server;

const SERVER_OPTIONS: &str = "--url=u --url-file=f --tls-ca=f --tls-cert=f --tls-key=f --tls-server-name=n \
    --tls-insecure -h --help";
const WAIT_OPTIONS: &str =
    "-n --nonblock --nb -w0 --wait=1.5 --timeout=1e1 -E0 --conflict-exit-code=255";
const RUN_OPTIONS: &str = "-x -e --exclusive -s --shared --label=l --fence-env -ctrue --command=true --on-lost=kill \
    --on-lost=term --on-lost=ignore --grace=0 --keep-url -o --close -v --verbose -u --unlock -F --no-fork";

#[test]
fn every_released_option_is_accepted() {
    let server = Server::start();
    // The parser refuses an unknown option before it comes to -h.
    let code = |name, option| portalock(&server).args(&[name, option, "-h"]).code();
    for (name, options) in [
        ("run", &[RUN_OPTIONS, WAIT_OPTIONS][..]),
        ("holders", &["--json --watch --timeout=0.001"]),
        ("wait", &[WAIT_OPTIONS]),
        ("reap", &["--timeout=0.001"]),
        ("doctor", &["-lx --lock=x --json --stats --timeout=0.001"]),
    ] {
        for option in options.iter().chain(&[SERVER_OPTIONS]).flat_map(|list| list.split(' ')) {
            assert_eq!(code(name, option), 0, "{name} {option}");
        }
        assert_eq!(code(name, "--unknown"), 64);
    }
    assert_eq!(code("run", "--on-lost=unknown"), 64);
    for option in ["-V", "--version"] {
        assert_eq!(portalock(&server).arg(option).code(), 0);
    }
}

/// The help is made from the constants that the command ends with. Other tests cause the statuses.
#[test]
fn every_released_exit_status_is_in_the_help() {
    let server = Server::start();
    for (name, codes) in [
        ("run", "0 1 65 75 126 127 128"),
        ("holders", "0 1 2"),
        ("wait", "0 1 2"),
        ("reap", "0 2"),
        ("doctor", "0 1 2 3"),
    ] {
        let help = portalock(&server).args(&[name, "--help"]).run().out;
        let listed = crate::pages::rows(&help, "Exit status");
        for code in codes.split(' ').chain("64 66 69 70 74 77".split(' ')) {
            assert!(listed.contains(code), "{name}: {code}");
        }
    }
}

fn json(server: &Server, words: &[&str]) -> Value {
    serde_json::from_str(&portalock(server).args(words).arg("--json").run().out).unwrap()
}

fn assert_fields(object: &Value, has_type: fn(&Value) -> bool, names: &str) {
    for name in names.split(' ') {
        assert!(object.get(name).is_some_and(has_type), "{name} in {object}");
    }
}

#[test]
fn holders_prints_every_released_field() {
    let server = Server::start();
    let holder =
        portalock(&server).args(&["run", "--label=l", "x", "-c", "echo in; sleep 60"]).start();
    holder.await_out("in");
    let mut plain = server.connection();
    redis::cmd("CLIENT").arg("SETNAME").arg("plain").exec(&mut plain).unwrap();
    let mut subscription = plain.as_pubsub();
    subscription.subscribe("y").unwrap();
    let locks = json(&server, &["holders", "x", "y"]);
    assert_fields(&locks[0], Value::is_null, "error unknown_subscribers");
    assert_fields(&locks[1], Value::is_string, "name state error");
    let member = &locks[0]["members"][0];
    assert_fields(member, Value::is_string, "id state mode wants host label");
    assert_fields(member, Value::is_u64, "pid since_ms");
    assert_fields(member, Value::is_boolean, "foreign legacy");
    assert_fields(member, |value| value.is_boolean() || value.is_null(), "elected");
    let unknown = &locks[1]["unknown_subscribers"];
    assert_fields(unknown, Value::is_u64, "count");
    assert_fields(&unknown["candidates"][0], Value::is_u64, "client");
    assert_fields(&unknown["candidates"][0], Value::is_string, "address name");
}

#[test]
fn the_doctor_prints_every_released_field() {
    let report = json(&Server::with(&[("tcp-keepalive", "0")]), &["doctor", "--stats"]);
    assert_fields(&report, Value::is_string, "severity");
    let finding = &report["findings"][0];
    assert_fields(finding, Value::is_string, "subject severity found why fix mend");
    assert!(finding["mend"] == finding["fix"] && finding["fix"] != "", "{finding}");
    let numbers = "acquires locked timeouts cancelled failed waits hand_overs losses reaps health_checks connections \
        held waiting wait_sum_us wait_max_us wait_p50_us wait_p90_us wait_p99_us";
    assert_fields(&report["stats"], Value::is_u64, numbers);
}
