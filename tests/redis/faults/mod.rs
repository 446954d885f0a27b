//! Members that crash, stop or are cut off, and invalid messages. Rivals never hold together, and the others go on.

mod crash;
mod cut_off;
mod garbage;
mod health;
mod loss;
mod partition;
mod paths;
mod queue;
mod reaping;
mod scouts;
mod stopped_members;
mod stops;
mod storm;
