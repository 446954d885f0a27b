//! Removes stale entries from collections that are not told when an entry goes stale. A collection
//! is cleaned only when it has reached its capacity. The capacity is then made at least twice the
//! number of remaining entries. Otherwise a collection that stays almost full would be searched at
//! each insertion.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::Weak;

/// Appends to a list. If the list is full, first removes the references to objects that were
/// dropped.
pub(crate) fn push_weak<T: ?Sized>(list: &mut Vec<Weak<T>>, new: Weak<T>) {
    if list.len() == list.capacity() {
        list.retain(|other| other.strong_count() > 0);
        list.reserve(list.len());
    }
    list.push(new);
}

/// If the map is full, removes the entries for which `keeps` is false. Call this before each
/// insertion.
pub(crate) fn prune_if_full<K: Eq + Hash, V>(map: &mut HashMap<K, V>, keeps: impl Fn(&V) -> bool) {
    if map.len() == map.capacity() {
        map.retain(|_, value| keeps(value));
        map.reserve(map.len());
    }
}
