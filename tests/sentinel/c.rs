//! A program in C that finds its master through sentinels.

use crate::support::program::Program;
use crate::support::sentinel::{Estate, MASTER};

#[test]
fn a_c_program_follows_a_failover() {
    let estate = Estate::start();
    let program = Program::compile("tests/c/sentinel.c", &["-lportalock"]);
    let mut talk = program.talk(&[&estate.url()]);
    talk.expect("hand over");
    assert_eq!(estate.servers[0].members("jobs"), 1);
    estate.hand_over();
    talk.done();
    talk.expect("look");
    assert_eq!(estate.servers[1].members("jobs"), 1);
    talk.done();
    talk.ends();
}

#[test]
fn a_dns_outage_ends_no_hold_that_the_sentinels_confirm() {
    needs!(ChannelRules);
    let estate =
        Estate::with_host_names(&format!("sentinel down-after-milliseconds {MASTER} 4000"));
    let program = Program::compile("tests/c/lookups.c", &["-lportalock", "-ldl"]);
    program.talk(&["outage", &estate.url(), "0"]).ends();
}
