//! The C interface: the Rust API with the types of C, and nothing more.
//!
//! Each file has one concept. `boundary` checks arguments and turns errors into statuses, `shield`
//! stops panics, and `handle` has the pointers that C owns. Start with `lock`.
//!
//! The names are those of C. The doc comments become the header, so they address C programmers.
#![allow(non_camel_case_types, unsafe_code)]

mod boundary;
mod callers;
mod client;
mod election;
mod error;
mod event;
mod handle;
mod hold;
mod holders;
mod lock;
mod log;
mod log_event;
mod log_queue;
mod operator;
mod options;
mod recipes;
mod sanitizer;
mod shield;
mod started;
mod stats;
mod status;

pub use callers::*;
pub use client::*;
pub use election::*;
pub use error::*;
pub use hold::*;
pub use holders::*;
pub use lock::*;
pub use log::*;
pub use operator::*;
pub use options::*;
pub use recipes::*;
pub use started::*;
pub use stats::*;
pub use status::*;
