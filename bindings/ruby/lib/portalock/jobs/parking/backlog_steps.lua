-- The steps that measure the parked jobs of one Sidekiq queue, or of one line. A *parked* job waits in Sidekiq's
-- schedule until its limit lets it run. The parked jobs of one lock name form a *line*.
--
-- Each step replies with the number of those jobs, and the milliseconds that the oldest has waited. An operator may
-- have deleted the oldest jobs from the schedule, so the step first drops their entries until it finds a job that still
-- exists. If it has to drop BATCH or more, the reply is empty, and Backlog in backlog.rb asks again.

local function backlog(size, since) return {size, math.max(now - (since or now), 0)} end

function steps.queue_backlog()
  local queue = queues[request.queue]
  for _ = 1, BATCH do
    local entry = redis.call('zrange', queue.index, 0, 0)[1]
    if not entry then return backlog(0) end
    local job = find(queue, entry:match('^%d+'))
    if job then return backlog(redis.call('zcard', queue.index), job.since) end
  end
  return {}
end

local function line_backlog(first)
  local size, since = 0, first and tonumber(first.since) or now
  for _, queue in pairs(queues) do size = size + redis.call('zcard', queue.order) end
  for turn, call in pairs(calls) do
    local job = find(queues[call.queue], turn)
    if job then size, since = size + 1, math.min(since, tonumber(job.since)) end
  end
  return backlog(size + redis.call('zcard', keys.old_jobs), since)
end

function steps.line_backlog()
  for _ = 1, BATCH do
    local turn, queue = first_turn({})
    local job = turn and find(queue, turn)
    if job or not turn then return line_backlog(job) end
    redis.call('zrem', queue.order, turn)
  end
  return {}
end
