-- Moves called jobs into their Sidekiq queue, near its *front*: the end from which workers fetch. Because the script
-- changes only the front, the cost depends neither on the length of the queue nor on the number of lines.
--
-- A *parked* job waits in Sidekiq's schedule until its limit lets it run. The parked jobs of one lock name form a
-- *line*. To *call* a parked job is to choose it to run next. A called job is *ready* while it stays in the schedule
-- and waits for room near the front.

-- A called job is inserted among this many jobs at the front of its Sidekiq queue.
local FRONT = 32
-- A worker that shuts down puts its jobs back at the very front, which pushes called jobs further back. So `is_queued`
-- searches this many more jobs before it gives up.
local MOST_PUT_BACK = 2000

local function ready_entry(turn) return turn .. ' ' .. name end

local function make_ready(queue, turn) redis.call('zadd', queue.ready, digits(now), ready_entry(turn)) end

local function is_ready(queue, turn) return redis.call('zscore', queue.ready, ready_entry(turn)) end

local function is_queued(queue, text)
  for _, depth in ipairs({FRONT, FRONT + MOST_PUT_BACK}) do
    for _, payload in ipairs(redis.call('lrange', queue.list, -depth, -1)) do
      if payload:find(text, 1, true) then return true end
    end
  end
end

-- Returns how many jobs workers will fetch before a newly called job. `front` lists the jobs at the front of the queue,
-- and workers fetch its last element first. The new job waits for every called job in `front`, for the jobs that are
-- fetched before those, and for one more ordinary job if `front` has one. So called jobs keep their order, and do not
-- starve ordinary jobs.
local function count_ahead(front)
  for i, payload in ipairs(front) do
    if is_marked(payload, TURN) then return math.min(#front - i + 2, #front) end
  end
  return math.min(1, #front)
end

-- Moves the queue's ready jobs, whatever their line, from the schedule into the queue while its front has room.
local function feed(queue)
  local entries = redis.call('zrange', queue.ready, 0, FRONT - 1)
  if #entries == 0 then return end
  local front = redis.call('lrange', queue.list, -FRONT, -1)
  for _, entry in ipairs(entries) do
    local ahead = count_ahead(front)
    if ahead >= FRONT then return end
    local turn, line = entry:match('^(%d+) (.*)')
    local job = find(queue, turn)
    if job then
      local at = #front - ahead + 1
      table.insert(front, at, '{"enqueued_at":' .. request.enqueued_at .. ',' .. job.payload:sub(2))
      redis.call('ltrim', queue.list, 0, -ahead - 1)
      redis.call('rpush', queue.list, unpack(front, at))
      redis.call('zrem', keys.schedule, job.payload)
      unindex(queue, turn)
    end
    redis.call('zrem', queue.ready, entry)
    look_by(now + LOOK_AFTER, line)
  end
end
