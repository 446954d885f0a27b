//! The questions that only the `portalock` command and the tests ask. They exist only with the
//! feature `internals`, and are not part of the stable interface.

use std::time::Duration;

use super::holders::View;
use super::list::Listing;
use super::masters::Master;
use super::member::Member;
use super::pause::Pause;
use super::silence::Silence;
use crate::api::Client;
use crate::base::error::Result;
use crate::protocol::shape::Shape;

#[doc(hidden)]
impl Client {
    /// Like [`members`](Self::members), for a name with this shape, and without warnings.
    pub fn members_of(&self, name: &str, shape: Shape, timeout: Duration) -> Result<Vec<Member>> {
        let plain = self.names_of(name)?;
        self.observe(&plain, timeout, |observer| observer.snapshot(&plain, shape))?.complete()
    }

    /// Names the server and the prefix, which decide what a lock's name means. Has no password.
    pub fn scope(&self) -> String {
        match self.pool.prefix() {
            "" => format!("server: {}, no prefix", self.target()),
            prefix => format!("server: {}, prefix: \"{prefix}\"", self.target()),
        }
    }

    /// Closes the connections that were kept for further questions.
    pub fn end_questions(&self) {
        self.pool.connector.close_pooled();
    }

    /// Like [`listing`](Self::listing), with the pauses by name, also of locks that are not in use.
    /// The pauses of inner locks are given under their semaphore's name.
    pub fn list_with_pauses(&self, pattern: &str, timeout: Duration) -> Result<Listing> {
        self.list_all(pattern, timeout, true)
    }

    /// Like [`permits`](Self::permits), but returns the known members even if some clients do not
    /// answer.
    pub fn view(&self, name: &str, shape: Option<Shape>, timeout: Duration) -> Result<View> {
        self.view_with_warnings(name, shape, timeout)
    }

    /// Like [`pause`](Self::pause), for a name whose shape may be known.
    pub fn pause_of(
        &self,
        name: &str,
        shape: Option<Shape>,
        timeout: Duration,
    ) -> Result<Option<Pause>> {
        self.find_pause(name, shape, timeout)
    }

    /// Finds the silent members and the unknown subscribers of all locks under a name.
    pub fn silence(&self, name: &str, shape: Option<Shape>, timeout: Duration) -> Result<Silence> {
        self.find_silence(name, shape, timeout)
    }

    /// Returns the masters of a cluster, or the only one.
    pub fn masters(&self) -> Result<Vec<Master>> {
        self.find_masters()
    }
}
