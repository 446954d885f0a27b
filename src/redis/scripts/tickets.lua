-- Comes before a script that draws a ticket.

-- Tickets only order clients that wait at the same time, so the counter expires about a week after the last draws. A user
-- without the right to EXPIRE still gets a ticket.
local function draw_ticket(counter)
  local ticket = redis.call('INCR', counter)
  if ticket % 16 == 1 then redis.pcall('EXPIRE', counter, 604800) end
  return ticket
end
