//! What locks cost the server, also with many waiters.

mod commands;
mod crowds;
mod fleets;
mod full_lists;
mod period_costs;
mod stampede;
mod standby;
