local own, claim, id, life, pong, other, reads, master, count = KEYS[1], unpack(ARGV)
life = life + 0
local time, info = call('time'), call('info', 'replication')
local now = time[1] * 1000 + math.floor(time[2] / 1000)
local epoch = info:match('master_replid:(%x+)') or error('NOPROTO no replication id @info', 0)
local function age()
  local of, since = (call('get', master) or ''):match('^(%x+) (%d+)$')
  if of ~= epoch or since + 0 > now then
    since = now
    if info:find('second_repl_offset:-1', 1, true) then
      local uptime = call('info', 'server'):match('uptime_in_seconds:(%d+)')
      since = math.min(now, (time[1] - uptime + 1) * 1000)
    end
    call('set', master, epoch .. ' ' .. since)
  end
  return now - since
end
local function is_of_this_master(key)
  local all = call('hgetall', key)
  for i = 2, #all, 2 do if all[i]:sub(1, #epoch) == epoch then return true end end
end
if call('hexists', own, id) == 1 then pcall(age) else
  local wait, rivals = life - age(), reads == '1' and {other} or {other, own}
  for _, key in ipairs(rivals) do
    if call('hlen', key) > 0 and (wait <= 0 or is_of_this_master(key)) then return -1 end
  end
  if claim == 'renewal' then
    if wait <= 0 then return -2 end
    for _, key in ipairs(rivals) do call('pexpire', key, 0) end
  elseif wait > 0 then return wait
  elseif claim == 'early' then
    local n = call('pubsub', count, unpack(ARGV, 9))
    if n[2] + n[6] > n[4] * reads then return -3 end
  end
  -- These change nothing. They fail if the server is full, or if the release would fail.
  call('set', master, '', 'nx') call('hdel', own, id)
end
-- After this write, a full server lets the script go on.
local left = math.max(life, call('pttl', own))
call('pexpire', own, left)
local all = call('hlen', own) <= 64 and call('hgetall', own) or redis.pcall('hscan', own, 0, 'count', 64)[2] or {}
for i = 2, #all, 2 do
  local of, expiry, rest = all[i]:match('^(%x+) (%d+)(.*)')
  if of ~= epoch then call('hset', own, all[i - 1], epoch .. ' ' .. (now + left) .. (rest or ''))
  elseif expiry + 0 < now then call('hdel', own, all[i - 1]) end
end
call('hset', own, id, epoch .. ' ' .. (now + life) .. ' ' .. pong)
call('pexpire', own, left)
return 0
