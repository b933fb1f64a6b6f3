//! Warns once for each type that may have read the record of another.

use crate::record::structured::Guess;
use std::{
    cell::RefCell,
    collections::BTreeSet,
    sync::{Mutex, PoisonError},
};

/// Bounded by the number of the program's types.
static LOGGED: Mutex<BTreeSet<Guess>> = Mutex::new(BTreeSet::new());

thread_local! {
    /// Spares later records the lock.
    static SEEN: RefCell<BTreeSet<Guess>> = const { RefCell::new(BTreeSet::new()) };
}

pub(super) fn warn_once(guess: Guess) {
    if SEEN.try_with(|seen| seen.borrow_mut().insert(guess)) == Ok(false)
        || !LOGGED.lock().unwrap_or_else(PoisonError::into_inner).insert(guess)
    {
        return;
    }
    match guess {
        Guess::FirstVariant(name) => tracing::warn!(
            "{name} reads an object as the first untagged variant that accepts it, even if it fits several or was \
             written as another; give the enum #[serde(tag = \"type\")]"
        ),
        Guess::OtherClass(name) => tracing::warn!(
            "a record that names another class was read as {name}; if the stream has several event types, read \
             them as an enum with #[serde(tag = \"type\")]"
        ),
    }
}
