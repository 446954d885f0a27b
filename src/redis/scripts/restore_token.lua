-- Raises the counter of fencing tokens to the token of a holder that returns. The expiry is that of `draw_by_clock.lua`.

local counter = KEYS[1]
local token, expiry = ARGV[1], tonumber(ARGV[2])

if tonumber(redis.call('get', counter) or 0) >= tonumber(token) then return end
if expiry == 0 then
  redis.call('set', counter, token)
  return
end

-- The counter gets a slightly longer expiry with its value, in case the server refuses the exact one.
local ends = token / 1000 + expiry + 1
local left = math.max(ends - redis.call('time')[1] * 1000, 0) + 1000
redis.call('set', counter, token, 'px', string.format('%.0f', left))
redis.call('pexpireat', counter, string.format('%.0f', ends))
