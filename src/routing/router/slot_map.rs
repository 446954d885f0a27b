//! The master of each slot, as one node of a cluster has told.

use std::ops::RangeInclusive;

use crate::redis::transport::{Address, Location};

/// The number of slots.
pub(in crate::routing) const SLOTS: u16 = 16_384;

/// In how many of its hash slots a cluster node gets a key that says how long it has been a master.
/// All locks on that node share these keys. [`SlotMap::anchors`] chooses the slots.
const ANCHORS: usize = 4;

/// Neighbouring slots with one master.
#[derive(Clone, Debug)]
pub struct SlotRange {
    /// The lowest slot.
    pub first: u16,
    /// The highest slot.
    pub last: u16,
    /// Where the master is.
    pub master: Location,
    /// The master's node id.
    pub id: String,
}

impl SlotRange {
    fn slots(&self) -> RangeInclusive<u16> {
        self.first..=self.last
    }
}

#[derive(Default)]
pub(in crate::routing) struct SlotMap(pub(super) Vec<SlotRange>);

impl SlotMap {
    /// The master of each range. A master with several ranges appears several times.
    pub(super) fn masters(&self) -> impl Iterator<Item = &Location> {
        self.0.iter().map(|range| &range.master)
    }

    pub(super) fn range_of(&self, slot: u16) -> Option<&SlotRange> {
        self.0.iter().find(|range| range.slots().contains(&slot))
    }

    /// The slots that have the same master as this one.
    #[expect(clippy::single_range_in_vec_init, reason = "the elements are ranges")]
    pub(in crate::routing) fn slots_beside(&self, slot: u16) -> Vec<RangeInclusive<u16>> {
        match self.range_of(slot) {
            Some(own) => {
                self.0.iter().filter(|range| range.id == own.id).map(SlotRange::slots).collect()
            }
            None => vec![slot..=slot],
        }
    }

    /// Chooses a few slots of the node at this address. A key in each of them records how long the
    /// node has been a master. Without these shared keys, the first lock in every other slot would
    /// start the pause again.
    ///
    /// All clients have to choose the same slots, and the choice should change little when slots
    /// move between nodes. So this takes the slot numbers that are divisible by the highest powers
    /// of two. It also takes the node's last slot, which earlier versions of the library use.
    pub(in crate::routing) fn anchors(&self, address: &Address) -> Vec<u16> {
        let own: Vec<_> =
            self.0.iter().filter(|range| range.master.is_reached_by(address)).collect();
        let mut anchors: Vec<_> = own.iter().map(|range| range.last).max().into_iter().collect();
        for step in (0..=SLOTS.ilog2()).rev().map(|bits| 1 << bits) {
            let round = |range: &&SlotRange| {
                (range.first.next_multiple_of(step)..=range.last).step_by(step.into())
            };
            for slot in own.iter().flat_map(round) {
                if anchors.len() == ANCHORS {
                    return anchors;
                }
                if !anchors.contains(&slot) {
                    anchors.push(slot);
                }
            }
        }
        anchors
    }
}
