//! The uses of a `SELECT`.

/// What a `SELECT` is used for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// It runs continuously, and emits results.
    Stream,
    /// It runs continuously, and maintains a view.
    View,
    /// It runs once.
    Read,
}
