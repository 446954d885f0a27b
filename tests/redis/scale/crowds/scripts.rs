//! The scripts of a crowd travel by their hashes, and by their texts if the server refuses those.

use super::{NAME, held, start};
use crate::support::scripts::{crowds_outlast_refused_hashes, statistic};
use crate::support::timing::is_exact;
use crate::support::{Server, wait_until};
use crate::{LONG, ms};

#[test]
fn crowds_go_on_after_a_flush_and_without_evalsha() {
    needs!(Users);
    needs!(ErrorStats);
    for query in ["", "?protocol=resp2"] {
        let server = Server::start();
        crowds_outlast_refused_hashes(
            &format!("redis://127.0.0.1:{}{query}", server.port()),
            &server,
            NAME,
        );
    }
}

#[test]
fn the_call_of_a_waiter_that_has_gone_is_repeated_as_text() {
    needs!(ErrorStats);
    let server = Server::start();
    let (_holder, mut seated) = (held(&server), Vec::new());
    for waiters in 1..=4 {
        seated.push(start(&server, 1));
        server.await_waiters(NAME, waiters);
    }
    let last = start(&server, 1);
    server.await_waiters(NAME, 5);
    // The others may have passed through the line, too.
    server.run::<()>(&["CONFIG", "RESETSTAT"]);
    assert!(wait_until(LONG, || statistic(&server, "evalsha", "calls") > 0));
    let texts = statistic(&server, "eval", "calls");
    server.run::<()>(&["SCRIPT", "FLUSH"]);
    last.locks[0].cancel();
    // Other replies to a waiter that has given up stay unread for a second.
    let limit = if is_exact() { ms(500) } else { LONG };
    assert!(wait_until(limit, || statistic(&server, "eval", "calls") > texts));
}
