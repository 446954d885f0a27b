//! The scripts that publish a ping (`src/redis/scripts/exact_ping.lua` and `writers_ping.lua`), for
//! servers without Lua.

use super::call::ScriptHost;
use super::reservations::Reply;
use crate::redis::resp::COUNT_LIMIT;
use crate::redis::resp::{EXACT_PING, WRITERS_PING};

/// Runs a ping script with the words that follow it in `EVAL`. Returns `None` for any other script.
pub fn run_ping(host: &mut impl ScriptHost, script: &[u8], words: &[&[u8]]) -> Option<Reply> {
    let counted: &[&[u8]] = match *words {
        [b"0", channel, ping] if EXACT_PING.is(script) => {
            host.send(channel, ping);
            &[channel]
        }
        [b"0", channel, readers, writers, ping, response, waiting] if WRITERS_PING.is(script) => {
            let in_queue = host.subscribers(readers) + host.subscribers(writers);
            let to: &[&[u8]] = if host.subscribers(channel) == in_queue {
                &[writers, response]
            } else if host.subscribers(channel).max(host.subscribers(readers)) < COUNT_LIMIT {
                &[channel]
            } else {
                &[]
            };
            for channel in to {
                host.send(channel, ping);
            }
            &[channel, readers, waiting]
        }
        _ => return None,
    };
    let pair = |channel: &&[u8]| {
        [Reply::Text(channel.to_vec()), Reply::Number(host.subscribers(channel) as i64)]
    };
    Some(Reply::List(counted.iter().flat_map(pair).collect()))
}
