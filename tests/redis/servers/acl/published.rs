//! The rules that users copy: those of `docs/operations.md`, and those of earlier releases.

use portalock::{Client, ClientOptions, LockOptions};

use super::{RULES, Setup, documented_user, failed_steps, is_grant, user_in};
use crate::support::offers::check_offers;
use crate::support::recipes::check_all;
use crate::{LONG, ms, wait};

const PAGE: &str = include_str!("../../../../docs/operations.md");

#[test]
fn the_rule_of_the_page_allows_every_step_and_the_first_ones_all_but_tokens() {
    needs!(Users);
    let releases = [
        include_str!("../../../rules/server-0.1.0.acl"),
        include_str!("../../../rules/server-0.2.0.acl"),
    ];
    std::thread::scope(|scope| {
        for rules in releases.into_iter().chain([PAGE]) {
            scope.spawn(move || {
                let words = user_in(rules, "portalock");
                let refused = (rules != PAGE).then(|| ("PL_DENIED".to_owned(), vec!["token"]));
                assert_eq!(failed_steps(&words, Some("+time")), refused.as_slice(), "{words:?}");
                Setup::new(&user_in(rules, "watcher")).probe().unwrap();
            });
        }
    });
}

/// So what the other tests prove of the parts also holds for the page.
#[test]
fn the_rules_of_the_page_contain_all_tested_parts() {
    needs!(Users);
    let additions =
        [include_str!("../../../rules/reconnect.acl"), include_str!("../../../rules/recipes.acl")];
    let whole: Vec<_> =
        PAGE.lines().filter(|line| line.starts_with("ACL SETUSER portalock ")).collect();
    assert_eq!(whole.len(), 2, "one rule for a server, and one for a cluster");
    let only_in_clusters = "+pubsub|shardchannels";
    for (rule, plain, needless) in [
        (whole[0], RULES, only_in_clusters),
        (whole[1], include_str!("../../../rules/cluster.acl"), ""),
    ] {
        let parts = additions.into_iter().chain([plain]).flat_map(str::split_whitespace);
        for grant in parts.filter(|word| is_grant(word) && *word != needless) {
            assert!(rule.split(' ').any(|word| word == grant), "no {grant} in {rule}");
        }
    }
    assert!(user_in(PAGE, "watcher").starts_with(&documented_user("watcher")));
}

#[test]
fn the_rule_of_the_page_allows_recipes_and_all_options_together() {
    needs!(Users);
    let setup = Setup::new(&user_in(PAGE, "portalock"));
    let url = Setup::url(&setup.server, "portalock");
    check_offers(&url, &setup.server);
    check_all(&url);

    let mut sharing = ClientOptions::new();
    sharing.shared_connection(true);
    let client = Client::new(&format!("{url}/1"), sharing).unwrap();
    let mut options = LockOptions::new();
    options.reconnect(true).fencing_clock(true).fencing_expiry(LONG).unwrap();
    options.session_timeout(ms(2_000)).unwrap().hold_at_least(ms(60_000)).unwrap();
    let lock = client.lock("jobs-all", options).unwrap();
    lock.acquire(wait(20_000)).unwrap();
    lock.verify(LONG).unwrap();
    assert!(lock.fencing_token().unwrap() > 1 << 50);
    assert_eq!(client.list("jobs-all", LONG).unwrap().len(), 1);
    client.ping(LONG).unwrap();
    setup.server.assert_refused_only(&[]);
}
