//! The channels that one `PUBSUB NUMSUB` asks about.

use crate::protocol::Name;

/// Names of channels in one buffer. A semaphore asks about hundreds of channels at a time, and this
/// saves an allocation for each.
#[derive(Default)]
pub struct ChannelList {
    text: String,
    ends: Vec<usize>,
}

impl ChannelList {
    /// Adds the name that `write` appends to the buffer.
    pub(crate) fn push(&mut self, write: impl FnOnce(&mut String)) {
        write(&mut self.text);
        self.ends.push(self.text.len());
    }

    pub(crate) fn names(&self) -> Vec<Name<'_>> {
        let mut from = 0;
        self.ends
            .iter()
            .map(|&end| self.text[std::mem::replace(&mut from, end)..end].into())
            .collect()
    }
}

impl<const COUNT: usize> From<[Name<'_>; COUNT]> for ChannelList {
    fn from(names: [Name<'_>; COUNT]) -> Self {
        let mut list = Self::default();
        for name in names {
            list.push(|text| text.push_str(&name.to_string()));
        }
        list
    }
}
