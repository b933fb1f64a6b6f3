//! Window definitions and the time spans of groups.

/// How the rows of a group are divided by time. Lengths are in milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Window {
    /// `TUMBLE` and `HOP`: windows of length `size` that start every `step`, aligned to the Unix epoch.
    Hop { size: i64, step: i64 },
    /// `SESSION`: a window that ends after `gap` without rows.
    Session { gap: i64 },
}

impl Window {
    /// Maximum number of windows that a row belongs to.
    pub(crate) fn per_row(self) -> i64 {
        match self {
            Window::Hop { size, step } => (size - 1) / step + 1,
            Window::Session { .. } => 1,
        }
    }
}

/// A time range in milliseconds since the Unix epoch. For a group without a window, it covers the first to the last row.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Span {
    pub(crate) first: i64,
    pub(crate) last: i64,
}
