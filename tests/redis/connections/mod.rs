//! The connections of a client: how they are pooled, shared and replaced, and which resources they
//! take.

mod login_queue;
mod pool_size;
mod pooled_connections;
mod resources;
mod shared;
mod stale_connections;
