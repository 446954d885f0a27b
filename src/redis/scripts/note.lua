-- Notes that the subscriber of a presence channel is silent, and tells it so, in one step. A new note lives for `life`
-- seconds. It is old when it has less than `old_below` seconds left. One that is lost, or has no expiry, is never old.

local note = KEYS[1]
local presence, message, life, old_below = unpack(ARGV)
local NOT_OLD, OLD = 0, 1

if redis.call('PUBSUB', 'NUMSUB', presence)[2] == 0 then return NOT_OLD end

-- EXPIRE GT tells the age without a further ACL rule. Before Redis 7 it takes TTL.
local result = redis.pcall('EXPIRE', note, old_below, 'GT')
if type(result) == 'table' then
  if not result.err:find('number of arg') then return result end
  local left = redis.call('TTL', note)
  -- This changes nothing. It fails if the user could not give a new note an expiry.
  if left == -2 then redis.call('EXPIRE', note, life) end
  result = left >= 0 and left < tonumber(old_below) and OLD or NOT_OLD
end

if redis.call('INCR', note) == 1 then
  local receivers = redis.pcall('PUBLISH', presence, message)
  if type(receivers) == 'table' then
    -- A member that was not told cannot remove the note, so the note must not grow old.
    redis.call('EXPIRE', note, 0)
    return receivers
  end
  redis.call('EXPIRE', note, life)
end
return result
