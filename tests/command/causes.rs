//! The errors of an ordinary set-up name their causes.

use std::os::unix::fs::PermissionsExt;

use crate::portalock;
use crate::support::Server;
use crate::support::sentinel::Estate;

#[test]
fn an_inner_run_says_why_it_has_no_password() {
    let server = Server::with(&[("requirepass", "hunter2")]);
    let url = format!("redis://:hunter2@127.0.0.1:{}", server.port());
    let inner = [env!("CARGO_BIN_EXE_portalock"), "run", "inner", "true"];
    let ended = portalock(&server).args(&["--url", &url, "run", "outer"]).args(&inner).run();
    assert_eq!(ended.code(), 77);
    assert_eq!(ended.err.matches("--keep-url").count(), 1, "{ended:?}");
    assert!(!ended.err.contains("hunter2"), "{ended:?}");
}

#[test]
fn a_plain_url_of_a_sentinel_is_named_as_such() {
    needs!(Resp3);
    let estate = Estate::start();
    for rest in ["", "/1", "?protocol=resp2"] {
        let url = format!("redis://127.0.0.1:{}{rest}", estate.sentinels[0].port());
        for words in [&["run", "-n", "x", "true"][..], &["holders", "x"], &["list"]] {
            let ended = portalock(&estate.servers[0]).args(&["--url", &url]).args(words).run();
            assert!(ended.err.contains("is a sentinel"), "{url} {words:?}: {ended:?}");
            assert_eq!(ended.err.lines().count(), 1, "{ended:?}");
        }
    }
}

#[test]
fn the_missing_channel_rule_can_be_copied_from_the_error() {
    needs!(ChannelRules);
    let server = Server::start();
    let url = crate::acl::login(&server.tcp_url(), "ann");
    let run = |words: &[&str]| {
        portalock(&server).args(&["--url", &url, "--prefix", "p:"]).args(words).run()
    };
    for (words, rule) in [
        (&["run", "NAME [1]", "true"][..], r"&p:NAME?\[1\]*"),
        (&["run", "--permits", "2", "gpu", "true"], "&p:gpu*"),
        (&["doctor", "--lock", "report"], "&p:report*"),
    ] {
        let user = "ACL SETUSER ann on >secret ~* resetchannels &portalock-* +@all";
        server.run_acl(&Vec::from_iter(user.split(' ')));
        let refused = run(words);
        assert!(refused.err.contains(rule) || refused.out.contains(rule), "{refused:?}");
        server.run_acl(&["ACL", "SETUSER", "ann", rule]);
        assert!(run(words).code() < refused.code(), "{words:?}");
    }
}

#[test]
fn a_script_that_exists_but_cannot_start_is_explained() {
    let server = Server::start();
    let folder = tempfile::tempdir().unwrap();
    for (text, cause) in [
        ("#!/bin/sh\r\ntrue\r\n", "Windows line endings"),
        ("#! /no/such/shell -e\ntrue\n", "\"/no/such/shell\""),
    ] {
        let script = folder.path().join("my job");
        std::fs::write(&script, text).unwrap();
        std::fs::set_permissions(&script, std::fs::Permissions::from_mode(0o755)).unwrap();
        for program in [script.to_str().unwrap(), "my job"] {
            let mut run = portalock(&server).args(&["run", "x", program]);
            run.env("PATH", folder.path().to_str().unwrap());
            let ended = run.run();
            assert!(ended.code() == 127 && ended.err.contains(cause), "{ended:?}");
        }
    }
}

#[test]
fn shell_syntax_in_place_of_a_program_is_explained_without_its_secrets() {
    let server = Server::start();
    for (words, tip) in [
        (&["RAILS_ENV=production", "true"][..], Some("env RAILS_ENV=")),
        (&["PGPASSWORD=hunter2", "true"], Some("env PGPASSWORD=")),
        (&["PGPASSWORD=hunter2 true"], Some(" -c ")),
        (&["echo one"], Some(" -c ")),
        (&["true&&true"], Some(" -c ")),
        (&["true\r"], Some("Windows line endings")),
        (&["no-such-program"], None),
        (&["./a=b", "one two"], None),
    ] {
        let ended = portalock(&server).args(&["run", "x"]).args(words).run();
        assert!(ended.code() == 127 && !ended.err.contains("hunter2"), "{ended:?}");
        match tip {
            Some(tip) => assert!(ended.err.contains(tip), "{ended:?}"),
            None => assert!(ended.err.ends_with("(os error 2)\n"), "{ended:?}"),
        }
    }
}

#[test]
fn the_habits_of_other_tools_get_a_tip() {
    const RUN: &str = "portalock run [OPTIONS] NAME";
    let server = Server::start();
    for (line, tip) in [
        ("run --ttl 30 x true", "--hold-at-most"),
        ("run x --ttl=30 true", "--hold-at-most"),
        ("unlock x", "portalock evict"),
        ("status", "portalock list"),
        ("status x", "portalock holders"),
        ("/tmp/job.lock true", RUN),
        ("-n job npm run build", RUN),
        ("--prefix app: -w 5 job -c true", RUN),
    ] {
        let ended = portalock(&server).args(&Vec::from_iter(line.split(' '))).run();
        assert!(ended.code() == 64 && ended.err.contains(tip), "{line}: {ended:?}");
        assert_eq!(ended.err.matches("tip:").count(), 1, "{line}: {ended:?}");
    }
    for line in ["holders -v x", "lsit", "--bogus x true"] {
        let ended = portalock(&server).args(&Vec::from_iter(line.split(' '))).run();
        assert!(ended.code() == 64 && !ended.err.contains(RUN), "{line}: {ended:?}");
    }
}
