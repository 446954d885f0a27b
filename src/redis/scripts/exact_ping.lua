-- Publishes and counts in one atomic step. Without it, the number of receivers is not exact on a channel that a client
-- also follows by a pattern.

local channel, ping = unpack(ARGV)

redis.call('PUBLISH', channel, ping)
return redis.call('PUBSUB', 'NUMSUB', channel)
