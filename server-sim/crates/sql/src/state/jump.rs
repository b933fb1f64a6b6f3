//! Tells a run of outliers in an import from a real gap in its event times. Decision 0051 gives the reasons.

/// A longer step in the event time of old rows is a jump.
const MAX_STEP_MS: i64 = 24 * 3_600_000;
/// Up to this size, a jump may be the regular distance of sparse rows, such as monthly ones.
const MAX_REGULAR_STEP_MS: i64 = 92 * MAX_STEP_MS;
/// A jump is real once this many rows have followed it.
pub(super) const CONFIRMING_ROWS: i64 = 100;

/// A jump of one shard's event time that further rows have yet to confirm.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Jump {
    /// The event time before the jump.
    pub(super) from: i64,
    /// The event time of the first row after it. It equals `from` while the rows are back there.
    pub(super) to: i64,
    /// The append time of that row.
    pub(super) since: i64,
    /// The rows after the jump, less those that went back. Regular stragglers therefore do not keep it open.
    pub(super) rows: i64,
}

impl Jump {
    /// Returns the jump after a row at `time`, if that is far from the shard's time `from`. A row from the future
    /// always is.
    pub(super) fn open(
        earlier: Option<Jump>,
        from: i64,
        (time, appended): (i64, i64),
        is_future: bool,
    ) -> Option<Jump> {
        let rows = earlier.map_or(0, |jump| jump.rows);
        if time.saturating_sub(from) > MAX_STEP_MS || is_future && time > from {
            return Some(Jump { from, to: time, since: appended, rows: (rows + 1).min(CONFIRMING_ROWS) });
        }
        (rows > 1).then_some(Jump { from, to: from, since: appended, rows: rows - 1 })
    }

    /// Whether the shard's rows are still beyond the jump.
    pub(super) fn is_ahead(&self) -> bool {
        self.to > self.from
    }

    /// Whether a row at this time continues from before the jump.
    pub(super) fn is_undone_by(&self, time: i64) -> bool {
        time < self.from.midpoint(self.to)
    }

    /// Counts a further row beyond the jump. Returns `None` if that confirms it.
    pub(super) fn followed(self, time: i64) -> Option<Jump> {
        let size = self.to.saturating_sub(self.from);
        let is_regular = size <= MAX_REGULAR_STEP_MS && time.saturating_sub(self.to) >= size / 2;
        (!is_regular && self.rows + 1 < CONFIRMING_ROWS).then_some(Jump { rows: self.rows + 1, ..self })
    }
}
