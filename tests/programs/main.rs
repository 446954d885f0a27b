//! Tests that compile and run other programs: in C, C++, Go and Ruby, the examples, those in the documentation, and those
//! that use an installed library.

#[path = "../support/mod.rs"]
mod support;

mod abi;
mod asio;
mod c_api;
mod c_process;
mod cpp_api;
mod dev;
mod docs;
mod examples;
mod go;
mod header;
mod install;
mod ruby;
mod system_calls;
