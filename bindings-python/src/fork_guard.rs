//! Prevents a forked child from dropping the parent's core objects.

use crate::process;
use std::{mem::ManuallyDrop, ops::Deref};

/// A value that only the process that created it drops; a forked child leaks it.
///
/// Dropping most core objects wakes tasks, which takes runtime locks. A lock that a thread of the parent held during
/// the fork stays locked in the child.
pub struct ForkGuard<T> {
    value: ManuallyDrop<T>,
    process: u32,
}

impl<T> ForkGuard<T> {
    /// Ties a value to the current process.
    pub fn new(value: T) -> Self {
        ForkGuard { value: ManuallyDrop::new(value), process: process::id() }
    }

    /// Returns a clone that is tied to the same process.
    pub fn guarded_clone(&self) -> Self
    where
        T: Clone,
    {
        ForkGuard { value: self.value.clone(), process: self.process }
    }

    /// Whether the current process created the value.
    pub fn is_same_process(&self) -> bool {
        self.process == process::id()
    }
}

impl<T> Deref for ForkGuard<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

impl<T> Drop for ForkGuard<T> {
    fn drop(&mut self) {
        if self.is_same_process() {
            // SAFETY: it is dropped here only, and not used afterwards.
            unsafe { ManuallyDrop::drop(&mut self.value) }
        }
    }
}
