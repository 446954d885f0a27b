-- Offers the free slots of a semaphore to its first waiters, side by side. An offer is only advice: the locks of the slots
-- limit the holders. `docs/internals/recipes.md` has the rules.
--
-- The first key has the queue: its first ticket ever, the first one without an offer, the latest one, and the open offers. The
-- other keys have the entries of the slots.
--
-- The step `draw` returns a new ticket. `enter` and `serve` return how many tickets come before the caller's, and 1 if no slot is
-- left for it. They return nothing if the queue does not know that ticket.
local stem, step, own, permits = ARGV[1], ARGV[2], ARGV[3] + 0, #KEYS - 1
local OFFER_MS, KEY_MS, MOST_SKIPPED = 2000, 86400000, 1024
local call, format = redis.call, string.format

local time, stored = call('TIME'), call('GET', KEYS[1]) or ''
local now = time[1] * 1000 + math.floor(time[2] / 1000)
local first, head, last, open = stored:match('^(%d+) (%d+) (%d+) (.*)')
if first then
  first, head, last = first + 0, head + 0, last + 0
elseif step == 'draw' then
  -- Waiters may still have tickets of a queue that the server has lost. These are lower.
  first = now * 1000 + time[2] % 1000 + 1
  head, last, open = first, first - 1, ''
else
  return {}
end

local function save()
  local text = format('%.0f %.0f %.0f ', first, head, last) .. open
  if text ~= stored then call('SET', KEYS[1], text, 'px', KEY_MS) end
end

if step == 'draw' then
  last = last + 1
  save()
  return {last}
end

local is_known = own >= math.max(first, head - MOST_SKIPPED) and own <= last
-- The queue may have passed a ticket whose waiter had not subscribed yet, or could not use its offer.
if step == 'enter' and is_known then head = math.min(head, own) end

-- Each waiter follows the channel of its ticket with the size 0. While it takes offers, it also follows that with its own size.
local function channel(ticket, size) return stem .. format('%08x%016x', size, ticket) end

local function followed(channels)
  local counts, all = #channels > 0 and call('PUBSUB', 'NUMSUB', unpack(channels)), {}
  for i = 1, #channels do all[i] = counts[2 * i] > 0 end
  return all
end

local offers, channels, has_offer, is_offered = {}, {}, {}, {}
for text, ticket, size, slot, made in open:gmatch('((%d+),(%d+),(%d+),(%d+);)') do
  if math.abs(now - made) < OFFER_MS and not (step == 'enter' and ticket + 0 == own) then
    offers[#offers + 1], channels[#channels + 1] = {text, ticket + 0, slot + 0}, channel(ticket, size)
  end
end
open = ''
for i, stands in ipairs(followed(channels)) do
  if stands then open, has_offer[offers[i][2]], is_offered[offers[i][3]] = open .. offers[i][1], true, true end
end

-- Returns the lowest slot without a member, an entry or an offer.
local vacant, entries
local function free_slot()
  if not vacant then
    local slots, keys = {}, {}
    for i = 1, permits do slots[i] = KEYS[i + 1]:sub(1, -#'-lock-hold' - 1) end
    vacant = {}
    for i, is_used in ipairs(followed(slots)) do
      if not is_used and not is_offered[i - 1] then vacant[#vacant + 1], keys[#keys + 1] = i - 1, KEYS[i + 1] end
    end
    entries = #keys > 0 and call('EXISTS', unpack(keys)) or 0
  end
  while #vacant > entries do
    local slot = table.remove(vacant, 1)
    if entries == 0 or call('EXISTS', KEYS[slot + 2]) == 0 then return slot end
    entries = entries - 1
  end
end

local new, is_full, counts, at = {}, false, {}, 1
for _ = 1, MOST_SKIPPED do
  if head > last then break end
  if at > #counts then
    channels = {}
    for ticket = head, math.min(last, head + #counts + 3) do
      channels[#channels + 1], channels[#channels + 2] = channel(ticket, 0), channel(ticket, permits)
    end
    counts, at = followed(channels), 1
  end
  if counts[at] and not has_offer[head] then
    -- This waiter needs other slots, or looks for itself. Nobody passes it.
    if not counts[at + 1] then break end
    local slot = free_slot()
    is_full = not slot
    if is_full then break end
    new[#new + 1], open = {channel(head, 0), slot}, open .. format('%.0f,%d,%d,%.0f;', head, permits, slot, now)
  end
  head, at = head + 1, at + 2
end
-- A server that refuses to store the offers must not repeat them with each call.
save()
for _, offer in ipairs(new) do call('PUBLISH', unpack(offer)) end
return is_known and {math.max(own - head, 0), is_full and own >= head and 1 or 0} or {}
