//! Each view of a lock names its period, and the end of that.

use serde_json::Value;

use crate::portalock;
use crate::process::{LONG, Running};
use crate::support::reconnect::settled;
use crate::support::{Server, wait_until};
use crate::terminal::on_terminal;

fn start(server: &Server, words: &str) -> Running {
    portalock(server).args(&Vec::from_iter(words.split(' '))).start()
}

fn leave_period(server: &Server, words: &str) {
    let words = format!("run -n --label cron --hold-at-least 20h --no-linger {words} true");
    assert_eq!(start(server, &words).wait().code(), 0);
}

fn json(server: &Server, words: &str) -> Value {
    serde_json::from_str(&start(server, &format!("{words} --json")).wait().out).unwrap()
}

/// The holder of `job` in the JSON of each view.
fn holder_in_all_views(server: &Server) -> [Value; 3] {
    let (holders, list) = (json(server, "holders job"), json(server, "list job"));
    let only =
        |all: &Value| <[Value; 1]>::try_from(all.as_array().unwrap().clone()).unwrap()[0].clone();
    [
        only(&holders[0]["members"]),
        only(&only(&list)["holders"]),
        json(server, "leader job")["leader"].take(),
    ]
}

#[test]
fn a_period_without_its_process_is_no_holder_that_is_away() {
    let server = Server::start();
    leave_period(&server, "job");
    let holders = start(&server, "holders job").wait();
    assert_eq!(holders.code(), 1);
    let row = holders.out.lines().last().unwrap();
    assert!(row.starts_with("  period  exclusive") && row.contains("Z (in 19h 5"), "{row}");
    let [headings, cells] = [1, 2]
        .map(|line| Vec::from_iter(holders.out.lines().nth(line).unwrap().split_whitespace()));
    assert_eq!((headings[7], cells[7], headings[8]), ("REAP-AFTER", "-", "PERIOD-ENDS"));
    for view in ["list", "leader job"] {
        let ended = start(&server, view).wait();
        assert_eq!(ended.code(), 0);
        assert!(
            ended.out.contains("the period of cron (") && ended.out.contains("(in 19h 5"),
            "{ended:?}"
        );
    }
    let entry: String = server.run(&["HGET", "job-lock-hold", "period"]);
    let end: u64 = entry.split(' ').nth(1).unwrap().parse().unwrap();
    let views = holder_in_all_views(&server);
    for holder in &views {
        assert!(holder["period_ends_ms"] == end && holder["period_only"] == true, "{holder}");
        assert!(holder["state"] == "held" && holder["reap_after_ms"].is_u64(), "{holder}");
    }
    assert_eq!(views[0]["away"], true);
}

#[test]
fn a_holder_that_is_alive_shows_the_end_of_its_period() {
    let server = Server::start();
    let _holder = start(&server, "run --label cron --hold-at-least 20h job true");
    assert!(wait_until(LONG, || server.run(&["EXISTS", "job-lock-hold"])));
    for holder in holder_in_all_views(&server) {
        assert!(holder["period_ends_ms"].is_u64() && holder["period_only"] == false, "{holder}");
    }
    for view in ["holders job", "list", "leader job"] {
        let out = start(&server, view).wait().out;
        assert!(out.contains("(in 19h 5") && !out.contains("the period of"), "{out}");
    }
    let refused = start(&server, "run -n -v job true").wait();
    assert!(refused.code() == 1 && refused.err.contains("(in 19h 5"), "{refused:?}");
}

#[test]
fn a_holder_with_a_period_is_away_only_until_its_reservation_ends() {
    let server = settled();
    let words = "run --reconnect --session-timeout 4 --grace 0.5 --hold-at-least 20h job true";
    let holder = start(&server, words);
    assert!(wait_until(LONG, || server.run(&["HEXISTS", "job-lock-hold", "period"])));
    crate::support::stop(holder.pid());
    assert!(server.kill_client(&server.member("job").unwrap()));
    let state = || start(&server, "holders job").wait().out.lines().last().unwrap().to_owned();
    assert!(state().starts_with("  away "));
    assert!(wait_until(LONG, || state().starts_with("  period ")));
}

#[test]
fn a_run_names_the_period_that_keeps_it_out() {
    let server = Server::start();
    leave_period(&server, "job");
    leave_period(&server, "--permits 1 gpu");
    for (words, name) in [("job", "job"), ("--permits 1 gpu", "gpu"), ("--with job free", "job")] {
        let said = format!("\"{name}\" is in the hold period of cron (");
        let refused = start(&server, &format!("run -n -v {words} true")).wait();
        assert_eq!((refused.code(), refused.err.matches(&said).count()), (1, 1), "{refused:?}");
        start(&server, &format!("run -v {words} true")).await_err(&said);
        let words = format!("run {words} true");
        let mut terminal = on_terminal(&server, 120, &Vec::from_iter(words.split(' ')));
        terminal.await_shown("a hold period ends in 19h 5");
        assert!(!terminal.shown.contains("held"), "{:?}", terminal.shown);
    }
}

#[test]
fn in_a_large_database_the_list_warns_and_an_exact_name_is_found() {
    let server = Server::with_debug();
    leave_period(&server, "job");
    leave_period(&server, "--permits 2 gpu");
    server.run::<()>(&["DEBUG", "POPULATE", "300000"]);
    let all = portalock(&server).arg("list").run();
    assert!(all.code() == 0 && all.err.contains("the list is incomplete"), "{all:?}");
    for name in ["job", "gpu"] {
        let one = portalock(&server).args(&["list", name]).run();
        assert_eq!((one.code(), &*one.err), (0, ""));
        assert!(one.out.contains(name) && one.out.contains("period"), "{one:?}");
    }
}
