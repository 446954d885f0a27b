-- A *parked* job waits in Sidekiq's schedule until its limit lets it run. The schedule has the job's only copy. To find
-- it there, each queue has an index that maps a job's *turn* (its sequence number) to its time in the schedule.

-- After how many seconds a parked job comes due in Sidekiq's schedule, unless a worker moves its time forward again.
-- Sidekiq enqueues a job that is due, so the job still runs if the gem's own keys are lost.
local FALLBACK = 600

-- The JSON field with a parked job's turn. It stands near the beginning of the payload, so `is_marked` searches only
-- the first 100 bytes.
local TURN = '"portalock_turn":'
local function mark(turn) return TURN .. turn .. ',' end
local function is_marked(payload, text) return payload:sub(1, 100):find(text, 1, true) end

local scheduled = 0

local function unindex(queue, turn) redis.call('zremrangebyscore', queue.index, turn, turn) end

-- Puts a job into Sidekiq's schedule, due in FALLBACK seconds. For a job that is there already, this moves the time
-- forward.
local function schedule(queue, job)
  -- Give each job a different time. To delete or move one job, Sidekiq's API briefly removes all jobs with the same
  -- time from the schedule, and `find` would take the others for deleted.
  local due = string.format('%.6f', time[1] + FALLBACK + (time[2] + scheduled) / 1e6)
  scheduled = scheduled + 1
  unindex(queue, job.turn)
  redis.call('zadd', queue.index, job.turn, job.turn .. ' ' .. job.since .. ' ' .. due)
  redis.call('zadd', keys.schedule, due, job.payload)
end

-- Returns the parked job with this turn, or nil. If an operator has deleted or moved the job, this also removes it from
-- the index.
local function find(queue, turn)
  local entry = redis.call('zrangebyscore', queue.index, turn, turn)[1]
  if not entry then return end
  local since, due = entry:match(' (%d+) (.*)')
  for _, payload in ipairs(redis.call('zrangebyscore', keys.schedule, due, due)) do
    if is_marked(payload, mark(turn)) then return {turn = turn, since = since, payload = payload} end
  end
  unindex(queue, turn)
end
