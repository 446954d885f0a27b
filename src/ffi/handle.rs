//! Handles that C can misuse without harm.
//!
//! A handle points to a slot, and slots are never returned to the allocator. A freed slot is used
//! again only after many others of its kind were freed. So the library detects a handle that was
//! freed before, or that is of another kind, and refuses it.

use std::collections::VecDeque;
use std::fmt;
use std::mem::ManuallyDrop;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, PoisonError, RwLock, RwLockReadGuard};

use super::shield::invalid;
use crate::base::error::{Error, Result, Status};
use crate::base::fork::{Generation, PerProcess};
use crate::base::mutex::lock;

/// How many other slots of a kind must be freed before a freed slot is used again.
const QUARANTINE: usize = 1024;

/// What a handle of any kind points to.
#[repr(C)]
pub struct Slot<O: Opaque> {
    /// The kind of the handle. Must be the first field, because `slot_of` reads it before it knows
    /// the type.
    kind: u32,
    /// The fork generation of the process that made the handle.
    generation: AtomicU32,
    inner: RwLock<Option<Arc<O::Inner>>>,
}

impl<O: Opaque> Slot<O> {
    /// Returns whether a parent of this process made the handle. If another thread of the parent
    /// was using the handle during the fork, the handle's lock stays locked in this process
    /// forever.
    fn is_foreign(&self) -> bool {
        self.generation.load(Ordering::Acquire) != Generation::now().number()
    }

    fn handle(&self) -> *mut O {
        std::ptr::from_ref(self).cast_mut().cast()
    }

    fn fill(&self, value: O::Inner) -> *mut O {
        *self.inner.write().unwrap_or_else(PoisonError::into_inner) = Some(Arc::new(value));
        self.handle()
    }

    fn allow_reuse(&'static self) {
        if let Ok((freed, _)) = O::freed().get_or_make(|| Ok(Mutex::default())) {
            lock(freed).push_back(self);
        }
    }

    fn read(&self) -> Result<RwLockReadGuard<'_, Option<Arc<O::Inner>>>> {
        if self.is_foreign() {
            let text =
                "a parent of this process created this object before the fork; make a new client";
            return self.inner.try_read().map_err(|_| Error::new(Status::Forked, text));
        }
        Ok(self.inner.read().unwrap_or_else(PoisonError::into_inner))
    }
}

/// The freed slots, the oldest first. A forked child starts with an empty list.
pub type Freed<O> = PerProcess<Mutex<VecDeque<&'static Slot<O>>>>;

/// The C type of a kind of handle.
pub trait Opaque: Sized + 'static {
    /// The Rust type behind the handle.
    type Inner: Send + Sync + 'static;
    /// The number of this kind, unique among the kinds.
    const KIND: u32;
    /// The name of the C type.
    const NAME: &'static str;

    /// Returns the list of freed slots. Each kind has its own, so a slot never changes its kind.
    fn freed() -> &'static Freed<Self>;
}

pub(super) fn make<O: Opaque>(value: O::Inner) -> *mut O {
    empty_slot().fill(value)
}

/// Like [`make`], but the slot is reused only after its [`ReservedAddress`] is dropped. The value
/// has to keep that, and the handle has to be freed with [`take_reserved`].
pub(super) fn make_reserved<O: Opaque>(
    value: impl FnOnce(ReservedAddress<O>) -> O::Inner,
) -> *mut O {
    let slot = empty_slot();
    slot.fill(value(ReservedAddress(slot)))
}

/// Keeps a handle's address from being reused, even after the handle is freed.
pub(super) struct ReservedAddress<O: Opaque>(&'static Slot<O>);

impl<O: Opaque> ReservedAddress<O> {
    pub(super) fn handle(&self) -> *mut O {
        self.0.handle()
    }
}

impl<O: Opaque> Drop for ReservedAddress<O> {
    fn drop(&mut self) {
        if !self.0.is_foreign() {
            self.0.allow_reuse();
        }
    }
}

impl<O: Opaque> fmt::Debug for ReservedAddress<O> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.handle().fmt(f)
    }
}

fn empty_slot<O: Opaque>() -> &'static Slot<O> {
    reusable_slot().unwrap_or_else(|| {
        let generation = AtomicU32::new(Generation::now().number());
        Box::leak(Box::new(Slot { kind: O::KIND, generation, inner: RwLock::new(None) }))
    })
}

