//! The errors of an ordinary set-up name their causes.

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
