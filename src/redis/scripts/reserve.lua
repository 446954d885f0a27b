-- Makes or renews the entry of a hold. `docs/internals/safety.md`, section 6, has the rules, and `src/redis/memory/reservations.rs` the
-- same in Rust. Returns the result, the term that it has gone by, its age, for how long the master makes no new entry, and
-- the longest announcement in the ids of the entries that it has visited.
--
-- An entry is `<term> <expiry> <pong>`. Only the expiry of the whole key ends a reservation; that of an entry serves to
-- remove dead readers.

-- The first five words are keys. The client declares only the first one where a cluster refuses all five.
local words = {unpack(KEYS)}
for _, word in ipairs(ARGV) do words[#words + 1] = word end
local own, other, master, common, record, claim, id, pong, mode, life, pause, term, sureness, proven = unpack(words)
-- The age that the term had when the sentinels were asked, and for how long their votes count. Both are 0 without votes.
local vouched, votes_last = tonumber(words[15]), tonumber(words[16])
local count, members, readers, line = unpack(words, 17, 20)
-- `proven` is empty while the client has yet to ask for the age.
life, pause, proven = tonumber(life), tonumber(pause), tonumber(proven)

local KEPT, TAKEN, GONE, CROWDED, TOO_NEW = 'kept', 'taken', 'gone', 'crowded', 'too-new'
local NO_TERM, UNPROVEN, UNVOUCHED = 'no-term', 'unproven', 'unvouched'
-- Two fields are not holders: the rest of a period, and a pause that is longer than some members know.
local PERIOD, PAUSE = 'period', 'pause'
local MOST_VISITED = 64

-- The third mode is that of a semaphore's size: it has only readers, so a pause would protect nobody.
local is_reader, age, wait, announcement = mode ~= 'exclusive', 0, 0, 0
local rivals, writer = is_reader and {other} or {other, own}, is_reader and other or own
-- By the lock's record: the end of the pause by the members' own times, and that of the field PAUSE.
local ends, stored = 0, 0
-- The age at which the pause of this lock ends.
local needed = pause

-- Most locks are free, and so have no keys. A user who may not ask goes through all steps.
local is_unused = claim ~= 'renewal' and redis.pcall('exists', own, other) == 0

-- For a command whose reply is `known` if the lock has no keys. It is still sent if the server cannot tell that the user may send
-- it: a missing rule has to fail the acquire, and not the renewal or the release.
local function call_if_used(known, ...)
  if is_unused and select(2, pcall(redis.acl_check_cmd, ...)) == true then return known end
  return call(...)
end

-- Earlier versions have one clock for all addresses.
local function read_common_clock()
  local noted, since = (call('get', common) or ''):match('^(%x+) (%d+)$')
  if noted and (term == noted or term == '') and now - since > age then
    term, age = term_and_age(master, noted, true, now - since)
  end
end

local function read_record()
  local text = call('get', record) or ''
  local its, first, second = text:match('^(%x+) (%d+) (%d+)$')
  if text == term .. ' returned' then
    needed = 0
  elseif its == term then
    ends, stored = tonumber(first), tonumber(second)
    -- An operator has ended the longer pause, or a writer has returned.
    if now < stored and call('hexists', writer, PAUSE) == 0 then needed = life end
  end
end

local function read_age()
  local assumed = term
  term, age = term_and_age(master, term, sureness == 'sure', proven or 0)
  if age < pause and common ~= master then read_common_clock() end
  vouched = math.max(term == assumed and vouched or 0, age - votes_last)
  if math.min(age, vouched) < pause then read_record() end
  wait = math.max(needed - age, 0)
end

-- Also notes the times in their ids. A holder that is away or cut off answers no ping, so only its entry can tell them.
local function visit_entries(key, length)
  local all = length <= MOST_VISITED and call_if_used({}, 'hgetall', key) or redis.pcall('hscan', key, 0, 'count', MOST_VISITED)[2] or {}
  for i = 1, #all, 2 do
    announcement = math.max(announcement, tonumber(all[i]:sub(17, 21), 16) or 0)
  end
  return all
end

local function has_entry_of_this_term(all)
  for i = 2, #all, 2 do
    if all[i]:sub(1, #term) == term then return true end
  end
end

-- A replica that lags has entries of holders that have released. Beside a reader, others may still be away.
local function remove_entries(key)
  local all = call('hgetall', key)
  for i = 1, #all, 2 do
    if all[i] ~= PERIOD and not (is_reader and all[i] == PAUSE) then call('hdel', key, all[i]) end
  end
end

local function share_pause()
  if wait > life - age and call('pttl', writer) < wait then
    stored = now + wait
    -- The first call fails if the user could not give the key an expiry.
    call('pexpire', writer, wait)
    call('hset', writer, PAUSE, '0 ' .. stored)
    call('pexpire', writer, wait)
  end
  ends = math.max(ends, now + life - age)
  redis.pcall('set', record, term .. ' ' .. ends .. ' ' .. stored, 'px', math.max(ends, stored, now + 1) - now)
end

local function is_crowded()
  local counts = call('pubsub', count, members, readers, line)
  return counts[2] + counts[6] > (is_reader and counts[4] or 0)
end

-- Returns why an entry that is not there must not be made.
local function objection()
  local shared_wait = 0
  for _, key in ipairs(rivals) do
    local length = call_if_used(0, 'hlen', key)
    if length > 0 then
      local visited = visit_entries(key, length)
      if length == 1 and visited[1] == PAUSE then
        shared_wait = call('pttl', key)
      elseif wait == 0 or has_entry_of_this_term(length <= MOST_VISITED and visited or call('hgetall', key)) then
        return TAKEN
      end
    end
  end
  if claim == 'renewal' then
    if wait == 0 then return GONE end
    for _, key in ipairs(rivals) do remove_entries(key) end
  else
    if wait > 0 and not proven then return UNPROVEN end
    if wait > 0 then share_pause() end
    wait = math.max(wait, shared_wait)
    if wait > 0 and mode ~= 'size' then return TOO_NEW end
    -- Votes from within the pause do not rule out a later master, at which a holder has returned in time.
    if vouched < needed and mode ~= 'size' then
      wait = needed + votes_last - age
      return UNVOUCHED
    end
    if claim == 'early' and is_crowded() then return CROWDED end
  end
  -- These change nothing. They fail if the release would fail, or if the server is full. Without them, `hset` is the first write.
  call_if_used(false, 'set', master, '', 'nx')
  call_if_used(0, 'hdel', own, id)
end

local function write_entry()
  local left = math.max(life, call_if_used(-2, 'pttl', own))
  -- After this write, a full server lets the script go on.
  call_if_used(0, 'pexpire', own, left)
  local has_period = left > pause and call_if_used(0, 'hexists', own, PERIOD) == 1
  local all = visit_entries(own, call_if_used(0, 'hlen', own))
  for i = 2, #all, 2 do
    local field, its_term, expiry, rest = all[i - 1], all[i]:match('^(%x+) (%d+)(.*)')
    if its_term ~= term and its_term ~= '0' then
      -- The expiry is by the clock of another master. But the time of a key with a period says nothing about a holder.
      local its = has_period and expiry and math.max(expiry - now, pause) or left
      call('hset', own, field, term .. ' ' .. (now + math.min(its, left)) .. (rest or ''))
    elseif tonumber(expiry) < now then
      call('hdel', own, field)
    end
  end
  call('hset', own, id, term .. ' ' .. (now + life) .. ' ' .. pong)
  -- This must not fail, and a server may write a round number with an exponent.
  call('pexpire', own, string.format('%d', left))
end

local is_there = call_if_used(0, 'hexists', own, id) == 1
if is_there and claim ~= 'renewal' then
  -- An earlier claim has made it, and has gone by a wrong term.
  call('hdel', own, id)
  is_there = false
end
-- A holder does not depend on the master's key, which a full server does not write.
if is_there then pcall(read_age) else read_age() end

local result = term == '' and NO_TERM or not is_there and objection() or KEPT
if result == KEPT then write_entry() end
return {result, term, age, wait, announcement}
