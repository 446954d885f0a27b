//! Only tests that measure a short time get a second try.

use std::path::Path;

/// Code with one of these words has a second member, or looks for a loss or an order.
const OF_SAFETY: [&str; 12] = [
    "exclu", "overlap", "holder", "waiter", "locked", "loss", "lost", "order", "token", "reap",
    "crowd", "worker",
];

fn read(path: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(path);
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{path:?}: {error}"))
}

/// Returns the suite and the name of each test that gets a second try. Panics if the settings give one in any other way.
fn listed(settings: &str) -> Vec<(&str, &str)> {
    assert_eq!(settings.matches("retries =").count(), 1, "only one list gives retries");
    let (before, _) = settings.split_once("\"\"\"\nretries = 1\n").expect("one retry, for a list");
    let (_, filter) = before.rsplit_once("filter = \"\"\"").expect("the list is a filter");
    let is_word = |word: &str| word.chars().all(|c| c.is_alphanumeric() || "_:".contains(c));
    let mut tests = Vec::new();
    for term in filter.split('|').map(str::trim) {
        let inner = term.strip_prefix("binary(").and_then(|rest| rest.strip_suffix(')'));
        let test = inner.and_then(|inner| inner.split_once(") & test(="));
        let test = test.filter(|(suite, name)| is_word(suite) && is_word(name));
        tests.push(test.unwrap_or_else(|| panic!("this is not one test by its name: {term}")));
    }
    tests
}

/// Returns the code of a function, and of those in the same file that it calls. Comments are left out.
fn code_of(name: &str, file: &str) -> Option<String> {
    let function = |name: &str| {
        let rest = &file[file.find(&format!("fn {name}("))?..];
        Some(&rest[..rest.find("\n}\n")?])
    };
    let mut functions = vec![function(name)?];
    let mut next = 0;
    while let Some(code) = functions.get(next).copied() {
        for word in code.split(|c: char| !c.is_alphanumeric() && c != '_') {
            let called = function(word).filter(|called| !functions.contains(called));
            functions.extend(called);
        }
        next += 1;
    }
    let lines = functions.iter().flat_map(|function| function.lines());
    Some(lines.filter(|line| !line.trim().starts_with("//")).collect())
}

/// Returns why a test must not get a second try.
fn objection(suite: &str, test: &str) -> Option<String> {
    let (module, name) = test.rsplit_once("::").unwrap_or(("main", test));
    let file = read(&format!("tests/{suite}/{}.rs", module.replace("::", "/")));
    let Some(code) = code_of(name, &file) else { return Some("does not exist".to_owned()) };
    let code = format!("{module} {code}").to_lowercase();
    let code = code.replace("holder_id", "").replace("ordering::", "");
    if let Some(word) = OF_SAFETY.iter().find(|word| code.contains(*word)) {
        return Some(format!("has the word {word:?}"));
    }
    let measures = ["elapsed()", "took"].iter().any(|word| code.contains(word));
    (!measures).then(|| "measures no time".to_owned())
}

#[test]
fn only_named_tests_of_short_times_get_a_second_try() {
    let settings = read(".config/nextest.toml");
    let objections: Vec<_> = listed(&settings)
        .into_iter()
        .filter_map(|(suite, test)| Some(format!("{test} {}", objection(suite, test)?)))
        .collect();
    assert!(objections.is_empty(), "{objections:#?}");
    for script in [
        ".ci/run",
        "dev",
        "dev.d/quick.sh",
        "dev.d/test.sh",
        "dev.d/check.sh",
        "dev.d/steps.sh",
        "dev.d/cousins.sh",
    ] {
        assert!(!read(script).to_lowercase().contains("retries"), "{script}");
    }
}

#[test]
fn a_test_of_exclusion_loss_or_order_is_refused() {
    for test in [
        "exclusion::a_waiter_that_gives_up_does_not_delay_the_next",
        "partition::a_cut_cable_is_reported_and_locks_work_afterwards",
        "crash::a_resting_line_keeps_its_order_when_all_before_it_die",
        "timeouts::a_test_that_was_renamed",
    ] {
        assert!(objection("redis", test).is_some(), "{test}");
    }
}

#[test]
#[should_panic(expected = "not one test by its name")]
fn a_pattern_is_refused() {
    listed("filter = \"\"\"\nbinary(redis) & test(/^timeouts::/)\n\"\"\"\nretries = 1\n");
}
