-- One step for a line of parked jobs. A parked job is one of Sidekiq's scheduled jobs, and exists only as long as it is
-- there. To call it is to move it into its queue. The line only remembers the order.

-- `lines` has the time at which each line has to be looked at. `jobs` has `<queue>\n<payload>` by the turn. `called` has
-- `<time of the call> <time of its latest sign> <queue>` by the turn, until the job has its place. `receipts` has the time at
-- which each recent request has parked its job, because a client repeats a request that has had no answer.
local schedule, queues, lines, turns, receipts, jobs, called, state = unpack(KEYS)
local step, name, places = ARGV[1], ARGV[2], tonumber(ARGV[3])

-- In milliseconds: between two looks at a line; without a sign, until a called job counts as lost with its worker; and in
-- its queue, until that counts as one that nobody serves.
local LOOK_EVERY, LOST_AFTER, STUCK_AFTER = 400, 1000, 5000
-- For how many milliseconds a receipt stays.
local REMEMBERED = 600000
-- How far the script looks into a line or a queue.
local DEPTH = 600

local time = redis.call('time')
local now = time[1] * 1000 + math.floor(time[2] / 1000)

-- This field is at the beginning of a payload.
local TURN = '"portalock_turn":'
local function mark(turn) return TURN .. turn .. ',' end
local function has(payload, text) return payload:sub(1, 100):find(text, 1, true) end

local function each_call(visit)
  local all = redis.call('hgetall', called)
  for i = 1, #all, 2 do
    local at, seen, queue = all[i + 1]:match('^(%d+) (%d+) (.*)')
    visit(all[i], tonumber(at), tonumber(seen), queue)
  end
end

-- Returns the number of calls that are under way, and the queues in which others are stuck.
local function calls()
  local count, stuck = 0, {}
  each_call(function(_, at, _, queue)
    if now - at > STUCK_AFTER then stuck[queue] = true else count = count + 1 end
  end)
  return count, stuck
end

local function is_queued(turn, queue)
  for _, payload in ipairs(redis.call('lrange', queues .. queue, -DEPTH, -1)) do
    if has(payload, mark(turn)) then return true end
  end
end

-- Puts a job near the front of its queue: behind the called ones of all lines, and behind one more, so that long lines do not
-- keep all threads for themselves.
local function enqueue(key, payload)
  local ahead = 1
  while ahead < DEPTH and has(redis.call('lindex', key, -ahead) or '', TURN) do ahead = ahead + 1 end
  local front = redis.call('lrange', key, -ahead, -1)
  redis.call('ltrim', key, 0, -ahead - 1)
  redis.call('rpush', key, payload, unpack(front))
end

local steps = {}

function steps.due()
  local first = redis.call('zrange', lines, 0, 0, 'withscores')
  if not first[1] or tonumber(first[2]) > now then return first[1] and 1 or 0 end
  redis.call('zadd', lines, now + LOOK_EVERY, first[1])
  return first[1]
end

function steps.arrive(turn)
  local call = redis.call('hget', called, turn)
  if not call then return 0 end
  redis.call('hset', called, turn, now .. ' ' .. now .. call:match('^%d+ %d+(.*)'))
  return 1
end

-- Where an older job is: 'parked', 'called' into the same queue, or ''.
function steps.older(turn, queue)
  local _, stuck = calls()
  if not next(stuck) and redis.call('zcount', jobs, '-inf', '(' .. turn) > 0 then return 'parked' end
  local found = ''
  each_call(function(other, _, _, its_queue)
    if its_queue == queue and tonumber(other) < tonumber(turn) then found = 'called' end
  end)
  return found
end

function steps.park(turn, queue, payload, delay, condition, request)
  if redis.call('zscore', receipts, request) then return 0 end
  local ahead = redis.call('zcount', jobs, '-inf', turn == '' and '+inf' or '(' .. turn)
  -- A job that was due by itself, or that an operator has enqueued, still has an entry.
  if turn ~= '' then redis.call('zremrangebyscore', jobs, turn, turn) end
  if condition == 'behind' then
    local count, stuck = calls()
    if count < places and (ahead == 0 or next(stuck) and not stuck[queue]) then return -1 end
  end
  if turn == '' then turn = redis.call('incr', turns) end
  payload = '{' .. mark(turn) .. payload:sub(2)
  redis.call('zadd', jobs, turn, queue .. '\n' .. payload)
  redis.call('hdel', called, turn)
  redis.call('hset', state, 'places', places)
  if ahead == 0 then redis.call('zadd', lines, now, name) else redis.call('zadd', lines, 'nx', now, name) end
  -- To handle one job, Sidekiq's API takes all with its time out of the schedule for a moment. So no two have the same.
  redis.call('zadd', schedule, time[1] + time[2] / 1e6 + delay, payload)
  redis.call('zremrangebyscore', receipts, '-inf', now - REMEMBERED)
  -- The first call fails if the user could not give the key an expiry.
  redis.call('pexpire', receipts, REMEMBERED)
  redis.call('zadd', receipts, now, request)
  redis.call('pexpire', receipts, REMEMBERED)
  return ahead
end

function steps.leave(turn)
  if redis.call('hdel', called, turn) == 0 then return 0 end
  redis.call('hincrby', state, 'version', 1)
  return 1
end

function steps.call(wanted, enqueued_at, version)
  if redis.call('exists', jobs) == 0 then return 0 end
  local count, stuck = calls()
  local most = math.min(count + wanted, places)
  if version == '' then
    redis.call('hset', state, 'places', places)
  elseif version == (redis.call('hget', state, 'version') or '0') then
    most = tonumber(wanted)
  else
    -- A job has started since the free places were counted.
    return 0
  end
  local skipped, visited = 0, 0
  while count < most and visited < DEPTH do
    local entry, turn = unpack(redis.call('zrange', jobs, skipped, skipped, 'withscores'))
    if not entry then break end
    local queue, payload = entry:match('^(.-)\n(.*)')
    visited = visited + 1
    if stuck[queue] then
      skipped = skipped + 1
    else
      -- This fails before the job has left the schedule, if the queue cannot be used.
      redis.call('llen', queues .. queue)
      redis.call('zrem', jobs, entry)
      if redis.call('zrem', schedule, payload) == 1 then
        count = count + 1
        enqueue(queues .. queue, '{"enqueued_at":' .. enqueued_at .. ',' .. payload:sub(2))
        redis.call('hset', called, turn, now .. ' ' .. now .. ' ' .. queue)
      end
    end
  end
  return count
end

function steps.review()
  each_call(function(turn, at, seen, queue)
    if now - seen < LOST_AFTER / 2 then return end
    if is_queued(turn, queue) then
      redis.call('hset', called, turn, at .. ' ' .. now .. ' ' .. queue)
    elseif now - seen > LOST_AFTER then
      redis.call('hdel', called, turn)
    end
  end)
  if redis.call('exists', jobs, called) == 0 then
    redis.call('zrem', lines, name)
    redis.call('del', state)
  end
  local known, version = unpack(redis.call('hmget', state, 'places', 'version'))
  if not known or redis.call('exists', jobs) == 0 or calls() >= tonumber(known) then return {} end
  return {known, version or '0'}
end

return steps[step](unpack(ARGV, 4))
