-- The files of this folder form one script. Each run performs one step, and most steps concern one line of parked jobs.
-- `docs/internals/parking.md` describes the keys and the rules.
--
-- A *parked* job waits in Sidekiq's schedule until its limit lets it run. The parked jobs of one lock name form a
-- *line*. To *review* a line is to check whether one of its jobs can run.

local request = cjson.decode(ARGV[1])
local name = request.name

-- A Redis client with a namespace puts a prefix before each key that it passes, so the script builds no key names
-- itself. `request.roles` says what each of the passed keys is for.
local keys, queues = {}, {}
for i, role in ipairs(request.roles) do keys[role] = KEYS[i] end
for i, queue in ipairs(request.queues) do
  local at = #request.roles + 4 * (i - 1)
  queues[queue] = {name = queue, list = KEYS[at + 1], index = KEYS[at + 2], ready = KEYS[at + 3], order = KEYS[at + 4]}
end

-- A server that is out of memory refuses a script's writes only until one write has succeeded, and it never refuses
-- ZREM. So begin with a ZREM that changes nothing. Parked jobs have to keep moving on such a server, because only
-- finished jobs free memory.
redis.call('zrem', keys.lines, '')

local time = redis.call('time')
local now = time[1] * 1000 + math.floor(time[2] / 1000)

-- A loop that may have very many jobs or lines to go through stops after this many, so that the script does not stall
-- the server. A later run of the script continues the work.
local BATCH = 200
-- The milliseconds that a job gets to take its next step before its line is reviewed. This delay applies when a job
-- that was chosen to run next is enqueued or fetched, when it starts or leaves the line, and when an interrupted job
-- returns to its queue. It is also the usual time between two checks of a chosen job that has not started yet. A worker
-- that takes a line for a review has this long too, before another worker takes the line over.
local LOOK_AFTER = 400

local steps = {}

-- Formats a whole number as plain digits. Lua itself may write a large number with an exponent.
local function digits(number) return string.format('%.0f', number) end

local function read_hash(key)
  local all, fields = redis.call('hgetall', key), {}
  for i = 1, #all, 2 do fields[all[i]] = all[i + 1] end
  return fields
end
