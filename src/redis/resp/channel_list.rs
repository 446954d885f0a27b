//! The channels that one `PUBSUB NUMSUB` asks about.

use itoa::Buffer;

use super::writer;
use crate::protocol::Name;
use crate::protocol::shape::NumberedChannels;

/// Names of channels, as bulk strings in one buffer. A semaphore asks about hundreds of channels at
/// a time. Each name is therefore encoded only once, and the command and its expected reply copy
/// it.
#[derive(Default)]
pub struct ChannelList {
    bytes: Vec<u8>,
    /// The offset in `bytes` at which each bulk string ends.
    ends: Vec<usize>,
}

impl ChannelList {
    pub(crate) fn push(&mut self, name: Name<'_>) {
        writer::name(&mut self.bytes, name);
        self.ends.push(self.bytes.len());
    }

    /// Adds the channel with each of these numbers.
    pub(crate) fn push_numbered(
        &mut self,
        channels: &NumberedChannels,
        numbers: impl Iterator<Item = u32>,
    ) {
        let before = channels.before.as_bytes();
        let after = channels.after.as_bytes();
        let mut digits = Buffer::new();
        for number in numbers {
            writer::joined(&mut self.bytes, [before, digits.format(number).as_bytes(), after]);
            self.ends.push(self.bytes.len());
        }
    }

    /// All bulk strings, one after the other.
    pub(super) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }

    pub(super) fn len(&self) -> usize {
        self.ends.len()
    }

    /// Returns the bulk string of each name.
    pub(super) fn iter(&self) -> impl Iterator<Item = &[u8]> {
        let mut start = 0;
        self.ends.iter().map(move |&end| &self.bytes[std::mem::replace(&mut start, end)..end])
    }
}

impl<const COUNT: usize> From<[Name<'_>; COUNT]> for ChannelList {
    fn from(names: [Name<'_>; COUNT]) -> Self {
        let mut list = Self::default();
        for name in names {
            list.push(name);
        }
        list
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::Names;
    use crate::protocol::shape::{MAX_PERMITS, Role, Shape};
    use crate::redis::resp::Commands;
    use crate::redis::resp::expected_replies::{Match, compare};

    /// Returns plain locks on a single server and in a cluster, with and without a prefix or a hash
    /// tag. With the long names, the length of a channel gains a digit within the list.
    fn plain_locks() -> Vec<Names> {
        let long = ["x".repeat(89), "x".repeat(989)];
        let mut locks = Vec::new();
        for name in ["gpu", "staging:gpu", "{pool}gpu", "staging:{pool}gpu", "ä b", &long[0]] {
            locks.push(Names::new(name).unwrap());
            locks.push(Names::in_one_slot(name).unwrap());
        }
        locks.push(Names::new(&long[1]).unwrap());
        locks
    }

    /// Returns the count of the plain lock, all sizes and all slots, and the names of those locks.
    fn count_of_all(plain: &Names) -> (Commands, Vec<String>) {
        let mut list = ChannelList::from([plain.channel().into()]);
        list.push_numbered(&NumberedChannels::of_sizes(plain), 1..=MAX_PERMITS);
        list.push_numbered(&NumberedChannels::of_slots(plain), 0..MAX_PERMITS);
        let mut commands = Commands::of(plain);
        commands.which_of_unused(&list);
        let sizes = (1..=MAX_PERMITS).map(|size| Role::Size(Shape::Semaphore(size)));
        let roles = [Role::Plain].into_iter().chain(sizes).chain((0..MAX_PERMITS).map(Role::Slot));
        (commands, roles.map(|role| role.channel_under(plain)).collect())
    }

    fn reply(channels: &[String], subscribed: Option<&String>) -> Vec<u8> {
        let mut text = format!("*{}\r\n", 2 * channels.len());
        for channel in channels {
            let count = u8::from(Some(channel) == subscribed);
            text += &format!("${}\r\n{channel}\r\n:{count}\r\n", channel.len());
        }
        text.into_bytes()
    }

    #[test]
    fn a_count_is_written_as_the_redis_crate_writes_it() {
        for plain in plain_locks() {
            let (commands, channels) = count_of_all(&plain);
            let mut theirs = redis::cmd("PUBSUB");
            theirs.arg(if plain.slot().is_some() { "SHARDNUMSUB" } else { "NUMSUB" }).arg(channels);
            assert!(commands.bytes == theirs.get_packed_command(), "{}", plain.channel());
            assert_eq!(commands.asked[0].end, commands.bytes.len());
        }
    }

    #[test]
    fn a_count_with_a_subscriber_goes_to_the_parser() {
        for plain in plain_locks() {
            let (commands, channels) = count_of_all(&plain);
            let expected = &commands.expected.text;
            let usual = reply(&channels, None);
            assert_eq!(compare(expected, &usual), Match::All(usual.len()));
            assert_eq!(compare(expected, &usual[..usual.len() - 1]), Match::TooFew);
            for subscribed in [channels.first(), channels.get(100), channels.last()] {
                assert_eq!(compare(expected, &reply(&channels, subscribed)), Match::Other);
            }
        }
    }
}
