-- Offers the free slots of a semaphore to its first waiters, side by side. An offer is only advice: the locks of the slots
-- limit the holders. `docs/internals/recipes.md` has the rules.
--
-- The first key has the queue: its first ticket ever, the first one without an offer, the latest one, the time of the latest
-- check of the holders, and the open offers. The other keys have the entries of the slots that it looks at, from the slot `from` on.
--
-- The step `draw` returns a new ticket. `enter` and `serve` return how many tickets come before the caller's, and 1 if no slot is
-- left for it, or 2 if a waiter before it is blocked. They return nothing if the queue does not know that ticket.
local stem, step, own, permits, from = ARGV[1], ARGV[2], ARGV[3] + 0, ARGV[4], ARGV[5] + 0
local OFFER_MS, CHECK_MS, KEY_MS, MOST_SKIPPED, WIDEST_GAP = 2000, 2000, 86400000, 1024, 16
local call, format = redis.call, string.format

-- Each waiter follows the channel of its ticket with the size 0. While it takes offers, it also follows that with its own size.
-- While holders keep it from using the free slots, it follows a third one.
local ANY_SIZE, BLOCKED, own_size = '00000000', 'ffffffff', format('%08x', permits)

local time, stored = call('TIME'), call('GET', KEYS[1]) or ''
local now = time[1] * 1000 + math.floor(time[2] / 1000)
local first, head, last, open = stored:match('^(%d+) (%d+) (%d+) (.*)')
-- Those behind a ticket of a lost queue have to draw again too. They call seldom, and all newcomers would pass them.
if own > 0 and not (first and own >= first + 0) then
  local told = own
  for number = own + 1, own + MOST_SKIPPED do
    if call('PUBLISH', stem .. ANY_SIZE .. format('%016x', number), 'lost') > 0 then told = number end
    if number - told > WIDEST_GAP then break end
  end
end
if first then
  first, head, last = first + 0, head + 0, last + 0
elseif step == 'draw' then
  -- Waiters may still have tickets of a queue that the server has lost. These are lower.
  first = now * 1000 + time[2] % 1000 + 1
  head, last, open = first, first - 1, ''
else
  return {}
end

-- The script of version 0.5.0 drops this time, which then starts again.
local checked, rest = open:match('^(%d+);(.*)')
checked, open = tonumber(checked or now), rest or open

local function save()
  local text = format('%.0f %.0f %.0f %.0f;', first, head, last, checked) .. open
  if text ~= stored then call('SET', KEYS[1], text, 'px', KEY_MS) end
end

if step == 'draw' then
  last = last + 1
  save()
  return {last}
end

local is_known = own >= math.max(first, head - MOST_SKIPPED) and own <= last
-- The queue may have passed a ticket whose waiter had not subscribed yet, or could not use its offer.
if step == 'enter' and is_known then
  head = math.min(head, own)
  local at = open:find(format('%016x,', own), 1, true)
  if at then open = open:sub(1, at - 9) .. open:match('^[^;]*;?(.*)', at) end
end

local function count(channels) return #channels > 0 and call('PUBSUB', 'NUMSUB', unpack(channels)) or {} end

-- Keeps the offers that still stand, and finds the slots without a member or an offer.
local offers, has_offer, vacant, entries = {}, {}
local function look()
  local recent, channels, is_offered, keys = {}, {}, {}, {}
  for text, waiter, slot, made in open:gmatch('((%x+),(%d+),(%d+);)') do
    if math.abs(now - made) < OFFER_MS then
      recent[#recent + 1], channels[#channels + 1] = {text, waiter:sub(9), slot + 0}, stem .. waiter
    end
  end
  for i = 2, #KEYS do channels[#channels + 1] = KEYS[i]:sub(1, -#'-lock-hold' - 1) end
  local counts = count(channels)
  for i, offer in ipairs(recent) do
    if counts[2 * i] > 0 then offers[#offers + 1], has_offer[offer[2]], is_offered[offer[3]] = offer[1], true, true end
  end
  vacant = {}
  for i = #KEYS, 2, -1 do
    if counts[2 * (#recent + i - 1)] == 0 and not is_offered[from + i - 2] then vacant[#vacant + 1], keys[#keys + 1] = i, KEYS[i] end
  end
  open, entries = '', #keys > 0 and call('EXISTS', unpack(keys)) or 0
end

-- Returns the lowest of those slots that has no entry.
local function free_slot()
  while #vacant > entries do
    local i = table.remove(vacant)
    if entries == 0 or call('EXISTS', KEYS[i]) == 0 then return from + i - 2 end
    entries = entries - 1
  end
end

local messages, is_full, is_blocked, counts, at = {}, false, false, {}, 1

-- Waiters that get slots quickly never meet a silent holder. So now and then the one that is served has to ask all holders.
local has_ordered
local function order_check(channel)
  if math.abs(now - checked) >= CHECK_MS then checked, has_ordered, messages[#messages + 1] = now, true, {channel, 'check'} end
end

for turn = 1, MOST_SKIPPED do
  if head > last then break end
  if at > #counts then
    local channels = {}
    for number = head, math.min(last, head + #counts / 2 + 1) do
      local ticket = format('%016x', number)
      channels[#channels + 1], channels[#channels + 2] = stem .. ANY_SIZE .. ticket, stem .. own_size .. ticket
    end
    counts, at = count(channels), 1
  end
  local channel, ticket = counts[at], counts[at]:sub(-16)
  if counts[at + 1] > 0 then
    is_blocked = head < own and counts[at + 3] == 0 and count({stem .. BLOCKED .. ticket})[2] > 0
    -- The look is most of the cost, and an arrival frees no slot for those before it. But if the first waiter has gone, its
    -- offer may have crossed its leaving, and under overload all later ones may be gone before they call.
    if step == 'enter' and head < own and turn == 1 then break end
    if not vacant then look() end
    if not has_offer[ticket] then
      -- This waiter needs other slots, or looks for itself. Nobody passes it.
      if counts[at + 3] == 0 then
        order_check(channel)
        break
      end
      local slot = free_slot()
      is_full = not slot
      if is_full then break end
      order_check(channel)
      messages[#messages + 1], offers[#offers + 1] = {channel, slot}, format('%s%s,%d,%.0f;', own_size, ticket, slot, now)
    end
  end
  head, at = head + 1, at + 4
end
-- A server that refuses to store the offers must not repeat them with each call.
open = open .. table.concat(offers)
save()
for _, message in ipairs(messages) do call('PUBLISH', unpack(message)) end
-- In a full queue the served waiter's time is nearly up, and before 0.9.0 its check ends with it. So
-- the newest one checks too. The last tickets may not have subscribed yet.
for number = has_ordered and last or 0, math.max(head + 1, last - MOST_SKIPPED), -1 do
  if call('PUBLISH', stem .. ANY_SIZE .. format('%016x', number), 'check') > 0 then break end
end
return is_known and {math.max(own - head, 0), is_blocked and 2 or is_full and own >= head and 1 or 0} or {}
