//! Tests that compile and run programs in C, C++, Go and Ruby, and the examples.

#[path = "../support/mod.rs"]
#[macro_use]
mod support;

mod asio;
mod c_api;
mod c_process;
mod c_stress;
mod cpp_api;
mod daemons;
mod examples;
mod go;
mod go_service;
mod hosts;
mod judge;
mod ruby;
mod system_calls;
