//! Shows the progress of a SELECT over stored records, as one line on a terminal.

use anstream::eprint;
use hstreamdb::query::ScanProgress;
use std::io::{IsTerminal as _, stderr};
use std::time::{Duration, Instant};

/// A statement that ends within this time shows no progress.
const DELAY: Duration = Duration::from_millis(400);
/// Width of the `^C` that the terminal may echo after the line.
const ECHO_WIDTH: usize = 2;

/// The progress line on stderr. Dropping it erases the line.
#[derive(Debug)]
pub(super) struct ProgressLine {
    /// `None` unless stderr is a terminal.
    began: Option<Instant>,
    /// The width of the visible line.
    width: usize,
}

impl ProgressLine {
    pub fn new() -> Self {
        ProgressLine { began: stderr().is_terminal().then(Instant::now), width: 0 }
    }

    pub fn show(&mut self, progress: &ScanProgress) {
        if self.began.is_some_and(|began| began.elapsed() >= DELAY) {
            let text = text(progress.records, progress.total_records, progress.bytes);
            self.width = self.width.max(text.len());
            eprint!("\r{text:width$}", width = self.width);
        }
    }

    /// Erases the line, so that rows can be printed.
    pub fn clear(&mut self) {
        if self.width > 0 {
            eprint!("\r{:width$}\r", "", width = std::mem::take(&mut self.width) + ECHO_WIDTH);
        }
    }
}

impl Drop for ProgressLine {
    fn drop(&mut self) {
        self.clear();
    }
}

fn text(records: u64, total: u64, bytes: u64) -> String {
    let percent = (u128::from(records) * 100).checked_div(total.into()).unwrap_or(100).min(100);
    format!("Read {records} of {total} records ({percent}%), {} MiB", bytes >> 20)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_line_has_the_share_of_the_records() {
        assert_eq!(text(250, 1000, 3 << 20), "Read 250 of 1000 records (25%), 3 MiB");
        assert_eq!(text(0, 0, 0), "Read 0 of 0 records (100%), 0 MiB");
    }
}
