//! Who gets the lock and when: exclusion and order, and the fencing tokens and periods that come
//! with a grant.

#[cfg(feature = "all-tests")]
mod clocks;
mod counts;
mod exclusion;
#[cfg(feature = "all-tests")]
mod expiry;
mod fencing;
mod fencing_clock;
mod observed_periods;
mod period;
mod readers;
