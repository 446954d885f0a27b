-- Raises the counter of fencing tokens to the token of a holder that returns.

local counter = KEYS[1]
local token = ARGV[1]

if tonumber(redis.call('GET', counter) or 0) < tonumber(token) then redis.call('SET', counter, token) end
