-- Comes before a script whose errors have to name the command that has failed. Redis 7.0 does not name it, so a user could
-- not tell which ACL rule is missing. The script is the body of a function for `run`, and sends its commands with `call`.

local function call(name, ...)
  local reply = redis.pcall(name, ...)
  if type(reply) == 'table' and reply.err then error(reply.err .. ' @' .. name, 0) end
  return reply
end

local function run(script)
  local is_done, result = pcall(script)
  return is_done and result or {err = result}
end
