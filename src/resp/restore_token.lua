-- Raises the counter of fencing tokens to the token of a holder that returns. The expiry is that of `draw_by_clock.lua`.

local counter = KEYS[1]
local token, expiry = ARGV[1], tonumber(ARGV[2])

if tonumber(redis.call('get', counter) or 0) >= tonumber(token) then return end
redis.call('set', counter, token)
if expiry > 0 then redis.call('pexpireat', counter, string.format('%.0f', token / 1000 + expiry + 1)) end
