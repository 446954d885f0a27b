-- The state of one line of parked jobs.
--
-- job_limit.rb and parking.rb define the terms. A call moves a job to its Sidekiq queue, and normally lasts until the
-- job starts.

-- If a called job has not started after this many milliseconds, its Sidekiq queue counts as *stuck*: probably no worker
-- serves it. The line then calls only jobs of other queues.
local STUCK_AFTER = 5000
-- The milliseconds between two renewals of a line's jobs. A renewal moves each job's time in Sidekiq's schedule
-- forward, so that Sidekiq does not enqueue the job while it is parked.
local RENEW_EVERY = 300000

local state = read_hash(keys.state)
local places = tonumber(request.places or state.places or 1)

-- The called jobs that have not started yet, by their turns. Normally `is_seen` is true, and `at` is when the job was
-- called, or when a worker last reported that it has the job. `is_seen` becomes false when `review_calls` in
-- watch_steps.lua no longer finds the job in its Sidekiq queue, and `at` is then the time of that search. The worker
-- that has fetched the job may have died, so the call ends unless that worker reports the job soon.
local calls = {}
for turn, text in pairs(read_hash(keys.called)) do
  local at, seen, queue = text:match('^(%d+) (%d+) (.*)')
  calls[turn] = {at = tonumber(at), is_seen = seen ~= '0', queue = queue}
end

-- The first BATCH jobs that version 0.4.0 of the gem has parked in this line under its own keys, each followed by its
-- turn.
local old_jobs = redis.call('zrange', keys.old_jobs, 0, BATCH - 1, 'withscores')

-- The script needs the keys of every Sidekiq queue in which this line has jobs, but the worker cannot know those queues
-- in advance. If some are missing, reply with their names, and the worker repeats the request with their keys.
local undeclared = {}
local function need(queue)
  if queue and not queues[queue] then undeclared[#undeclared + 1] = queue end
end
for field in pairs(state) do need(field:match('^queue:(.*)')) end
for _, call in pairs(calls) do need(call.queue) end
for i = 1, #old_jobs, 2 do need(old_jobs[i]:match('^(.-)\n')) end
if #undeclared > 0 then return {'declare', undeclared} end

local function set(field, value)
  if state[field] == value then return end
  state[field] = value
  if value then redis.call('hset', keys.state, field, value) else redis.call('hdel', keys.state, field) end
end

-- Raises the line's *version*, a counter of its changes, and plans a review by `look_at` at the latest. A worker may be
-- counting the line's free places at this moment. `steps.settle` sees from the new version that this count is stale.
local function changed(look_at)
  set('version', digits((state.version or 0) + 1))
  look_by(look_at, name)
end

local function set_call(turn, queue, is_seen)
  calls[turn] = {at = now, is_seen = is_seen, queue = queue}
  redis.call('hset', keys.called, turn, digits(now) .. ' ' .. digits(is_seen and now or 0) .. ' ' .. queue)
end

local function end_call(turn)
  local call = calls[turn]
  if not call then return false end
  calls[turn] = nil
  redis.call('hdel', keys.called, turn)
  set('job:' .. turn, nil)
  if state.recheck == turn then set('recheck', nil) end
  return true
end

-- Returns how many called jobs are still expected to start, and the set of queues in which called jobs are stuck.
local function count_calls()
  local count, stuck = 0, {}
  for _, call in pairs(calls) do
    if now - call.at > STUCK_AFTER then stuck[call.queue] = true else count = count + 1 end
  end
  return count, stuck
end

-- Returns the turn of the earliest job that is not called yet, and its queue. Skips the queues in the set `stuck`.
local function first_turn(stuck)
  local first, its_queue
  for _, queue in pairs(queues) do
    local turn = state['queue:' .. queue.name] and not stuck[queue.name] and redis.call('zrange', queue.order, 0, 0)[1]
    if turn and (not first or tonumber(turn) < tonumber(first)) then first, its_queue = turn, queue end
  end
  return first, its_queue
end

local function enter(queue, job)
  if not state['queue:' .. queue.name] then
    set('queue:' .. queue.name, '')
    redis.call('sadd', keys.queues, queue.name)
  end
  set('renew_at', state.renew_at or digits(next_in_cycle(RENEW_EVERY, name)))
  set('checked_at', digits(now))
  if end_call(job.turn) then redis.call('zrem', queue.ready, ready_entry(job.turn)) end
  redis.call('zadd', queue.order, job.turn, job.turn)
  schedule(queue, job)
end

-- Calls parked jobs in the order of their turns, until `most` called jobs are expected to start or no job is left to
-- call. Returns the turn of the last job that it has called, if any. After BATCH jobs it returns nothing instead, and
-- plans a review at once, which continues the work.
local function call_up_to(most)
  local count, stuck = count_calls()
  local last
  for _ = 1, BATCH do
    if count >= most then return last end
    local turn, queue = first_turn(stuck)
    if not turn then return last end
    redis.call('zrem', queue.order, turn)
    if find(queue, turn) then
      count, last = count + 1, turn
      set_call(turn, queue.name, true)
      make_ready(queue, turn)
      feed(queue)
    end
  end
  changed(now)
end

-- Take over a batch of the jobs that version 0.4.0 of the gem has parked. Both versions draw turns from one counter, so
-- the order is right as soon as the earliest of those jobs are taken over.
if #old_jobs > 0 then
  set('places', state.places or redis.call('hget', keys.old_state, 'places') or '1')
  places = tonumber(request.places or state.places)
  for i = 1, #old_jobs, 2 do
    local queue, payload = old_jobs[i]:match('^(.-)\n(.*)')
    local turn, due = digits(old_jobs[i + 1]), redis.call('zscore', keys.schedule, payload)
    if due and not find(queues[queue], turn) then
      local since = math.max(math.min((due - FALLBACK) * 1000, now), 0)
      enter(queues[queue], {turn = turn, since = digits(since), payload = payload})
    end
    redis.call('zrem', keys.old_jobs, old_jobs[i])
  end
  changed(now)
end
