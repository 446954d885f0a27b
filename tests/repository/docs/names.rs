//! The library refuses exactly the lock names that docs/options.md lists.

use portalock::{Client, ClientOptions, LockOptions, Status};

use crate::support::program::root;

/// A refused ending of a name: one row of the table.
struct Ending {
    separators: Vec<String>,
    text: String,
    /// The number of hex digits that follow.
    more: usize,
    in_clusters_only: bool,
}

impl Ending {
    fn read(row: &str) -> Option<Self> {
        let [_, separators, what, reserved, _] = row.split('|').collect::<Vec<_>>()[..] else {
            return None;
        };
        let separators = separators.split('`').skip(1).step_by(2).map(str::to_owned).collect();
        let text = what.split('`').nth(1)?.to_owned();
        let more =
            what.split_once("and ").and_then(|(_, rest)| rest.split(' ').next()?.parse().ok());
        let in_clusters_only = reserved.trim() == "in a cluster";
        Some(Self { separators, text, more: more.unwrap_or(0), in_clusters_only })
    }

    fn matches_name(&self, name: &str, in_cluster: bool) -> bool {
        let is_digit = |digit: &u8| digit.is_ascii_digit() || (b'a'..=b'f').contains(digit);
        let Some((rest, digits)) = name.split_at_checked(name.len().saturating_sub(self.more))
        else {
            return false;
        };
        let ends = |separator: &String| rest.ends_with(&format!("{separator}{}", self.text));
        let here = in_cluster || !self.in_clusters_only;
        here && digits.bytes().all(|digit| is_digit(&digit)) && self.separators.iter().any(ends)
    }
}

fn is_refused(url: &str, name: &str) -> bool {
    let client = Client::new(url, ClientOptions::new()).unwrap();
    match client.lock(name, LockOptions::new()) {
        Ok(_) => false,
        Err(error) => {
            assert_eq!(error.status(), Status::Invalid, "{name:?}");
            true
        }
    }
}

#[test]
fn the_library_refuses_the_listed_names_and_no_others() {
    let page = std::fs::read_to_string(root().join("docs/options.md")).unwrap();
    let section = page.split("## Names").nth(1).unwrap().split("##").next().unwrap();
    let endings: Vec<_> = section.lines().filter_map(Ending::read).collect();
    assert_eq!(endings.len(), 7);
    for (rule, name) in
        [("not empty", ""), ("at most 1024 bytes", &"x".repeat(1025)), ("no NUL byte", "a\0b")]
    {
        assert!(section.contains(rule), "{rule}");
        assert!(is_refused("redis://h", name), "{rule}");
    }
    assert!(!is_refused("redis://h", &"x".repeat(1024)));

    let tokens =
        [0, 1, 2, 3, 4, 5, 9, (1 << 64) - 1, 1 << 64, (1 << 64) + 77, (2 << 64) - 1, 2 << 64];
    let tokens = tokens.iter().flat_map(|token: &u128| {
        let digits = format!("{token:032x}");
        [format!("-{digits}"), format!("~{digits}"), format!("_{digits}"), format!("-{digits}0")]
    });
    let words = ["lock-events", "lock-line", "lock", "fence", "slot"];
    let words = words.iter().flat_map(|word| [format!("-{word}"), format!("~{word}")]);
    let capital = format!("-{:032X}", (1_u128 << 64) + 0xabc);
    let mut refused = 0;
    for end in tokens.chain(words).chain([capital]) {
        for (url, in_cluster) in [("redis://h", false), ("redis-cluster://h", true)] {
            let name = format!("jobs{end}");
            let is_listed = endings.iter().any(|ending| ending.matches_name(&name, in_cluster));
            assert_eq!(is_refused(url, &name), is_listed, "{url}: {name}");
            refused += usize::from(is_listed);
        }
    }
    assert!(refused > 20, "{refused}");
}
