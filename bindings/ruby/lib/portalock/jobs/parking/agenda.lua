-- When the workers' watch threads have to look at which line.

-- The milliseconds between two checks that the periods of a resting line are still there.
local CHECK_EVERY = 55000

local function look_by(at, line)
  local planned = redis.call('zscore', keys.lines, line)
  if not planned or at < tonumber(planned) then redis.call('zadd', keys.lines, digits(at), line) end
end

-- The next time of something that recurs. Each line has its own phase, so that lines that began together spread out.
local function next_in_cycle(interval, line)
  return now + interval - (now + tonumber(redis.sha1hex(line):sub(1, 7), 16)) % interval
end

-- A claim only puts the line off, so another worker takes over if this one dies.
local function claim(key, most, next_time)
  local due = redis.call('zrangebyscore', key, '-inf', digits(now), 'limit', 0, most)
  for _, line in ipairs(due) do redis.call('zadd', key, digits(next_time(line)), line) end
  return due
end

-- Returns the lines to review, the resting ones to check, and the milliseconds until the next review, if any.
local function claim_due()
  for _, line in ipairs(redis.call('zrange', keys.old_lines, 0, BATCH - 1)) do
    look_by(now, line)
    redis.call('zrem', keys.old_lines, line)
  end
  if redis.call('exists', keys.lines, keys.resting) == 0 then return {{}, {}} end
  local lines = claim(keys.lines, 8, function() return now + LOOK_AFTER end)
  local resting = claim(keys.resting, 16, function(line) return next_in_cycle(CHECK_EVERY, line) end)
  local next_look = redis.call('zrange', keys.lines, 0, 0, 'withscores')[2]
  return {lines, resting, next_look and next_look - now}
end

if request.step == 'due' then return {'done', claim_due()} end
