-- The steps of the watch, which makes up for workers that were killed, and for places that became free without a call.

-- After how many milliseconds a called job that is missing counts as lost with its worker.
local LOST_AFTER = 1000
-- The milliseconds between two looks at a line whose places have running jobs.
local LOOK_EVERY = 1000

local function plan_look(at) redis.call('zadd', keys.lines, digits(math.min(at, tonumber(state.renew_at or at))), name) end

-- Forgets calls that have come to nothing. Returns when the others have to be looked at.
local function review_calls()
  local next_look = now + CHECK_EVERY
  for turn, call in pairs(calls) do
    local queue, is_stuck = queues[call.queue], now - call.at > STUCK_AFTER
    local at = now + (is_stuck and STUCK_AFTER or LOOK_AFTER)
    if is_ready(queue, turn) then
      -- Whoever moves the job into its queue brings the look forward.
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

-- Keeps the jobs from coming due, which would cost them their order. Only their line renews them, so a job whose line is
-- lost does come due. The field of each queue has the last turn that this round has renewed.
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

-- A deployment may have raised or removed the limit, which only a job can find out. So after the start of a worker, a line
-- that has seen no job for a while calls one.
local function recheck_limit()
  if not next(calls) and now - (state.checked_at or now) > math.max(request.uptime, RENEW_EVERY) then
    set('checked_at', digits(now))
    set('recheck', call_up_to(1))
  end
end

-- Returns the queues with stuck calls, then the number of places and the version if a job could be called.
-- Returns nothing for a line that has ended.
function steps.review()
  if now >= tonumber(state.renew_at or now + 1) then renew_jobs() end
  recheck_limit()
  local fed = {}
  for _, call in pairs(calls) do fed[queues[call.queue]] = true end
  for queue in pairs(fed) do feed(queue) end
  local next_look = review_calls()
  local count, stuck = count_calls()
  local stuck_names = {}
  -- A worker that has just started may be about to serve them.
  if request.uptime > STUCK_AFTER then
    for queue in pairs(stuck) do stuck_names[#stuck_names + 1] = queue end
  end
  if count < places and first_turn(stuck) then
    -- The jobs have to be renewed even while the lock server gives no count.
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

-- Takes a count of free places. `first_end` is the time until a period ends. With `rests`, only periods have places.
function steps.settle()
  if not state.places then return 0 end
  -- A job has started or was parked since the review, and has planned another look. That may be too late for a period.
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

-- A period of the resting line is gone.
function steps.wake()
  redis.call('zrem', keys.resting, digits(places) .. ' ' .. name)
  look_by(now, name)
  return 0
end
