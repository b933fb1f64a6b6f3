//! The accessor type for counters that clients request by name.

/// A counter of `T` as it is read.
pub type Counter<T> = fn(&T) -> u64;
