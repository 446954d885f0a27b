-- The steps of ParkingWatch, the thread in each worker that reviews the lines of parked jobs. Normally a job that ends
-- calls the next one. These steps call a job where that does not happen, as when a worker is killed or a period ends.
--
-- job_limit.rb and parking.rb define the terms.

-- If a called job has left its Sidekiq queue and has not started after this many milliseconds, its worker is presumed
-- dead.
local LOST_AFTER = 1000
-- The most milliseconds between two reviews of a line whose parked jobs wait for running jobs to end.
local LOOK_EVERY = 1000

local function plan_look(at) redis.call('zadd', keys.lines, digits(math.min(at, tonumber(state.renew_at or at))), name) end

-- Stops waiting for called jobs that have left their Sidekiq queue but have not started in time. Returns the time at
-- which to check the other called jobs again.
local function review_calls()
  local next_look = now + CHECK_EVERY
  for turn, call in pairs(calls) do
    local queue, is_stuck = queues[call.queue], now - call.at > STUCK_AFTER
    local at = now + (is_stuck and STUCK_AFTER or LOOK_AFTER)
    if is_ready(queue, turn) then
      -- The job still waits for room in its queue. `feed` plans an earlier review when it moves the job there.
      at = is_stuck and next_look or call.at + STUCK_AFTER + 1
    elseif not call.is_seen then
      if now - call.at >= LOST_AFTER then end_call(turn) else at = call.at + LOST_AFTER end
    elseif now - call.at >= LOOK_AFTER and not is_queued(queue, state['job:' .. turn] or mark(turn)) then
      set_call(turn, call.queue, false)
      at = now + LOST_AFTER
    end
    next_look = math.min(next_look, at)
  end
  return next_look
end

local function renew_job(queue, turn)
  local job = find(queue, turn)
  if job then schedule(queue, job) else redis.call('zrem', queue.order, turn) end
end

-- Moves the times of the line's jobs in Sidekiq's schedule forward. Sidekiq would enqueue a job that comes due,
-- whatever its turn. If the line's keys are lost, the times stop moving, so Sidekiq still gets the jobs in the end. A
-- long line takes several runs of the script: the state field `queue:NAME` has the last turn that is done in that
-- queue.
local function renew_jobs()
  for _, queue in pairs(queues) do
    local last = state['queue:' .. queue.name]
    local turns = last and redis.call('zrangebyscore', queue.order, last == '' and '-inf' or '(' .. last, '+inf', 'limit', 0, BATCH)
    for _, turn in ipairs(turns or {}) do renew_job(queue, turn) end
    if turns and #turns == BATCH then return set('queue:' .. queue.name, turns[BATCH]) end
  end
  for turn, call in pairs(calls) do renew_job(queues[call.queue], turn) end
  for _, queue in pairs(queues) do set('queue:' .. queue.name, state['queue:' .. queue.name] and '') end
  set('renew_at', digits(next_in_cycle(RENEW_EVERY, name)))
end

local function stop_resting()
  if state.resting then redis.call('zrem', keys.resting, state.resting) end
  set('resting', nil)
end

local function remove_line()
  stop_resting()
  redis.call('zrem', keys.lines, name)
  redis.call('del', keys.state, keys.old_state)
  for _, queue in pairs(queues) do
    if redis.call('exists', queue.index) == 0 then redis.call('srem', keys.queues, queue.name) end
  end
end

-- Calls one job if the line has been idle for long. A deployment may have raised or removed the limit, and only a job
-- that a worker fetches can find that out. `state.checked_at` is when a job was last parked, or a called job last
-- started or left the line, or this function last tried to call one. The line is idle if it has no called job, and that
-- time is both before this worker's start and more than RENEW_EVERY milliseconds ago.
local function recheck_limit()
  if not next(calls) and now - (state.checked_at or now) > math.max(request.uptime, RENEW_EVERY) then
    set('checked_at', digits(now))
    set('recheck', call_up_to(1))
  end
end

-- Begins the review of a line: keeps its jobs from coming due, and checks on its called jobs. Returns the names of the
-- *stuck* queues, in which called jobs do not start. If another job could be called, the number of places and the
-- line's *version*, a counter of its changes, follow. The worker then counts the free places for `steps.settle`. If the
-- line has no jobs left, this removes the line and returns an empty list.
function steps.review()
  if now >= tonumber(state.renew_at or now + 1) then renew_jobs() end
  recheck_limit()
  local fed = {}
  for _, call in pairs(calls) do fed[queues[call.queue]] = true end
  for queue in pairs(fed) do feed(queue) end
  local next_look = review_calls()
  local count, stuck = count_calls()
  local stuck_names = {}
  -- A worker that has only just started reports no stuck queues, because it may be about to serve them.
  if request.uptime > STUCK_AFTER then
    for queue in pairs(stuck) do stuck_names[#stuck_names + 1] = queue end
  end
  if count < places and first_turn(stuck) then
    -- If `renew_jobs` has not finished, plan the next review at once. Leaving that to `steps.settle` would make it
    -- depend on a count of free places, which the lock server may fail to give.
    if now >= tonumber(state.renew_at) then plan_look(now) end
    return {stuck_names, places, state.version or '0'}
  end
  if #old_jobs > 0 then return {stuck_names} end
  if not next(calls) then
    remove_line()
    return {}
  end
  plan_look(next_look)
  return {stuck_names}
end

-- Calls jobs for the `request.free` places that the worker has counted, and plans the next review. `first_end` is the
-- milliseconds until the first period ends. `rests` is true if periods occupy all places, and no job runs in them.
function steps.settle()
  if not state.places then return 0 end
  -- The count is stale, because the line has changed since `steps.review`: for example, a job has started or was
  -- parked. That change has planned another review, but a period may end before then.
  if request.version ~= (state.version or '0') then
    if request.first_end then look_by(now + (request.free > count_calls() and 0 or request.first_end), name) end
    return 0
  end
  local rests = request.rests and not next(calls)
  plan_look(now + math.min(request.first_end or LOOK_EVERY, rests and RENEW_EVERY or LOOK_EVERY))
  local entry = rests and state.places .. ' ' .. name
  if entry ~= state.resting then stop_resting() end
  if entry then
    set('resting', entry)
    redis.call('zadd', keys.resting, digits(next_in_cycle(CHECK_EVERY, entry)), entry)
  end
  call_up_to(request.free)
  return 0
end

-- Plans a review at once for a line whose places were all occupied by periods, because an operator may have ended one
-- of the periods.
function steps.wake()
  redis.call('zrem', keys.resting, digits(places) .. ' ' .. name)
  look_by(now, name)
  return 0
end
