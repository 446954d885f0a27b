//! Two spellings of one name are two locks, so a name or a prefix that looks like an accident gets
//! a warning.

use crate::portalock;
use crate::support::Server;

#[test]
fn a_suspicious_name_is_kept_with_one_warning() {
    let server = Server::start();
    let holder = crate::support::locks::lone_lock(&server.url(), "x");
    holder.acquire(portalock::Wait::Default).unwrap();
    for (name, cause) in [
        ("x\r", "carriage return"),
        ("\"x\"\r", "carriage return"),
        ("x\n", "control character"),
        ("\x1b[0mx", "control character"),
        ("x ", "white space"),
        ("\u{a0}x", "white space"),
        ("\u{feff}x", "byte-order mark"),
        ("\"x\"", "quotes"),
        ("'x'", "quotes"),
        ("./x", "relative path"),
        ("../x", "relative path"),
    ] {
        let ended = portalock(&server).args(&["run", "-n", name, "true"]).run();
        assert_eq!((ended.code(), ended.err.lines().count()), (0, 1), "{ended:?}");
        assert!(ended.err.contains(cause), "{ended:?}");
        assert!(!ended.err.trim_end().contains(char::is_control), "{ended:?}");
    }
}

#[test]
fn a_parameter_that_has_become_part_of_another_gets_one_warning() {
    let server = Server::start();
    let run = |query: &str| {
        let url = format!("{}?{query}", server.url());
        portalock(&server).args(&["--url", &url, "run", "x", "true"]).run()
    };
    for query in ["prefix=a:?db=3", "prefix=a:\\u0026db=3;password=hunter2", "client_name=a?db=3"] {
        let ended = run(query);
        assert_eq!((ended.code(), ended.err.lines().count()), (0, 1), "{ended:?}");
        assert!(ended.err.contains("parameter db") && !ended.err.contains("hunter2"), "{ended:?}");
    }
    for query in ["prefix=a:&db=3", "prefix=a:%3Fdb=3", "prefix=a;tenant=3", "client_name=a;user=b"]
    {
        assert_eq!(run(query).err, "", "{query}");
    }
}

#[test]
fn each_subcommand_warns_once_of_the_same_mistake() {
    let server = Server::start();
    for (name, other) in [("a\r", "b\r"), ("./a", "./b")] {
        for words in [
            &["run", "--with", name, "x", "true"][..],
            &["run", "--with-shared", name, "x", "true"],
            &["run", "--with", other, name, "true"],
            &["run", "--permits", "2", name, "true"],
            &["holders", "x", name, other],
            &["leader", name],
            &["wait", name],
            &["reap", name],
            &["evict", name],
            &["doctor", "--lock", name],
        ] {
            let ended = portalock(&server).args(words).run();
            assert_eq!(ended.err.matches(" warn: the name ").count(), 1, "{words:?}: {ended:?}");
        }
    }
}

#[test]
fn an_ordinary_name_gets_no_warning() {
    let server = Server::start();
    for name in ["/usr/bin/job.sh", ".job", "a/../b", "nightly report", "it's", "'", "'a' or 'b'"] {
        let ended = portalock(&server).args(&["--prefix", "my app:", "run", name, "true"]).run();
        assert_eq!((ended.code(), ended.err.as_str()), (0, ""), "{name}");
    }
}

#[test]
fn a_suspicious_prefix_gets_one_warning() {
    let server = Server::start();
    for (prefix, cause) in [("app: ", "white space"), ("\"app:\"", "quotes"), ("''", "quotes")] {
        let ended = portalock(&server).args(&["--prefix", prefix, "run", "x", "true"]).run();
        assert_eq!((ended.code(), ended.err.lines().count()), (0, 1), "{ended:?}");
        assert!(ended.err.contains("the prefix") && ended.err.contains(cause), "{ended:?}");
    }
}
