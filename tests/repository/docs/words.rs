//! Everything that the pages name exists: commands, files, headings, functions and constants.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use super::markdown::{Block, Page, pages};
use crate::support::program::root;

/// Languages of blocks that are not compiled.
const TEXT: [&str; 4] = ["", "sh", "console", "text"];

/// Languages of blocks that other tests compile or run.
const CODE: [&str; 9] = ["c", "cpp", "go", "rust", "ruby", "python", "sql", "acl", "cmake"];

fn all_blocks() -> Vec<Block> {
    pages().iter().flat_map(Page::blocks).collect()
}

#[test]
fn every_block_has_a_known_language() {
    let blocks = all_blocks();
    assert!(blocks.len() > 20, "{} blocks found", blocks.len());
    for block in blocks {
        let language = block.language.as_str();
        assert!(TEXT.contains(&language) || CODE.contains(&language), "{}", block.position());
        let known = block.words.iter().all(|word| word == "no-run");
        assert!(known, "{}: {:?}", block.position(), block.words);
    }
}

/// No test compiles a block without a language. So it must not contain code.
#[test]
fn blocks_without_a_language_contain_no_c() {
    for block in all_blocks().iter().filter(|block| TEXT.contains(&block.language.as_str())) {
        let is_code = block.body.lines().any(|line| line.trim_end().ends_with(';'));
        assert!(!is_code, "{}: give it a fence with its language", block.position());
    }
}

/// The commands that `./dev help` lists.
fn subcommands() -> BTreeSet<String> {
    let outcome = Command::new("./dev").arg("help").current_dir(root()).output().unwrap();
    assert!(outcome.status.success());
    let help = String::from_utf8(outcome.stdout).unwrap();
    let lines = help.lines().filter_map(|line| line.strip_prefix("  "));
    let names = lines.filter(|line| line.starts_with(|c: char| c.is_ascii_lowercase()));
    names.map(|line| line.split(' ').next().unwrap().to_owned()).collect()
}

/// The word after each `./dev`, in blocks and in inline code.
fn dev_commands() -> Vec<(String, String)> {
    let mut found = Vec::new();
    for page in pages() {
        for block in page.blocks().iter().filter(|block| TEXT.contains(&block.language.as_str())) {
            let lines = block.body.lines().map(|line| line.trim_start().trim_start_matches("$ "));
            found.extend(lines.map(|line| (block.position(), line.to_owned())));
        }
        let name = &page.name;
        found.extend(page.code().into_iter().map(|(code, line)| (format!("{name}:{line}"), code)));
    }
    let argument = |(position, line): (String, String)| {
        let rest = line.strip_prefix("./dev")?.split_whitespace().next();
        Some((position, rest?.to_owned()))
    };
    found.into_iter().filter_map(argument).collect()
}

#[test]
fn dev_help_lists_every_named_command() {
    let known = subcommands();
    assert!(known.contains("test") && known.contains("demo"), "{known:?}");
    let named = dev_commands();
    assert!(named.len() > 8, "{named:?}");
    for (position, command) in named {
        assert!(known.contains(&command), "{position}: ./dev {command}");
    }
}

#[test]
fn local_links_lead_to_existing_files_and_headings() {
    for page in pages() {
        for (link, line) in page.links().iter().filter(|(link, _)| !link.contains("://")) {
            let (path, heading) = link.split_once('#').unwrap_or((link, ""));
            let folder = Path::new(&page.name).parent().unwrap();
            let target = if path.is_empty() { page.name.clone().into() } else { folder.join(path) };
            let is_there = root().join(&target).exists();
            assert!(is_there, "{}:{line}: {link} does not exist", page.name);
            let found =
                heading.is_empty() || Page::read(&target).anchors().contains(&heading.into());
            assert!(found, "{}:{line}: no heading for {link}", page.name);
        }
    }
}

/// Checks paths in inline code. Patterns such as `tests/*.rs` are left out.
#[test]
fn every_named_file_exists() {
    let folders = ["docs/", "src/", "tests/", "examples/", "include/", "bindings/", "dev.d/"];
    for page in pages() {
        for (code, line) in page.code() {
            let is_path = folders.iter().any(|folder| code.starts_with(folder));
            if is_path && !code.contains([' ', '<', '*', '{']) {
                assert!(root().join(&code).exists(), "{}:{line}: {code} does not exist", page.name);
            }
        }
    }
}

/// All words with this prefix, each with its line and the character after it.
fn words<'a>(text: &'a str, prefix: &'a str) -> impl Iterator<Item = (&'a str, usize, char)> {
    let is_part = |c: char| c.is_ascii_alphanumeric() || c == '_';
    let at = move |(offset, _): (usize, &str)| {
        let is_inside = text[..offset].ends_with(is_part);
        let rest = &text[offset..];
        let end = rest.find(|c| !is_part(c)).unwrap_or(rest.len());
        let behind = rest[end..].chars().next().unwrap_or(' ');
        (!is_inside).then(|| (&rest[..end], text[..offset].matches('\n').count() + 1, behind))
    };
    text.match_indices(prefix).filter_map(at)
}

/// A name followed by `<option>`, `…` or `*` stands for all names that begin like it.
fn is_known(word: &str, behind: char, known: &BTreeSet<&str>) -> bool {
    known.contains(word)
        || ("<*…".contains(behind) && known.iter().any(|name| name.starts_with(word)))
}

#[test]
fn every_named_function_and_constant_exists() {
    let header = std::fs::read_to_string(root().join("include/portalock.h")).unwrap();
    let symbols = std::fs::read_to_string(root().join("include/portalock.symbols")).unwrap();
    for prefix in ["pl_", "PL_"] {
        let from_header = words(&header, prefix).map(|(word, _, _)| word);
        let known: BTreeSet<_> = from_header.chain(symbols.lines()).collect();
        let mut seen = 0;
        for page in pages() {
            for (word, line, behind) in words(&page.text, prefix) {
                let position = format!("{}:{line}", page.name);
                assert!(is_known(word, behind, &known), "{position}: {word} does not exist");
                seen += 1;
            }
        }
        assert!(seen > 20, "{seen} names found");
    }
}
