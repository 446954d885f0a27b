//! `--help`, the manual pages, the completions and docs/command.md exist and agree.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use crate::portalock;
use crate::support::Server;
use crate::support::assets::{SUBCOMMANDS, asset};
use crate::support::program::root;

fn help(server: &Server, words: &[&str]) -> String {
    let ended = portalock(server).args(words).run();
    assert_eq!((ended.code(), ended.err.as_str()), (0, ""), "{words:?}");
    ended.out
}

/// The long options, such as `--on-lost`.
fn options(text: &str) -> BTreeSet<String> {
    let words = text.split(|c: char| !(c.is_ascii_alphanumeric() || c == '-'));
    let long = words.filter(|word| word.len() > 3 && word.starts_with("--"));
    long.map(|word| word.trim_end_matches('-').to_owned()).collect()
}

/// The rows below a heading of `--help`: the first word of each.
pub fn rows(help: &str, heading: &str) -> BTreeSet<String> {
    let body = help.split_once(&format!("{heading}:\n")).unwrap_or_else(|| panic!("{heading}")).1;
    let lines = body.lines().take_while(|line| !line.is_empty());
    // The further lines of a row are indented more.
    let first = lines.filter(|line| line.starts_with("  ") && !line.starts_with("   "));
    first.map(|line| line.split_whitespace().next().unwrap().to_owned()).collect()
}

#[test]
fn every_help_page_has_all_sections() {
    let server = Server::start();
    let all = help(&server, &["--help"]);
    assert!(SUBCOMMANDS.iter().all(|name| all.contains(name)), "{all}");
    for name in SUBCOMMANDS {
        let page = help(&server, &[name, "--help"]);
        for heading in ["Usage:", "Server:", "Exit status:", "Environment:", "Examples:"] {
            assert!(page.contains(heading), "{name}: {heading}");
        }
        assert!(page.lines().all(|line| line.chars().count() <= 100), "{page}");
        assert!(rows(&page, "Exit status").contains("69"), "{page}");
    }
    assert!(help(&server, &["--version"]).contains(env!("CARGO_PKG_VERSION")));
}

#[test]
fn the_short_help_of_run_shows_the_everyday_options_first() {
    let page = help(&Server::start(), &["run", "-h"]);
    let first = options(page.split_once("More lock options:").unwrap().0);
    for option in ["--nonblock", "--wait", "--once-per", "--shared", "--reconnect", "--command"] {
        assert!(first.contains(option), "{option}: {page}");
    }
    assert!(!first.contains("--fence-expiry") && !first.contains("--url"), "{page}");
}

#[test]
fn help_is_a_subcommand_too_and_release_leads_to_evict() {
    let server = Server::start();
    assert_eq!(help(&server, &["help"]), help(&server, &["--help"]));
    assert_eq!(help(&server, &["help", "run"]), help(&server, &["run", "--help"]));
    let ended = portalock(&server).args(&["release", "x"]).run();
    assert!(ended.code() == 64 && ended.err.contains("'evict'"), "{ended:?}");
}

#[test]
fn without_arguments_the_help_is_shown() {
    let server = Server::start();
    let ended = portalock(&server).run();
    assert_eq!((ended.code(), ended.out.as_str()), (64, ""));
    assert_eq!(ended.err, help(&server, &["-h"]));
    assert!(ended.err.contains("redis[s]://[USER[:PASSWORD]@]HOST"), "{}", ended.err);
}

/// With the width in `COLUMNS`, as when the output goes to a pager.
#[test]
fn help_fits_the_width_in_columns() {
    let server = Server::start();
    let mut program = portalock(&server).args(&["holders", "--help"]);
    program.env("COLUMNS", "60");
    let page = program.run().out;
    let exits = page.split_once("Exit status:\n").unwrap().1.split("\n\n").next().unwrap();
    assert!(exits.lines().count() > rows(&page, "Exit status").len(), "{exits}");
    let is_below = |line: &str| line.starts_with("      ") || line.as_bytes()[2].is_ascii_digit();
    assert!(exits.lines().all(|line| line.len() <= 60 && is_below(line)), "{exits}");
}

/// portalock accepts each command line that its help shows as an example.
#[test]
fn the_examples_in_the_help_run() {
    let server = Server::start();
    let dir = tempfile::tempdir().unwrap();
    for name in SUBCOMMANDS {
        let page = help(&server, &[name, "--help"]);
        let examples = page.split_once("Examples:\n").unwrap().1;
        let lines = examples.lines().filter_map(|line| line.strip_prefix("  portalock "));
        for line in lines.filter(|line| !line.contains("--watch") && !line.contains("--url-file")) {
            // The programs in the examples do not exist. Only statuses of portalock itself count.
            let script = format!("'{}' {line}; echo status $?", env!("CARGO_BIN_EXE_portalock"));
            let mut program = crate::process::Program::new("/bin/sh").args(&["-c", &script]);
            program.env("PORTALOCK_URL", &server.url());
            program.command().current_dir(dir.path());
            let ended = program.run();
            assert!(!ended.out.contains("status 64"), "{line}: {ended:?}");
            assert!(!ended.out.contains("status 69"), "{line}: {ended:?}");
        }
    }
}

