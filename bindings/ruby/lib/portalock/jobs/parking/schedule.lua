-- The only copy of a parked job is in Sidekiq's schedule. The index of its queue has its time there, by which it is found.

-- After how many seconds a job is due by itself, unless a worker renews it.
local FALLBACK = 600

-- This field is at the beginning of a payload.
local TURN = '"portalock_turn":'
local function mark(turn) return TURN .. turn .. ',' end
local function is_marked(payload, text) return payload:sub(1, 100):find(text, 1, true) end

local scheduled = 0

local function unindex(queue, turn) redis.call('zremrangebyscore', queue.index, turn, turn) end

-- Puts a job into the schedule, or renews its time there.
local function schedule(queue, job)
  -- To handle one job, Sidekiq's API takes all with its time out of the schedule for a moment. So no two have the same.
  local due = string.format('%.6f', time[1] + FALLBACK + (time[2] + scheduled) / 1e6)
  scheduled = scheduled + 1
  unindex(queue, job.turn)
  redis.call('zadd', queue.index, job.turn, job.turn .. ' ' .. job.since .. ' ' .. due)
  redis.call('zadd', keys.schedule, due, job.payload)
end

-- Returns the job with this turn. One that an operator has deleted or moved is forgotten.
local function find(queue, turn)
  local entry = redis.call('zrangebyscore', queue.index, turn, turn)[1]
  if not entry then return end
  local since, due = entry:match(' (%d+) (.*)')
  for _, payload in ipairs(redis.call('zrangebyscore', keys.schedule, due, due)) do
    if is_marked(payload, mark(turn)) then return {turn = turn, since = since, payload = payload} end
  end
  unindex(queue, turn)
end
