-- Removes a reservation or a period. The key then lives only as long as the other entries, which may be of dead readers with
-- shorter times. In a crowd that is left to the last ones. With `holder`, only an entry that names this id or term is removed.

local key, id, holder = KEYS[1], ARGV[1], ARGV[2]
local MOST_VISITED = 64

if holder then
  local all = redis.call('hgetall', key)
  for i = 1, #all, 2 do
    if all[i] == id and not all[i + 1]:find(holder, 1, true) then return 0 end
  end
end

local removed = redis.call('hdel', key, id)
local others = redis.call('hlen', key)
if others == 0 or others > MOST_VISITED then return removed end

local all, latest = redis.call('hgetall', key), 0
for i = 2, #all, 2 do latest = math.max(latest, tonumber(all[i]:match('^%x+ (%d+)')) or math.huge) end
local time = redis.call('time')
local left = latest - (time[1] * 1000 + math.floor(time[2] / 1000))
if left < redis.call('pttl', key) then redis.call('pexpire', key, left) end
return removed
