-- Calls the first waiters of the line to the lock channel if a seat is free, in one step.
--
-- Returns the numbers of waiters in the line, of seats that are taken, and of members. If it has found a waiter for a free
-- seat, three tickets follow: the lowest one in the line, and the first and the last one that it has called.

-- Only a caller without a ticket has to name the counter of tickets.
local counter = KEYS[1]
-- Channels. A subscriber of `predecessor` makes the call needless.
local line, seats, lock, predecessor = unpack(ARGV, 1, 4)
-- Messages. `come` calls a waiter. If no seat is free, the first waiter gets `wait`, unless that is empty.
local come, wait = unpack(ARGV, 5, 6)
-- Nobody is called if `most_seats` are taken, or if more than `longest` wait. With `calls` 0 the first waiter is only found.
local most_seats, longest, calls = ARGV[7] + 0, ARGV[8] + 0, ARGV[9] + 0
-- Tickets, or 0 for none. If `passed` is the lowest one in the line, the waiters before `resume` are left out.
local own, passed, resume = ARGV[10] + 0, ARGV[11] + 0, ARGV[12] + 0

-- Some servers report counts that cannot be true. These must not keep a waiter in the line.
local function exceeds(count, most) return count > most and count < 2 ^ 22 end

local counts = redis.call('PUBSUB', 'NUMSUB', line, seats, lock, predecessor)
local waiters, seated = counts[2], counts[4]
local reply = {waiters, seated, counts[6]}
local is_full = most_seats == 0 or exceeds(seated, most_seats - 1)
if waiters == 0 or exceeds(waiters, longest) or counts[8] > 0 or is_full and wait == '' then return reply end

if own == 0 then
  -- The ticket only says where to search.
  own = draw_ticket(counter)
  -- Near 2^53 the numbers of Lua are not exact, and the loops below would never end.
  if own < 1 or own >= 2 ^ 52 then return reply end
end

-- A waiter follows the channel of its ticket, which is a block of level 0, and those of its blocks of 16^level tickets. Their
-- names are `stem`, 2 hex digits for the level, and 14 for the number of the block.
local stem, floor, max, min = seats:sub(1, -17), math.floor, math.max, math.min
local digits = {[0] = '0', '1', '2', '3', '4', '5', '6', '7', '8', '9', 'a', 'b', 'c', 'd', 'e', 'f'}

-- Returns the lowest ticket in this range that has a waiter. It counts blocks, and goes down into the first one with a waiter.
local function lowest(level, from, to)
  if from > to then return end
  local names, n = {}, 0
  local function add(level, from, to)
    local size, prefix = 16 ^ level
    local mine = level > 0 and floor(own / size)
    for block = floor(from / size), floor(to / size) do
      -- string.format is slow, so sixteen blocks share one.
      local digit = block % 16
      if digit == 0 or not prefix then prefix = stem .. string.format('%02x%013x', level, floor(block / 16)) end
      if block == mine then
        -- The first waiter is mostly near the caller. So that block is split at once, and one count is enough.
        add(level - 1, max(from, block * size), min(to, block * size + size - 1))
      else
        n = n + 1
        names[n] = prefix .. digits[digit]
      end
    end
  end
  add(level, from, to)
  local counts = redis.call('PUBSUB', 'NUMSUB', unpack(names))
  for i = 1, n do
    if counts[2 * i] > 0 then
      local level, block = names[i]:sub(-16, -15) + 0, tonumber(names[i]:sub(-14), 16)
      if level == 0 then return block end
      local size = 16 ^ level
      local found = lowest(level - 1, max(from, block * size), min(to, block * size + size - 1))
      if found then return found end
    end
  end
end

-- Returns the first waiter from this ticket on, within four of the largest blocks on each side of the caller's.
local function first(from)
  from = max(from, (floor(own / 65536) - 4) * 65536)
  local near = own - own % 16 + 15
  return lowest(4, from, near) or lowest(4, max(from, near + 1), own + 4 * 65536)
end

-- Returns the first waiter of a short line that stands just behind the caller, as it mostly does. That needs no search.
local function first_of_few()
  if waiters > 24 then return end
  local names, prefix = {}
  for i = 1, waiters + most_seats do
    local digit = (own + i) % 16
    if digit == 0 or not prefix then prefix = stem .. string.format('%015x', floor((own + i) / 16)) end
    names[i] = prefix .. digits[digit]
  end
  local counts, found, lowest = redis.call('PUBSUB', 'NUMSUB', unpack(names)), 0
  for i = #names, 1, -1 do
    if counts[2 * i] > 0 then found, lowest = found + counts[2 * i], own + i end
  end
  return found == waiters and lowest
end

-- A caller with `most_seats` 0 and a `wait` is about to leave the line, and tells the waiter behind it.
local head
if most_seats == 0 then head = first(own + 1) else head = first_of_few() or first(1) end
local ticket = head
if head == passed then ticket = first(resume) end
for left = max(calls - 1, 0), 0, -1 do
  if not ticket then break end
  local waiter = stem .. string.format('%016x', ticket)
  if is_full then
    redis.call('PUBLISH', waiter, wait)
    break
  end
  if calls > 0 then redis.call('PUBLISH', waiter, come) end
  reply[4], reply[5], reply[6] = head, reply[5] or ticket, ticket
  -- Nobody behind the caller is called.
  ticket = left > 0 and ticket ~= own and first(ticket + 1)
end
return reply
