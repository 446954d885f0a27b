//! The pages for users use the user's words.

use super::markdown::{Page, pages};

/// "Line" and "call" also have ordinary meanings, so only their phrases are here. "Release notes"
/// is allowed.
const INTERNAL: [&str; 12] = [
    "seat",
    "ticket",
    "note",
    "witness",
    "roster",
    "contender",
    "in line",
    "in the line",
    "from the line",
    "is called to",
    "targets met",
    "targets missed",
];

/// The README comes first.
fn for_users() -> Vec<Page> {
    let is_for_users = |page: &Page| match page.name.strip_prefix("docs/") {
        Some(name) => !name.contains('/'),
        None => page.name == "README.md" || page.name.starts_with("bindings/"),
    };
    let found: Vec<_> = pages().into_iter().filter(is_for_users).collect();
    assert!(found.len() > 10 && found[0].name == "README.md");
    found
}

#[test]
fn the_pages_for_users_have_no_internal_words_and_name_no_tests() {
    for page in for_users() {
        let prose = page.prose().to_lowercase();
        let words = prose.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty());
        let prose = format!(" {} ", words.collect::<Vec<_>>().join(" "));
        let prose = prose.replace("release notes", "");
        for word in INTERNAL {
            let found = ["", "s"].iter().any(|end| prose.contains(&format!(" {word}{end} ")));
            assert!(!found, "{}: \"{word}\" belongs in docs/internals", page.name);
        }
        assert!(!page.text.contains("tests/"), "{} names a test", page.name);
    }
}
