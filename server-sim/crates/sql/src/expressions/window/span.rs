//! The time span of a group.

/// A time range in milliseconds since the Unix epoch: the bounds of a window, or the first and the last row of a
/// session or of a group without a window.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Span {
    pub(crate) first: i64,
    pub(crate) last: i64,
}

impl Span {
    /// The span of a single row.
    pub(crate) fn at(time: i64) -> Span {
        Span { first: time, last: time }
    }
}
