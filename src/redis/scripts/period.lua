-- Keeps a lock taken for `span` milliseconds, whatever becomes of its holder. The period is one more entry among the
-- reservations of the hold's mode, so all who look for those respect it. Readers share one, which ends with the latest.

local key, span, pong = KEYS[1], ARGV[1] + 0, ARGV[2]
-- A period is valid on every master, so it names no term.
local FIELD, NO_TERM = 'period', '0 '

local time = call('time')
local expiry = time[1] * 1000 + math.floor(time[2] / 1000) + span

local all = call('hgetall', key)
for i = 1, #all, 2 do
  if all[i] == FIELD and (tonumber(all[i + 1]:match('^%x+ (%d+)')) or 0) > expiry then return 0 end
end

-- The first call fails if the user could not give the key an expiry.
local left = math.max(span, call('pttl', key))
call('pexpire', key, left)
call('hset', key, FIELD, NO_TERM .. expiry .. ' ' .. pong)
call('pexpire', key, left)
return 0
