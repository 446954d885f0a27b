//! The scripts of the line (`src/redis/scripts/call.lua` and `src/redis/scripts/call_strays.lua`),
//! for servers without Lua.

use crate::redis::resp::COUNT_LIMIT;

/// The commands that the scripts use.
pub trait ScriptHost {
    /// `PUBSUB NUMSUB`
    fn subscribers(&self, channel: &[u8]) -> u64;
    /// `PUBLISH`
    fn send(&mut self, channel: &[u8], payload: &[u8]);
    /// `draw_ticket` of `src/redis/scripts/tickets.lua`
    fn draw(&mut self, key: &[u8]) -> u64;
}

/// Tickets are grouped in blocks of 16, those again in blocks of 16, and so on up to the level
/// `TOP`. Each block has a channel, whose subscribers show that a ticket in the block is waiting. A
/// call searches `REACH` blocks of the top level on each side of the caller's ticket.
const TOP: u64 = 4;
const REACH: u64 = 4;

/// Runs `call.lua` with the words that follow it in `EVAL`. Returns `None` if they are not those of
/// a call.
pub fn run_call(host: &mut impl ScriptHost, words: &[&[u8]]) -> Option<Vec<u64>> {
    let (key, arguments) = match words {
        [b"1", key, arguments @ ..] => (Some(key), arguments),
        [b"0", arguments @ ..] => (None, arguments),
        _ => return None,
    };
    let [line, seats, lock, predecessor, come, wait, numbers @ ..] = arguments else {
        return None;
    };
    let numbers: Vec<u64> = numbers.iter().copied().map(number).collect::<Option<_>>()?;
    let [most_seats, longest, calls, own, passed, resume] = numbers[..] else { return None };

    // Count, and stop if nobody needs a message.
    let mut reply = [line, seats, lock].map(|channel| host.subscribers(channel)).to_vec();
    let exceeds = |count, most| count > most && count < COUNT_LIMIT;
    let is_full = most_seats == 0 || exceeds(reply[1], most_seats - 1);
    if reply[0] == 0
        || exceeds(reply[0], longest)
        || host.subscribers(predecessor) > 0
        || is_full && wait.is_empty()
    {
        return Some(reply);
    }

    // The caller's ticket says where to search. Near 2^53 the numbers of Lua are not exact.
    let own = if own == 0 { host.draw(key?) } else { own };
    if own >= 1 << 52 {
        return Some(reply);
    }
    let name = block_names(seats)?;
    let middle = own >> (4 * TOP);
    let first = |host: &_, from| {
        let has_waiter = |level, block| ScriptHost::subscribers(host, &name(level, block)) > 0;
        let mut blocks = middle.saturating_sub(REACH)..=middle + REACH;
        blocks.find_map(|block| lowest(&has_waiter, TOP, block, from))
    };

    // Find the first waiter. A caller that is about to leave the line wants the one behind it.
    let from = if most_seats == 0 { own + 1 } else { 1 };
    let Some(head) = first(host, from) else { return Some(reply) };
    let start = if head == passed { first(host, resume) } else { Some(head) };
    let Some(start) = start else { return Some(reply) };
    if is_full {
        host.send(&name(0, start), wait);
        return Some(reply);
    }

    // Call the waiters in order, but none behind the caller.
    let mut last = start;
    for left in (0..calls).rev() {
        host.send(&name(0, last), come);
        if left == 0 || last == own {
            break;
        }
        let Some(next) = first(host, last + 1) else { break };
        last = next;
    }
    reply.extend([head, start, last]);
    Some(reply)
}

/// Runs `call_strays.lua` with the words that follow it in `EVAL`. The script looks for waiters
/// whose tickets do not come from the present ticket counter, for example because the server has
/// lost the earlier one. Returns whether it has found any, and so has published the counter's value
/// to the line.
pub fn run_call_strays(host: &mut impl ScriptHost, words: &[&[u8]]) -> Option<bool> {
    let &[b"1", key, line, seats, drawn] = words else { return None };
    let (drawn, waiters, name) = (number(drawn)?, host.subscribers(line), block_names(seats)?);
    if waiters == 0 || drawn / 16 % waiters.div_ceil(16) > 0 {
        return Some(false);
    }
    let blocks = (1..=TOP).flat_map(|level| {
        let own = (drawn + waiters + 32) >> (4 * level);
        let first = if level < TOP { own - own % 16 } else { own.saturating_sub(REACH) };
        (first..own).map(move |block| (level, block))
    });
    if blocks.map(|(level, block)| host.subscribers(&name(level, block))).sum::<u64>() >= waiters {
        return Some(false);
    }
    let latest = host.draw(key);
    let message = format!(r#"{{"line":"counter","ticket":{latest},"waiters":{waiters}}}"#);
    host.send(line, message.as_bytes());
    Some(true)
}

fn number(word: &[u8]) -> Option<u64> {
    std::str::from_utf8(word).ok()?.parse().ok()
}

/// Returns a function that names the channel of a block: a range of 16^`level` consecutive tickets.
/// The name is that of the channel `seats`, with the level and the block's number as its last 16
/// hex digits.
fn block_names(seats: &[u8]) -> Option<impl Fn(u64, u64) -> Vec<u8>> {
    let stem = seats.get(..seats.len().checked_sub(16)?)?;
    Some(move |level, block| [stem, format!("{level:02x}{block:014x}").as_bytes()].concat())
}

/// Returns the lowest ticket that belongs to a waiter and is not below `from`, within one block of
/// tickets. A block of level 0 is a single ticket, and each higher block consists of 16 blocks of
/// the level below.
fn lowest(has_waiter: &dyn Fn(u64, u64) -> bool, level: u64, block: u64, from: u64) -> Option<u64> {
    if block < from >> (4 * level) || !has_waiter(level, block) {
        return None;
    }
    match level {
        0 => Some(block),
        _ => (0..16).find_map(|part| lowest(has_waiter, level - 1, block * 16 + part, from)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A fake server at which every ticket has a waiter in the line. It records the channels that
    /// get a message.
    struct FullLine(Vec<Vec<u8>>);

    impl ScriptHost for FullLine {
        fn subscribers(&self, channel: &[u8]) -> u64 {
            u64::from(channel != b"nobody")
        }

        fn send(&mut self, channel: &[u8], _: &[u8]) {
            self.0.push(channel.to_vec());
        }

        fn draw(&mut self, _: &[u8]) -> u64 {
            unreachable!("the caller has a ticket")
        }
    }

    #[test]
    fn a_waiter_tells_its_successor_and_not_the_skipped_ones_before_it() {
        let call = "0 line 0000000000000000 lock nobody come wait 0 99 1 8 0 0";
        let mut line = FullLine(Vec::new());
        run_call(&mut line, &Vec::from_iter(call.split(' ').map(str::as_bytes))).unwrap();
        assert_eq!(line.0, [b"0000000000000009"]);
    }
}
