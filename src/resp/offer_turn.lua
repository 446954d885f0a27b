-- Publishes an offer, unless others have made the most offers within the last seconds.

local counter = KEYS[1]
local channel, offer, seconds, most = unpack(ARGV)

local offers = redis.call('INCR', counter)
if offers == 1 then redis.call('EXPIRE', counter, seconds) end
if offers <= tonumber(most) then redis.call('PUBLISH', channel, offer) end
