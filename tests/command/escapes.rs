//! Other hosts choose names and labels. No output of the command lets them control the terminal.

use serde_json::Value;

use crate::portalock;
use crate::support::Server;

/// CSI, a change of direction, a tag character beyond 16 bits, and DEL.
const ODD: &str = "a\u{9b}2J\u{202e}b\u{e0041}\u{7f}";

#[test]
fn no_output_has_a_character_that_controls_the_terminal() {
    let server = Server::start();
    let run = |words: &[&str]| {
        let ended = portalock(&server).args(words).run();
        let is_harmless = |c: char| "\n\u{fffd}µ".contains(c) || (' '..='~').contains(&c);
        assert!(ended.out.chars().chain(ended.err.chars()).all(is_harmless), "{ended:?}");
        ended
    };
    let hold = ["run", "--label", ODD, ODD, "-c", "echo in; exec sleep 60"];
    let holder = portalock(&server).args(&hold).start();
    holder.await_out("in");
    for (words, label) in [
        (&["holders", ODD][..], "/0/members/0/label"),
        (&["list"], "/0/holders/0/label"),
        (&["leader", ODD], "/leader/label"),
    ] {
        assert!(run(words).out.contains("2J"));
        let json: Value = serde_json::from_str(&run(&[words, &["--json"]].concat()).out).unwrap();
        assert_eq!(json.pointer(label).unwrap(), ODD, "JSON keeps the text");
    }
    run(&["doctor", "--lock", ODD, "--json"]);
    assert!(run(&["run", "-v", "-n", ODD, "true"]).err.contains("2J"));
    assert!(run(&["run", "free", ODD]).err.contains("2J"));
    assert!(run(&["run", "--wait", ODD, "free", "true"]).err.contains("2J"));
    assert!(run(&["evict", ODD]).out.contains("2J"));
}
