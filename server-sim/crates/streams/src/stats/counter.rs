//! The accessor type for counters that clients request by name.

/// A function that reads one counter from `T`.
pub type Counter<T> = fn(&T) -> u64;
