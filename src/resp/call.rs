//! The script that calls a waiter from the line. `src/memory/call.rs` has the same in Rust.

/// Carries out a [`Call`](crate::protocol::Call). The arguments are the line, the seats, the lock channel, the message, the
/// numbers of seats and of waiters to call, the own ticket, the two tickets of the waiters to leave out, a channel whose
/// subscriber makes the call needless, the message if no seat is free, and the longest line in which to call.
/// A missing ticket is 0, a missing message empty.
///
/// `lowest` counts blocks of tickets, and goes down into the first one that has a waiter. The first waiter is mostly near
/// the own ticket, so the blocks around that are split at once, and one count is enough. A caller without a ticket draws
/// one, only to know where to search, and gives the counter its expiry as any draw does. With a counter near 2^53 the loops
/// would never end. A count that is wrong (2^22 or more) must not keep a waiter in the line.
pub(crate) const CALL: &str = "\
    local counts = redis.call('PUBSUB', 'NUMSUB', ARGV[1], ARGV[2], ARGV[3], ARGV[10]) \
    local reply = {counts[2], counts[4], counts[6]} \
    local function over(count, most) return count > most and count < 4194304 end \
    local full = ARGV[5] == '0' or over(counts[4], ARGV[5] - 1) \
    if counts[2] == 0 or over(counts[2], ARGV[12] + 0) or counts[8] > 0 then return reply end \
    if full and ARGV[11] == '' then return reply end \
    local own, floor, max, min = ARGV[7] + 0, math.floor, math.max, math.min \
    if own == 0 then \
      own = redis.call('INCR', KEYS[1]) \
      if own % 16 == 1 then redis.pcall('EXPIRE', KEYS[1], 604800) end \
      if own < 1 or own >= 2 ^ 52 then return reply end \
    end \
    local stem = string.sub(ARGV[2], 1, -17) \
    local digits = {[0] = '0', '1', '2', '3', '4', '5', '6', '7', '8', '9', 'a', 'b', 'c', 'd', 'e', 'f'} \
    local function lowest(level, from, to) \
      local names, n = {}, 0 \
      local function add(level, from, to) \
        local size, prefix = 16 ^ level \
        local mine = level > 0 and floor(own / size) \
        for block = floor(from / size), floor(to / size) do \
          local digit = block % 16 \
          if digit == 0 or not prefix then \
            prefix = stem .. string.format('%02x%013x', level, floor(block / 16)) end \
          if block == mine then add(level - 1, max(from, block * size), min(to, block * size + size - 1)) \
          else n = n + 1 names[n] = prefix .. digits[digit] end \
        end \
      end \
      if from > to then return end \
      add(level, from, to) \
      local counts = redis.call('PUBSUB', 'NUMSUB', unpack(names)) \
      for i = 1, n do \
        if counts[2 * i] > 0 then \
          local level, block = string.sub(names[i], -16, -15) + 0, tonumber(string.sub(names[i], -14), 16) \
          if level == 0 then return block end \
          local size = 16 ^ level \
          local found = lowest(level - 1, max(from, block * size), min(to, block * size + size - 1)) \
          if found then return found end \
        end \
      end \
    end \
    local function first(from) \
      from = max(from, (floor(own / 65536) - 4) * 65536) \
      local near = own - own % 16 + 15 \
      return lowest(4, from, near) or lowest(4, max(from, near + 1), own + 262144) \
    end \
    local head = first(1) \
    local ticket = head \
    if head == ARGV[8] + 0 then ticket = first(ARGV[9] + 0) end \
    for left = max(ARGV[6] - 1, 0), 0, -1 do \
      if not ticket then break end \
      local to = stem .. string.format('%016x', ticket) \
      if full then redis.call('PUBLISH', to, ARGV[11]) break end \
      if ARGV[6] ~= '0' then redis.call('PUBLISH', to, ARGV[4]) end \
      reply[4], reply[5], reply[6] = head, reply[5] or ticket, ticket \
      ticket = left > 0 and ticket ~= own and first(ticket + 1) \
    end \
    return reply";
