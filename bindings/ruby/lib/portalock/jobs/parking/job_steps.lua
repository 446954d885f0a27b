-- The steps on the way of one job.

-- For how many milliseconds a receipt stays. A client repeats a request that has had no answer.
local RECEIPTS_STAY = 600000
-- For how many seconds a job keeps its turn after its worker has shut down.
local TURN_STAYS = 86400

local function draw_turn()
  local turn = redis.call('incr', keys.turns)
  -- The counter may have been lost, while jobs still have its turns. 0.4.0 can write 14 digits.
  if turn == 1 then turn = redis.call('incrby', keys.turns, digits(now * 10)) end
  return digits(turn)
end

local function is_earlier(other, turn) return other and tonumber(other) < tonumber(turn) end

-- Returns the job's turn, whether it is 'called', 'rechecked', 'behind' others, or 'first', and 1 if it ran at a shutdown.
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

-- Where an older job is: 'parked', 'called' into the same queue, or ''.
function steps.older()
  local _, stuck = count_calls()
  if is_earlier(first_turn(stuck), request.turn) then return 'parked' end
  for turn, call in pairs(calls) do
    if call.queue == request.queue and is_earlier(turn, request.turn) then return 'called' end
  end
  return ''
end

-- Returns 1 if the line has to be looked at now.
function steps.park()
  if redis.call('zscore', keys.receipts, request.receipt) then return 1 end
  redis.call('zremrangebyscore', keys.receipts, '-inf', digits(now - RECEIPTS_STAY))
  -- This fails before the job is parked if the user could not give the key an expiry.
  redis.call('pexpire', keys.receipts, RECEIPTS_STAY)
  local queue, turn = queues[request.queue], request.turn
  -- Sidekiq may deliver a job twice. Each copy needs its own entry.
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

-- Sidekiq has put the job back into its queue, so it counts as called. Another worker may have parked it already.
function steps.interrupt()
  steps.keep_turn()
  if not state.places or find(queues[request.queue], request.turn) then return steps.call() end
  set_call(request.turn, request.queue, true)
  set('job:' .. request.turn, request.jid)
  changed(now + LOOK_AFTER)
  return 0
end
