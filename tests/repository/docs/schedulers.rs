//! systemd and cron can read the units and crontab lines on the pages and in `examples`. Both have
//! rules of their own, so a command that works in a shell can still fail there.

use std::path::Path;
use std::process::Command;

use super::markdown::{Page, pages};
use super::run::run;
use crate::support::program::root;

/// The section that makes a text a unit, and the suffix that systemd then expects of its file.
const UNIT_TYPES: [(&str, &str); 3] =
    [("[Service]", "service"), ("[Timer]", "timer"), ("[Socket]", "socket")];

const CRON_NICKNAMES: [&str; 8] =
    ["@reboot", "@hourly", "@daily", "@midnight", "@weekly", "@monthly", "@yearly", "@annually"];

/// Text that a user may copy: code on a page, or a file in `examples`.
struct Snippet {
    position: String,
    text: String,
}

fn blocks_and_examples() -> Vec<Snippet> {
    let mut snippets = Vec::new();
    for block in pages().iter().flat_map(Page::blocks) {
        snippets.push(Snippet { position: block.position(), text: block.body });
    }
    add_text_files(&root().join("examples"), &mut snippets);
    snippets
}

fn add_text_files(dir: &Path, snippets: &mut Vec<Snippet>) {
    for entry in std::fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            add_text_files(&path, snippets);
        } else if let Ok(text) = std::fs::read_to_string(&path) {
            snippets.push(Snippet { position: path.display().to_string(), text });
        }
    }
}

fn unit_suffix(text: &str) -> Option<&'static str> {
    let found = UNIT_TYPES.iter().find(|(section, _)| text.lines().any(|line| line == *section));
    found.map(|(_, suffix)| *suffix)
}

#[test]
fn systemd_accepts_every_unit() {
    let mut units = 0;
    for Snippet { position, text } in blocks_and_examples() {
        let Some(suffix) = unit_suffix(&text) else {
            assert!(!text.contains("ExecStart="), "{position}: the unit lacks [Service]");
            continue;
        };
        let dir = tempfile::tempdir().unwrap();
        let name = format!("portalock-example.{suffix}");
        let path = dir.path().join(&name);
        // systemd checks that the program exists, and the CLI need not be installed here.
        let text = text.replace("=/usr/local/bin/portalock ", "=/bin/true ");
        std::fs::write(&path, text.replace("=portalock ", "=true ")).unwrap();
        let mut verify = Command::new("systemd-analyze");
        let said = run(&position, verify.args(["verify", "--man=no"]).arg(&path));
        // A misspelt setting causes only a warning. Warnings about the host's units do not count.
        assert!(!said.contains(&name), "{position}: {said}");
        units += 1;
    }
    assert!(units >= 4, "{units} units found");
}

/// Whether the line has a schedule, followed by a command.
pub fn is_crontab_line(line: &str) -> bool {
    let is_numeric = |field: &str| field.chars().all(|c| c.is_ascii_digit() || "*/,-".contains(c));
    match Vec::from_iter(line.split_whitespace())[..] {
        [first, _, ..] if CRON_NICKNAMES.contains(&first) => true,
        // The month and the weekday can be names.
        [minute, hour, day, _, _, _, ..] => [minute, hour, day].into_iter().all(is_numeric),
        _ => false,
    }
}

#[test]
fn no_crontab_line_has_a_bare_percent_sign() {
    let mut snippets = blocks_and_examples();
    for page in pages() {
        for (text, line) in page.code() {
            snippets.push(Snippet { position: format!("{}:{line}", page.name), text });
        }
    }
    let mut lines = 0;
    for Snippet { position, text } in snippets {
        for line in text.lines().filter(|line| is_crontab_line(line)) {
            let is_cut = line.replace(r"\\", "").replace(r"\%", "").contains('%');
            assert!(!is_cut, "{position}: cron ends the command at the %: {line}");
            lines += 1;
        }
    }
    assert!(lines >= 4, "{lines} crontab lines found");
}
