-- Publishes an offer, unless others have made the most offers within the last seconds.

local counter = KEYS[1]
local channel, offer, seconds, most = unpack(ARGV)

-- A counter without an expiry would end all offers for good. So one that is there gets an expiry, and a user who may not give
-- it one makes none. Before Redis 7 there is no NX. But the server checks the permission before it refuses a wrong time.
local function error_of_expire(...)
  local reply = redis.pcall('EXPIRE', counter, ...)
  return type(reply) == 'table' and reply.err
end
local refusal = error_of_expire(seconds, 'NX') and error_of_expire('never')
if refusal and not refusal:find('not an integer') then return {err = refusal} end

local offers = redis.call('INCR', counter)
if offers == 1 then redis.call('EXPIRE', counter, seconds) end
if offers <= tonumber(most) then redis.call('PUBLISH', channel, offer) end
