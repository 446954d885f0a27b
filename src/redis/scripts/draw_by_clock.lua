-- Raises the counter of fencing tokens by one, and at least to the time in microseconds. With an expiry, the counter ends
-- when the clock is so many milliseconds above it. The token is a text, because the numbers of Lua have only 53 bits.

local counter = KEYS[1]
local expiry = tonumber(ARGV[1])

local time = call('time')
local now = time[1] .. string.format('%06d', time[2])
-- The server may refuse any command, and undoes none before it. So each write brings an expiry, and the last one corrects it.
local with_expiry = expiry > 0 and {'px', ARGV[1]} or {}
if expiry > 0 then call('set', counter, 0, 'nx', unpack(with_expiry)) end
if call('incr', counter) < tonumber(now) then call('set', counter, now, unpack(with_expiry)) end
local token = call('get', counter)
if expiry > 0 then call('pexpireat', counter, string.format('%.0f', token / 1000 + expiry + 1)) end
return token
