//! The progress bar for bulk transfers.

use crate::text::plain;
use anstream::eprintln;
use indicatif::{HumanCount, ProgressBar, ProgressDrawTarget, ProgressStyle};
use std::io::IsTerminal as _;

/// Template for an input of known size.
const BAR: &str = "{wide_bar} {bytes} of {total_bytes}, {bytes_per_sec}, {eta} left, {msg}";
/// Template for an input of unknown size.
const COUNTER: &str = "{spinner} {bytes}, {bytes_per_sec}, {msg}";

/// A progress bar that is shown only on a terminal.
#[derive(Debug)]
pub(crate) struct Progress(ProgressBar);

impl Progress {
    /// `size` is the input size in bytes. `typed` means that the input is a terminal.
    pub(crate) fn new(size: Option<u64>, typed: bool) -> Self {
        if typed || !std::io::stderr().is_terminal() {
            return Progress(ProgressBar::hidden());
        }
        let bar = ProgressBar::with_draw_target(size, ProgressDrawTarget::stderr());
        let template = if size.is_some() { BAR } else { COUNTER };
        if let Ok(style) = ProgressStyle::with_template(template) {
            bar.set_style(style);
        }
        Progress(bar)
    }

    pub(crate) fn advance(&self, bytes: u64, stored: u64) {
        self.0.set_message(format!("{} records", HumanCount(stored)));
        self.0.inc(bytes);
    }

    /// Shows the state of a check that runs elsewhere.
    pub(crate) fn set_checked(&self, bytes: u64, total: u64) {
        self.0.set_message("checking");
        self.0.set_length(total);
        self.0.set_position(bytes);
    }

    /// Prints a line to stderr without corrupting the bar.
    pub(crate) fn print_line(&self, text: &str) {
        self.0.suspend(|| eprintln!("hstream: {}", plain(text)));
    }

    pub(crate) fn clear(&self) {
        self.0.finish_and_clear();
    }
}
