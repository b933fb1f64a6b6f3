//! Tracks which input lines were stored.

use super::line_numbers::LineNumbers;
use super::outbox::Chunk;
use crate::progress::Progress;
use hstreamdb::{AppendOutcome, Error, ErrorKind};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Counts outcomes. Errors are printed immediately, so memory use does not grow with their number.
#[derive(Debug, Default)]
pub(super) struct Tally {
    pub stored: u64,
    /// Records that were skipped, because their idempotency key was already stored.
    pub duplicates: u64,
    /// Records that may or may not be stored.
    pub unclear: u64,
    /// Line numbers of those records.
    pub unclear_lines: LineNumbers,
    /// Lines that are certainly not stored.
    pub missing: u64,
    /// Line numbers of the missing lines. Only meaningful for a single input.
    pub missing_lines: LineNumbers,
    /// The last line passed to the producer.
    pub last_line: u64,
    /// Number of records that had a key before the separator.
    pub keyed: u64,
    /// Number of records that were sent although they do not fit the declared columns.
    pub misfits: u64,
    /// Whether the input has errors that a retry would hit again.
    pub is_input_wrong: bool,
    /// Why the rest of the input was not read.
    pub failure: Option<String>,
    /// The input in which the failure occurred.
    pub failed_input: Option<Arc<str>>,
}

impl Tally {
    /// Accounts for the outcome of a chunk. Returns whether later chunks can still succeed.
    pub fn settle(&mut self, piece: &Chunk, outcome: &AppendOutcome, progress: &Progress) -> bool {
        let duplicates = outcome.ids.iter().flatten().filter(|id| id.is_duplicate()).count() as u64;
        self.duplicates += duplicates;
        self.stored += outcome.ids.iter().flatten().count() as u64 - duplicates;
        self.keyed += piece.keyed;
        self.misfits += piece.misfits;
        self.is_input_wrong |= !piece.refused.is_empty() || piece.end.is_some();
        if piece.has_no_lines {
            self.missing_lines.cut();
            self.unclear_lines.cut();
        }
        for note in &piece.notes {
            progress.print_line(&format!("{}: {note}", piece.input));
        }
        let mut reasons: BTreeMap<(bool, String), LineNumbers> = BTreeMap::new();
        let mut hopeful = true;
        for (positions, error) in &outcome.errors {
            let unclear = error.may_have_been_applied();
            let lines = piece.lines.get(positions.clone()).unwrap_or_default();
            for line in lines {
                if unclear {
                    self.unclear += 1;
                    self.unclear_lines.add(*line);
                } else {
                    self.miss(*line);
                }
            }
            if is_about_the_record(error) {
                self.is_input_wrong = true;
                let tally_entry = reasons.entry((unclear, error.to_string())).or_default();
                lines.iter().for_each(|line| tally_entry.add(*line));
            } else {
                // This error ends the run and fails all in-flight records. Print the reason once, and the lines at the
                // end.
                hopeful = false;
                if self.failure.is_none() {
                    progress.print_line(&error.to_string());
                    self.failure = Some(error.to_string());
                }
            }
        }
        for ((unclear, reason), mut lines) in reasons {
            lines.sort();
            let became = if unclear { "may or may not be stored" } else { "not stored" };
            progress.print_line(&format!("{}: line {lines}: {became}: {reason}", piece.input));
        }
        for (line, reason) in &piece.refused {
            self.miss(*line);
            progress.print_line(&format!("{}: line {line}: not stored: it {reason}", piece.input));
        }
        self.last_line = piece.lines.last().copied().unwrap_or(0).max(self.last_line);
        if let Some(reason) = &piece.end {
            progress.print_line(&format!("{}: not read to its end: {reason}", piece.input));
            self.failure.get_or_insert_with(|| reason.clone());
            self.failed_input.get_or_insert_with(|| piece.input.clone());
        }
        progress.advance(piece.bytes, self.stored);
        hopeful
    }

    fn miss(&mut self, line: u64) {
        self.missing += 1;
        self.missing_lines.add(line);
    }
}

/// Whether the error is specific to this record, so that others may still be stored.
fn is_about_the_record(error: &Error) -> bool {
    error.kind() == ErrorKind::InvalidArgument
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_that_ends_the_run_leaves_lines_in_a_few_ranges() {
        let lost = Error::new(ErrorKind::Unavailable, "append");
        let unclear = lost.clone().with_kind(ErrorKind::OutcomeUnknown).with_may_have_been_applied(true);
        let refused = Error::new(ErrorKind::InvalidArgument, "append");
        let progress = Progress::new(None, false);
        let mut tally = Tally::default();
        let piece = |lines: std::ops::Range<u64>| Chunk { lines: lines.collect(), ..Chunk::default() };
        let outcome = |stored: usize, errors| AppendOutcome {
            ids: (0..6).map(|at| (at < stored).then(Default::default)).collect(),
            errors,
        };
        assert!(tally.settle(&piece(1..7), &outcome(5, vec![(5..6, refused)]), &progress));
        // Two shards, only one of which stored its records.
        let errors =
            vec![(0..1, unclear.clone()), (1..2, lost.clone()), (2..4, unclear), (4..6, lost.clone())];
        assert!(!tally.settle(&piece(7..13), &outcome(0, errors), &progress));
        assert!(!tally.settle(&piece(13..19), &outcome(0, vec![(0..6, lost)]), &progress));
        tally.missing_lines.add_from(tally.last_line + 1);
        tally.missing_lines.sort();
        assert_eq!((tally.stored, tally.missing, tally.unclear), (5, 10, 3));
        assert_eq!(tally.missing_lines.to_string(), "6,8,11-");
        assert_eq!(tally.unclear_lines.to_string(), "7,9-10");
    }
}
