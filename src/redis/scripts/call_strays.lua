-- Looks for strays: waiters in the line whose tickets cannot come from this counter. If there are any, it tells the line where
-- the counter stands. The sender has just drawn the ticket `drawn`. Returns 1 if it has told the line.

local counter = KEYS[1]
local line, seats, drawn = ARGV[1], ARGV[2], ARGV[3] + 0
local floor = math.floor

-- A message costs as much as the line is long. So a line of n waiters gets one for n tickets at most.
local waiters = redis.call('PUBSUB', 'NUMSUB', line)[2]
if waiters == 0 or floor(drawn / 16) % math.ceil(waiters / 16) > 0 then return 0 end

-- Counts the tickets below `limit`, as far down as every call searches. call.lua explains the blocks.
local stem, limit, blocks = seats:sub(1, -17), drawn + waiters + 32, {}
for level = 1, 4 do
  local own = floor(limit / 16 ^ level)
  for block = level < 4 and own - own % 16 or math.max(own - 4, 0), own - 1 do
    blocks[#blocks + 1] = stem .. string.format('%02x%014x', level, block)
  end
end
local counts, strays = redis.call('PUBSUB', 'NUMSUB', unpack(blocks)), waiters
for i = 2, #counts, 2 do strays = strays - counts[i] end
if strays <= 0 then return 0 end

-- The sender may have been slow. Only a new ticket shows what the counter has given out so far.
local latest = draw_ticket(counter)
redis.call('PUBLISH', line, string.format('{"line":"counter","ticket":%d,"waiters":%d}', latest, waiters))
return 1
