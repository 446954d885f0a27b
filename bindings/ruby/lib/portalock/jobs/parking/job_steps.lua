-- The steps that a worker runs for one job.
--
-- job_limit.rb and parking.rb define the terms.

-- A *receipt* is the id of a request that has parked a job. A client repeats a request that got no reply, and the
-- receipt keeps the job from being parked twice. The server keeps a receipt for at least this many milliseconds, unless
-- the worker deletes it after a quick reply.
local RECEIPTS_STAY = 600000
-- For how many seconds the server remembers the turn of a job that was running when its worker shut down.
local TURN_STAYS = 86400

local function draw_turn()
  local turn = redis.call('incr', keys.turns)
  -- A result of 1 means that the counter is new, or was lost while parked jobs still have its numbers. Starting from
  -- the clock keeps new turns above those. A turn has to fit into 14 digits, because version 0.4.0 of the gem shares
  -- the counter, and cannot write more.
  if turn == 1 then turn = redis.call('incrby', keys.turns, digits(now * 10)) end
  return digits(turn)
end

local function is_earlier(other, turn) return other and tonumber(other) < tonumber(turn) end

-- Runs when a worker has fetched a job. Returns three values:
-- - the job's turn
-- - 'called' if the job was chosen to run next, 'rechecked' if it was chosen only to find out whether its limit has
--   changed, 'behind' if other jobs come before it, or else 'first'
-- - 1 if the job was running when its worker shut down, or else 0
function steps.arrive()
  local kept_turn = redis.call('get', keys.kept_turn)
  local turn, has_run = request.turn or kept_turn or draw_turn(), kept_turn and 1 or 0
  if request.turn then feed(queues[request.queue]) end
  if calls[turn] then
    set_call(turn, calls[turn].queue, true)
    look_by(now + LOOK_AFTER, name)
    return {turn, state.recheck == turn and 'rechecked' or 'called', has_run}
  end
  local count, stuck = count_calls()
  local is_behind = count >= places or stuck[request.queue] or is_earlier(first_turn(stuck), turn)
  return {turn, is_behind and 'behind' or 'first', has_run}
end

-- Tells whether this line has a job with an earlier turn than the request's. Returns 'parked' if such a job is parked,
-- 'called' if it was called into the same Sidekiq queue, or else ''. Parked jobs of a *stuck* queue, in which a called
-- job has failed to start in time, do not count.
function steps.older()
  local _, stuck = count_calls()
  if is_earlier(first_turn(stuck), request.turn) then return 'parked' end
  for turn, call in pairs(calls) do
    if call.queue == request.queue and is_earlier(turn, request.turn) then return 'called' end
  end
  return ''
end

-- Parks the job. Returns 1 if the line has to be reviewed at once, because a place may be free for the job.
function steps.park()
  if redis.call('zscore', keys.receipts, request.receipt) then return 1 end
  redis.call('zremrangebyscore', keys.receipts, '-inf', digits(now - RECEIPTS_STAY))
  -- This early PEXPIRE only tests the permission. If the Redis user may not run the command, the script has to fail
  -- here, and not at the second PEXPIRE, when it has parked the job.
  redis.call('pexpire', keys.receipts, RECEIPTS_STAY)
  local queue, turn = queues[request.queue], request.turn
  -- Sidekiq may deliver a job twice. If a parked copy has this turn already, the second copy needs a new turn.
  while not turn or find(queue, turn) do turn = draw_turn() end
  local is_news = state.places ~= digits(places) or calls[turn] or redis.call('zcount', queue.order, '-inf', '(' .. turn) == 0
  set('places', digits(places))
  if is_news then changed(now) else redis.call('zadd', keys.lines, 'nx', digits(now), name) end
  enter(queue, {turn = turn, since = request.since, payload = '{' .. mark(turn) .. request.payload:sub(2)})
  redis.call('zadd', keys.receipts, digits(now), request.receipt)
  redis.call('pexpire', keys.receipts, RECEIPTS_STAY)
  return is_news and 1 or 0
end

function steps.leave()
  if not end_call(request.turn) then return 0 end
  set('checked_at', digits(now))
  changed(now + LOOK_AFTER)
  return 1
end

function steps.call()
  if not state.places then return 0 end
  set('places', digits(places))
  call_up_to(math.min(count_calls() + 1, places))
  return 0
end

function steps.look()
  if not state.places then return 0 end
  look_by(now + request.after, name)
  return 1
end

function steps.keep_turn()
  redis.call('set', keys.kept_turn, request.turn, 'ex', TURN_STAYS)
  return 0
end

-- Runs when Sidekiq has put an interrupted job back into its queue. Stores the job's turn, and records the job as
-- called, so that no parked job overtakes it. If another worker has parked the job already, this calls the line's next
-- job instead. If the line does not exist, this only stores the turn.
function steps.interrupt()
  steps.keep_turn()
  if not state.places or find(queues[request.queue], request.turn) then return steps.call() end
  set_call(request.turn, request.queue, true)
  set('job:' .. request.turn, request.jid)
  changed(now + LOOK_AFTER)
  return 0
end
