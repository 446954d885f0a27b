-- The steps of this file reply with the number of parked jobs, and the milliseconds that the first of them has waited.
-- They first forget deleted jobs at the front. If those are more than BATCH, the reply is empty, and the caller asks
-- again.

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
