//! Reports the records that a reader has had to skip.

use anstream::eprintln;
use hstreamdb::Reader;
use std::process::ExitCode;

/// The gaps of a reader that have been reported.
#[derive(Debug, Default)]
pub(crate) struct Gaps(u64);

impl Gaps {
    /// Prints the new gaps on stderr.
    pub(crate) fn report(&mut self, reader: &Reader) {
        let count = reader.gap_count();
        if count > self.0 {
            let new = usize::try_from(count - self.0).unwrap_or(usize::MAX);
            reader.gaps().iter().rev().take(new).rev().for_each(|gap| eprintln!("hstream: {gap}"));
            self.0 = count;
        }
    }

    /// Reports the remaining gaps, and returns the [`code`](Self::code).
    pub(crate) fn finish(mut self, reader: &Reader) -> ExitCode {
        self.report(reader);
        self.code()
    }

    /// The command has failed if it has reported a gap.
    pub(crate) fn code(&self) -> ExitCode {
        if self.0 == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
    }
}