#[test]
fn docs_command_md_lists_every_option_status_and_variable() {
    let server = Server::start();
    let page = std::fs::read_to_string(root().join("docs/command.md")).unwrap();
    let recipes = std::fs::read_to_string(root().join("docs/command-recipes.md")).unwrap();
    // It has the exit statuses that stand for errors of the library.
    let trouble = std::fs::read_to_string(root().join("docs/trouble.md")).unwrap();
    let documented = options(&page);
    let mut known = BTreeSet::new();
    for name in SUBCOMMANDS {
        let help = help(&server, &[name, "--help"]);
        let of_clap = ["--help".to_owned(), "--version".to_owned()];
        known.extend(options(&help));
        for option in options(&help).iter().filter(|option| !of_clap.contains(option)) {
            assert!(documented.contains(option), "docs/command.md: {name} {option}");
        }
        for code in rows(&help, "Exit status") {
            let cell = format!("| {code}");
            assert!(page.contains(&cell) || trouble.contains(&cell), "no page has status {code}");
        }
        for variable in rows(&help, "Environment") {
            assert!(page.contains(&format!("`{variable}`")), "docs/command.md: {variable}");
        }
    }
    known.extend(["--unlock", "--no-fork"].map(str::to_owned));
    // In lines that run portalock, every option has to exist.
    let lines = page.lines().chain(recipes.lines());
    for line in lines.filter(|line| line.contains("portalock ") && line.starts_with("    ")) {
        let own = line.split(" -- ").next().unwrap().split(" -c ").next().unwrap();
        let unknown: Vec<_> = options(own).difference(&known).cloned().collect();
        assert!(unknown.is_empty(), "docs/command.md: {line}: {unknown:?}");
    }
}

#[test]
fn the_manual_page_of_run_agrees_with_its_help() {
    let server = Server::start();
    let shown = options(&help(&server, &["run", "--help"]));
    let source = asset("portalock-run.1").replace("\\-", "-");
    for option in shown.iter().filter(|option| *option != "--") {
        assert!(source.contains(option.as_str()), "{option}");
    }
    assert!(source.contains("Aliases: -e\n"), "{source}");
    let synopsis = source.split(".SH ").find(|part| part.starts_with("SYNOPSIS")).unwrap();
    assert!(synopsis.contains("[-w|--wait SECONDS]"), "{synopsis}");
    assert!(synopsis.trim_end().ends_with(" NAME [CMD...]"), "{synopsis}");
    let version = format!("portalock {}", env!("CARGO_PKG_VERSION"));
    assert!(source.lines().any(|line| line.starts_with(".TH") && line.contains(&version)));
}

/// The completions that bash offers for the last of these words.
fn completed(words: &[&str]) -> BTreeSet<String> {
    let script = "source \"$1\"; shift; COMP_WORDS=(\"$@\"); COMP_CWORD=$(($# - 1)); \
                  _portalock portalock \"${COMP_WORDS[COMP_CWORD]}\" \"${COMP_WORDS[COMP_CWORD-1]}\"; \
                  printf '%s\\n' \"${COMPREPLY[@]}\"";
    let path = Path::new(env!("PORTALOCK_ASSETS")).join("portalock.bash");
    let mut bash = Command::new("bash");
    bash.args(["--norc", "--noprofile", "-c", script, "bash"]).arg(path).args(words);
    let outcome = bash.output().unwrap();
    assert!(outcome.status.success(), "{outcome:?}");
    String::from_utf8_lossy(&outcome.stdout).lines().map(str::to_owned).collect()
}

#[test]
fn bash_completes_subcommands_and_options() {
    let path = Path::new(env!("PORTALOCK_ASSETS")).join("portalock.bash");
    assert!(Command::new("bash").arg("-n").arg(path).status().unwrap().success());
    assert_eq!(completed(&["portalock", "ru"]), ["run".to_owned()].into());
    assert!(SUBCOMMANDS.iter().all(|name| completed(&["portalock", ""]).contains(*name)));
    assert_eq!(completed(&["portalock", "run", "--on-"]), ["--on-lost".to_owned()].into());
    let kinds = ["kill", "term", "ignore", "stop"].map(str::to_owned);
    assert_eq!(completed(&["portalock", "run", "--on-lost", ""]), kinds.into());
    assert!(completed(&["portalock", "holders", "--"]).contains("--watch"));
    assert!(completed(&["portalock", "run", "-"]).contains("-w"));
}

#[test]
fn completions_leave_out_refused_options() {
    for file in ["portalock.bash", "_portalock", "portalock.fish"] {
        let text = asset(file);
        for option in ["unlock", "no-fork"] {
            assert!(!text.contains(option), "{file}: {option}");
        }
        assert!(text.contains("on-lost") && text.contains("url-file"), "{file}");
    }
}
