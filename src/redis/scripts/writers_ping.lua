-- Publishes a reader's ping. Returns the numbers of all members, of the readers, and of the readers that wait, as PUBSUB NUMSUB does.

local channel, readers, writers, ping, response, waiting = unpack(ARGV)

local counts = redis.call('PUBSUB', 'NUMSUB', channel, readers, waiting, writers)
local all_know_the_queue = counts[2] == counts[4] + counts[8]
if all_know_the_queue then
  -- The other readers need not hear it. The reader's own response channel gives it the echo.
  redis.call('PUBLISH', writers, ping)
  redis.call('PUBLISH', response, ping)
elseif math.max(counts[2], counts[4]) < 2 ^ 22 then
  -- With a count that cannot be true, the reader would ignore the answers, and ping again in another way.
  redis.call('PUBLISH', channel, ping)
end
return {unpack(counts, 1, 6)}
