-- Comes before a script that has to know for how long its server has been the master.
--
-- A term is one time as the master. Only the client can name it, because a script may not call INFO. The master's key has
-- `<term> <since>`. A client that is not sure of the term goes by that of the key, and checks it with the INFO that follows.

local time = call('time')
local now = time[1] * 1000 + math.floor(time[2] / 1000)

-- Returns the term, and its age in milliseconds. `proven` is an age that the client knows. The term is empty if neither
-- the client nor the key has one.
local function term_and_age(key, term, is_sure, proven)
  local noted, since = (call('get', key) or ''):match('^(%x+) (%d+)$')
  if noted and noted ~= term and not is_sure then term, proven = noted, 0 end
  if term == '' then return term, 0 end

  -- Without evidence a master is new. So it is after its clock went back.
  local age = noted == term and now - since or -1
  if age < 0 or proven > age + 1000 then call('set', key, term .. ' ' .. math.max(now - proven, 0)) end
  return term, math.max(age, proven)
end

