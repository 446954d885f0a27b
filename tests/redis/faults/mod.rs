//! Members that crash, stop or are cut off, and invalid messages. Rivals never hold together, and
//! the others go on.

mod crash;
#[cfg(feature = "all-tests")]
mod cut_off;
#[cfg(feature = "all-tests")]
mod garbage;
mod health;
mod loss;
#[cfg(feature = "all-tests")]
mod partition;
#[cfg(feature = "all-tests")]
mod paths;
mod queue;
#[cfg(feature = "all-tests")]
mod reaping;
#[cfg(feature = "all-tests")]
mod scouts;
#[cfg(feature = "all-tests")]
mod stopped_members;
#[cfg(feature = "all-tests")]
mod stops;
#[cfg(feature = "all-tests")]
mod storm;
