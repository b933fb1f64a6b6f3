//! Locks a mutex and ignores poisoning.
//!
//! This crate uses the mutexes of `std` because it must keep working after a `fork`. `parking_lot` has a process-wide
//! table of waiting threads, which a child can inherit in a locked state.

use std::sync::{Mutex, MutexGuard, PoisonError};

pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
