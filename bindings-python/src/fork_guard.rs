//! What a forked child must not touch: objects of the core that the parent made.

use std::{mem::ManuallyDrop, ops::Deref, process};

/// Belongs to the process that made it. Dropping most objects of the core wakes tasks, which takes locks of the runtime; one that a
/// thread of the parent held at the moment of the fork stays locked in the child. The child therefore lets the memory be.
pub struct ForkGuard<T> {
    value: ManuallyDrop<T>,
    process: u32,
}

impl<T> ForkGuard<T> {
    /// Of this process.
    pub fn new(value: T) -> Self {
        ForkGuard { value: ManuallyDrop::new(value), process: process::id() }
    }

    /// Whether this is the process that made it, and not a child.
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
