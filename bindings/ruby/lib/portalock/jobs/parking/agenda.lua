-- Plans when a worker has to review each line of parked jobs.
--
-- job_limit.rb and parking.rb define the terms. A line is *resting* while periods occupy all its places, and no job
-- runs in them.

-- The milliseconds between two checks that periods still occupy all places of a resting line. An operator may have
-- ended a period early with `portalock evict`. `review_calls` in watch_steps.lua also uses this as its longest
-- interval.
local CHECK_EVERY = 55000

local function look_by(at, line)
  local planned = redis.call('zscore', keys.lines, line)
  if not planned or at < tonumber(planned) then redis.call('zadd', keys.lines, digits(at), line) end
end

-- Returns the next time for a task that recurs every `interval` milliseconds. The line's name sets the phase, so that
-- lines which began together are not all due together.
local function next_in_cycle(interval, line)
  return now + interval - (now + tonumber(redis.sha1hex(line):sub(1, 7), 16)) % interval
end

-- Returns up to `most` lines that are due in the sorted set `key`, and gives them a later time there. So other workers
-- leave these lines to the worker that has asked, but take them over if it dies.
local function claim(key, most, next_time)
  local due = redis.call('zrangebyscore', key, '-inf', digits(now), 'limit', 0, most)
  for _, line in ipairs(due) do redis.call('zadd', key, digits(next_time(line)), line) end
  return due
end

-- Claims and returns up to 8 lines that are due for a review, and up to 16 resting lines that are due for a check of
-- their periods. The third result is the milliseconds until the next review, if one is planned. That time may have
-- passed already if more lines are due.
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