/// Returns a freed slot that may be used again, if there is one.
fn reusable_slot<O: Opaque>() -> Option<&'static Slot<O>> {
    let (freed, _) = O::freed().get_or_make(|| Ok(Mutex::default())).ok()?;
    let mut freed = lock(freed);
    if freed.len() > QUARANTINE { freed.pop_front() } else { None }
}

fn slot_of<O: Opaque>(handle: *const O) -> Result<&'static Slot<O>> {
    if handle.is_null() {
        return Err(invalid(format!("the {} is NULL", O::NAME)));
    }
    // SAFETY: the caller promises a pointer that this library returned. Slots live forever, and
    // every slot begins with its kind.
    let kind = unsafe { handle.cast::<u32>().read() };
    if kind != O::KIND {
        return Err(invalid(format!("the argument is not a {}", O::NAME)));
    }
    // SAFETY: as above, and the kind is right.
    Ok(unsafe { &*handle.cast::<Slot<O>>() })
}

fn stale<O: Opaque>() -> Error {
    invalid(format!("the {} was freed before", O::NAME))
}

/// Returns the value behind a handle. The value stays alive during the call, even if another thread
/// frees the handle.
pub(super) fn get<O: Opaque>(handle: *const O) -> Result<Arc<O::Inner>> {
    with(handle, Arc::clone)
}

/// Calls `look` with the value behind a handle. Freeing the handle waits for it, so `look` must be
/// short.
pub(super) fn with<O: Opaque, R>(
    handle: *const O,
    look: impl FnOnce(&Arc<O::Inner>) -> R,
) -> Result<R> {
    let inner = slot_of(handle)?.read()?;
    inner.as_ref().map(look).ok_or_else(stale::<O>)
}

/// Calls `look` with a value behind a `RwLock`, such as options. In a forked child this fails
/// instead of waiting: if a thread of the parent was changing the value during the fork, it stays
/// locked for ever.
pub(super) fn read_locked<O: Opaque<Inner = RwLock<T>>, T, R>(
    handle: *const O,
    look: impl FnOnce(&T) -> R,
) -> Result<R> {
    let value = get(handle)?;
    if slot_of(handle)?.is_foreign() {
        return value.try_read().map(|value| look(&value)).map_err(|_| locked_for_ever::<O>());
    }
    Ok(look(&value.read().unwrap_or_else(PoisonError::into_inner)))
}

/// Like [`read_locked`], but locks the value for writing, so that `change` can change it.
pub(super) fn change<O: Opaque<Inner = RwLock<T>>, T, R>(
    handle: *const O,
    change: impl FnOnce(&mut T) -> R,
) -> Result<R> {
    let value = get(handle)?;
    if slot_of(handle)?.is_foreign() {
        let locked = value.try_write().map_err(|_| locked_for_ever::<O>());
        return locked.map(|mut value| change(&mut value));
    }
    Ok(change(&mut value.write().unwrap_or_else(PoisonError::into_inner)))
}

fn locked_for_ever<O: Opaque>() -> Error {
    let text = format!("a parent of this process was changing the {} during the fork", O::NAME);
    Error::new(Status::Forked, text)
}

/// Frees a handle and returns its value; `None` if the handle is not valid. A value that a parent
/// of this process made is leaked: its destructor could wait for a thread that does not exist in
/// this process.
pub(super) fn take<O: Opaque>(handle: *mut O) -> Option<Arc<O::Inner>> {
    let value = take_reserved(handle)?;
    slot_of(handle.cast_const()).ok()?.allow_reuse();
    Some(value)
}

/// Like [`take`], for a handle from [`make_reserved`].
pub(super) fn take_reserved<O: Opaque>(handle: *mut O) -> Option<Arc<O::Inner>> {
    let slot = slot_of(handle.cast_const()).ok()?;
    if slot.is_foreign() {
        let value = slot.inner.try_write().ok().and_then(|mut inner| inner.take());
        let _ = value.map(ManuallyDrop::new);
        return None;
    }
    slot.inner.write().unwrap_or_else(PoisonError::into_inner).take()
}

/// Connects a C type with the Rust type behind its handles.
macro_rules! opaque {
    ($opaque:ident, $inner:ty, $number:literal) => {
        impl $crate::ffi::handle::Opaque for $opaque {
            type Inner = $inner;
            const KIND: u32 = 0x504c_0000 + $number;
            const NAME: &'static str = stringify!($opaque);

            fn freed() -> &'static $crate::ffi::handle::Freed<Self> {
                static FREED: $crate::ffi::handle::Freed<$opaque> =
                    $crate::base::fork::PerProcess::new();
                &FREED
            }
        }
    };
}
pub(super) use opaque;
