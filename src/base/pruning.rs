//! Keeps collections small whose entries go stale without notice. They are searched only when they would have to grow, and then
//! get room for as many entries again. Otherwise one that stays almost full would be searched at each insertion.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::Weak;

/// Appends to a list, from which dropped objects are removed now and then.
pub(crate) fn push_weak<T: ?Sized>(list: &mut Vec<Weak<T>>, new: Weak<T>) {
    if list.len() == list.capacity() {
        list.retain(|other| other.strong_count() > 0);
        list.reserve(list.len());
    }
    list.push(new);
}

/// Call this before each insertion into the map.
pub(crate) fn prune_if_full<K: Eq + Hash, V>(map: &mut HashMap<K, V>, keeps: impl Fn(&V) -> bool) {
    if map.len() == map.capacity() {
        map.retain(|_, value| keeps(value));
        map.reserve(map.len());
    }
}
