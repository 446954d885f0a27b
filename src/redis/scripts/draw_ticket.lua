-- Draws a ticket. With two commands, a connection that ends between them would leave a counter that never expires.

return draw_ticket(KEYS[1])
