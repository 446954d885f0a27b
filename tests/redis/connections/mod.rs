//! The connections of a client: how they are pooled, shared and replaced, and which resources they
//! take.

mod pool_size;
mod resources;
mod shared;
mod stale_connections;
