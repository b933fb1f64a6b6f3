//! The effect of a failed row on a strict query. `docs/decisions/0091-strict-mode.md` gives the reasons.

use super::definition::Definition;
use super::inputs::Input;
use super::statement::invalid_sql;
use crate::error::Result;
use hstream_query::STOPPED;
use hstream_query::engine::{Cause, feature, quoted_name};
use hstreamdb_proto::sql_error::Fault;

/// The advice for a read that a failed row has ended.
pub(crate) const SKIP_ADVICE: &str =
    "To get the other rows with a warning, SET hstream.skip_errors = on. This does not apply to writes.";

impl Definition {
    /// Whether the statement had the option `STRICT`.
    pub fn is_strict(&self) -> bool {
        self.features.contains(feature::STRICT.0)
    }

    /// Whether the statement had the option `SKIP_ERRORS`.
    pub fn skips_errors(&self) -> bool {
        self.errors_skipped_ms == Some(u64::MAX)
    }

    /// Removes that option. The rows before this time stay skipped.
    pub(in crate::query) fn stop_skipping_errors(&mut self, time_ms: u64) {
        self.errors_skipped_ms = self.errors_skipped_ms.min(Some(time_ms));
    }

    /// Whether this is a strict view that keeps running, and refuses reads while one of its current rows fails.
    fn fails_reads(&self) -> bool {
        self.is_strict()
            && self.is_view
            && !self.skips_errors()
            && self.dead_letters.is_none()
            && self.inputs().iter().all(Input::is_of_tables)
            && !self.copies_tables()
    }

    /// Whether this is a view that takes over the failed rows of its views. Others would stop at them.
    pub(in crate::query) fn inherits_failures(&self) -> bool {
        self.is_view && (!self.is_strict() || self.reads_only_tables())
    }

    /// Refuses the read of a strict view that has current failures: their reason, number and message.
    pub(in crate::query) fn check_failures(&self, failures: &[(String, u64, Fault)]) -> Result<()> {
        let Some((_, _, why)) = failures.first().filter(|_| self.fails_reads()) else { return Ok(()) };
        let text =
            format!("{} cannot be read, because {STOPPED}{why}; correct or delete the row", self.reader_id());
        Err(invalid_sql(&Cause::Evaluation.error(why.reworded(text))).with_hint(SKIP_ADVICE))
    }

    /// See [`Context::skips_errors_before_ms`](hstream_query::engine::Context::skips_errors_before_ms).
    pub(super) fn skips_errors_before_ms(&self) -> u64 {
        let never_stops = self.is_table || self.dead_letters.is_some() || self.fails_reads();
        if self.is_strict() && never_stops { u64::MAX } else { self.errors_skipped_ms.unwrap_or(0) }
    }

    pub(in crate::query) fn skip_errors_before(&mut self, time_ms: u64) {
        self.errors_skipped_ms = self.errors_skipped_ms.max(self.is_strict().then_some(time_ms));
    }

    /// Describes the stop at a failed row.
    pub(in crate::query) fn stopped_at(&self, cause: &str) -> String {
        if self.is_push() {
            return format!("{STOPPED}{cause}");
        }
        format!("{STOPPED}{cause}; {}", self.failed_row_remedy())
    }

    fn failed_row_remedy(&self) -> String {
        format!(
            "correct the statement with CREATE OR REPLACE, or run RESUME QUERY {} WITH (SKIP_ERRORS = TRUE)",
            quoted_name(&self.id)
        )
    }

    /// Returns the cause of a stop without its remedy, and the remedy.
    pub(in crate::query) fn cause_and_remedy<'a>(
        &self,
        why: Option<&'a str>,
        stopped_at_row: bool,
    ) -> (Option<&'a str>, String) {
        let (Some(why), true) = (why, stopped_at_row) else {
            return (why, format!("RESUME QUERY {} continues it", self.id));
        };
        let remedy = self.failed_row_remedy();
        let lasting = if self.is_view {
            "; to skip later failures too, replace the view WITH (SKIP_ERRORS = TRUE)"
        } else {
            ""
        };
        (Some(why.strip_suffix(&format!("; {remedy}")).unwrap_or(why)), remedy + lasting)
    }
}
