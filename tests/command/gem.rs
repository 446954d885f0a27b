//! A Ruby task under `portalock run` uses the locks of its application, or warns.

use crate::portalock;
use crate::process::Ended;
use crate::support::Server;
use crate::support::program::{library, root};

const WARNING: &str = "than REDIS_URL";
/// Makes two clients, so that a warning could come twice.
const TASK: &str = "Portalock.client.close; Portalock.synchronize('a') { puts 'holds' }";

/// Runs a task whose application has `redis_url`. The run is given the URL of `server` in its
/// environment.
fn task(server: &Server, redis_url: &str, words: &[&str], before: &str) -> Ended {
    let mut run = portalock(server).args(words).args(&["ruby", "-rportalock", "-I"]);
    run.env("REDIS_URL", redis_url).env("PORTALOCK_LIBRARY", library().to_str().unwrap());
    run.arg(root().join("bindings/ruby/lib")).args(&["-e", before, "-e", TASK]).run()
}

#[test]
fn a_task_takes_the_password_of_the_same_server_from_redis_url() {
    let (given, own) = (Server::start(), Server::with(&[("requirepass", "secret")]));
    let url = own.tcp_url().replace("://", "://:secret@");
    let ended = task(&given, &url, &["run", "--url", &url, "x"], "");
    assert_eq!((ended.code(), &*ended.out, &*ended.err), (0, "holds\n", ""));
}

#[test]
fn a_task_is_told_that_the_run_has_removed_the_password_only_if_it_uses_that_url() {
    let server = Server::with(&[("requirepass", "secret")]);
    let other = Server::with(&[("requirepass", "secret")]);
    let set_url = format!("Portalock.configure {{ _1.url = '{}' }}", other.tcp_url());
    for (login, before, hints) in
        [(":secret", "", 1), ("default:secret", "", 1), (":secret", &set_url, 0)]
    {
        let url = server.tcp_url().replace("://", &format!("://{login}@"));
        let ended = task(&server, "", &["run", "--url", &url, "x"], before);
        let error = ended.err.lines().find(|line| line.contains("AuthError")).expect(&ended.err);
        assert_eq!(error.matches("--keep-url").count(), hints, "{ended:?}");
        assert_eq!(
            task(&server, "", &["run", "--url", &url, "--keep-url", "x"], "").out,
            "holds\n"
        );
    }
}

#[test]
fn a_task_is_silent_if_the_run_has_the_prefix_of_its_application() {
    let server = Server::start();
    let url = server.tcp_url();
    let words = ["run", "--url", &url, "--prefix", "shop:live", "x"];
    let set_prefix = "Portalock.configure { _1.client_options = { prefix: 'shop:live' } }";
    for (redis_url, before) in [(format!("{url}?prefix=shop:live"), ""), (url.clone(), set_prefix)]
    {
        let ended = task(&server, &redis_url, &words, before);
        assert_eq!((ended.code(), &*ended.err), (0, ""), "{redis_url}");
    }
}

#[test]
fn a_task_warns_once_if_the_run_has_chosen_another_server_or_prefix() {
    let (given, own) = (Server::start(), Server::start());
    let (given_url, url) = (given.tcp_url(), own.tcp_url());
    let command = env!("CARGO_BIN_EXE_portalock");
    let set_url = format!("Portalock.configure {{ _1.url = '{url}' }}");
    let cases: [(&[&str], &str, usize); 6] = [
        (&["run", "--url", &given_url, "--prefix", "cron:", "x"], "", 1),
        (&["run", "--url", &url, "--prefix", "cron:", "x"], "", 1),
        (&["run", "--prefix", "cron:", "x", command, "run", "y"], "", 1),
        (&["run", "--prefix", "cron:", "x"], &set_url, 0),
        (&["run", "--url", &url, "x"], "", 0),
        (&["run", "x"], "", 0),
    ];
    for (words, before, warnings) in cases {
        let ended = task(&given, &url, words, before);
        let seen = (ended.code(), &*ended.out, ended.err.matches(WARNING).count());
        assert_eq!(seen, (0, "holds\n", warnings), "{words:?}: {}", ended.err);
    }
}
