//! The table in docs/trouble.md has every status, under the names that Go and Ruby give it.

use std::collections::BTreeSet;

use crate::support::program::root;

fn read(path: &str) -> String {
    std::fs::read_to_string(root().join(path)).unwrap()
}

/// The cells of each row: status, meaning, retry, Go, Ruby, exit.
fn rows(page: &str) -> Vec<Vec<&str>> {
    let section = page.split_once("## Error codes\n").unwrap().1;
    let rows = section.lines().filter(|line| line.starts_with("| `PL_"));
    rows.map(|row| row.split('|').skip(1).map(|cell| cell.trim_matches([' ', '`'])).collect())
        .collect()
}

#[test]
fn the_table_has_every_status_of_the_header() {
    let (header, page) = (read("include/portalock.h"), read("docs/trouble.md"));
    let constants = header.lines().filter_map(|line| line.strip_prefix("#define "));
    let constants = constants.filter_map(|line| line.split_once(' '));
    // The statuses are numbered from PL_OK on. The next group of constants begins anew.
    let statuses = constants.skip_while(|(name, _)| *name != "PL_OK").enumerate();
    let statuses = statuses.take_while(|(index, (_, number))| number.parse() == Ok(*index));
    let statuses: BTreeSet<_> = statuses.map(|(_, (name, _))| name).collect();
    assert!(statuses.len() > 20, "{statuses:?}");
    assert_eq!(rows(&page).iter().map(|row| row[0]).collect::<BTreeSet<_>>(), statuses);
}

#[test]
fn the_table_agrees_with_go_and_ruby() {
    let page = read("docs/trouble.md");
    let go = read("bindings/go/errors.go").split_whitespace().collect::<Vec<_>>().join(" ");
    let ruby = read("bindings/ruby/lib/portalock/errors.rb");
    let retryable = ruby.split_once("RETRYABLE = %i[").unwrap().1.split_once(']').unwrap().0;
    for row in rows(&page).iter().filter(|row| row[0] != "PL_OK") {
        let [status, _, retry, in_go, in_ruby, ..] = row[..] else { panic!("{row:?}") };
        let kind = in_go.replacen("Err", "Status", 1);
        assert!(go.contains(&format!(" {in_go} error = {kind} ")), "{row:?}");
        assert!(go.contains(&format!(" {kind} Status = C.{status} ")), "{row:?}");
        let symbol = status["PL_".len()..].to_lowercase();
        let is_mapped = |end| ruby.contains(&format!(" {symbol}: {in_ruby}{end}"));
        assert!(is_mapped(',') || is_mapped('\n'), "{row:?}");
        let is_retryable = retryable.split_whitespace().any(|name| name == symbol);
        assert_eq!(retry, if is_retryable { "yes" } else { "no" }, "{row:?}");
    }
}
