//! Window definitions and the time spans of groups.

/// How the rows of a group are divided by time. Lengths are in milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Window {
    /// `TUMBLE` and `HOP`: one begins every `step`, counted from 1970, and lasts for `size`.
    Hop { size: i64, step: i64 },
    /// `SESSION`: it lasts until no row has come for `gap`.
    Session { gap: i64 },
}

impl Window {
    /// How many of them a row belongs to, at most.
    pub(crate) fn per_row(self) -> i64 {
        match self {
            Window::Hop { size, step } => (size - 1) / step + 1,
            Window::Session { .. } => 1,
        }
    }
}

/// From when to when, in milliseconds since 1970. Groups without a window have the time of their first and last row.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Span {
    pub(crate) first: i64,
    pub(crate) last: i64,
}
