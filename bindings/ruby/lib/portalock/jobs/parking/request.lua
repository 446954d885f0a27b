-- The files of this folder form one script, which runs one step for the parked jobs of one lock name: its *line*.
-- `docs/internals/parking.md` describes the keys and the rules.

local request = cjson.decode(ARGV[1])
local name = request.name

-- A namespace may go before each key, so the script builds none. The request says what each one is for.
local keys, queues = {}, {}
for i, role in ipairs(request.roles) do keys[role] = KEYS[i] end
for i, queue in ipairs(request.queues) do
  local at = #request.roles + 4 * (i - 1)
  queues[queue] = {name = queue, list = KEYS[at + 1], index = KEYS[at + 2], ready = KEYS[at + 3], order = KEYS[at + 4]}
end

-- A full server refuses a script only until its first write, and never refuses this one, which changes nothing. Jobs have
-- to keep moving there, because only their end frees memory.
redis.call('zrem', keys.lines, '')

local time = redis.call('time')
local now = time[1] * 1000 + math.floor(time[2] / 1000)

-- The most jobs that one step visits, so that it never stalls the server. The next step goes on from there.
local BATCH = 200
-- The milliseconds from a change of a line to the next look at it.
local LOOK_AFTER = 400

local steps = {}

-- Lua may write a large number with an exponent.
local function digits(number) return string.format('%.0f', number) end

local function read_hash(key)
  local all, fields = redis.call('hgetall', key), {}
  for i = 1, #all, 2 do fields[all[i]] = all[i + 1] end
  return fields
end
