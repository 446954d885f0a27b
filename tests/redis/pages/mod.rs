//! Numbers, traffic and procedures on the pages in `docs`, compared with what happens at a real
//! server.

mod capture;
mod choosing;
pub mod hand_over;
mod rollout;
