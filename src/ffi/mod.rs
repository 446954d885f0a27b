//! The C interface: the Rust API with the types of C, and nothing more.
//!
//! Each file has one concept. `boundary` checks arguments and turns errors into statuses, `shield`
//! stops panics, and `handle` has the pointers that C owns. Start with `lock`.
//!
//! The names are those of C. The doc comments become the header, so they address C programmers.
#![allow(non_camel_case_types, unsafe_code)]

// cbindgen declares the functions in the order of these modules, so the ones that every program
// needs come first. The blank lines keep rustfmt from sorting the groups.
mod client;
mod lock;

mod error;
mod status;

mod options;

mod hold;
mod recipes;

mod election;
mod holders;
mod operator;

mod event;
mod started;

mod log;
mod log_event;
mod stats;

// Only the authors of bindings need these functions.
mod callers;

// These modules add nothing to the header.
mod boundary;
mod handle;
mod log_queue;
mod sanitizer;
mod shield;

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
