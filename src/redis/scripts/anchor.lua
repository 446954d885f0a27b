-- Returns the term and its age by one master's key, and starts its clock if it has none. See `term.lua`.

return {term_and_age(KEYS[1], ARGV[1], true, 0)}
