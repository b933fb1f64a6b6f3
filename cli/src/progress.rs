//! What a person sees while many records are on their way.

use crate::text::plain;
use indicatif::{HumanCount, ProgressBar, ProgressDrawTarget, ProgressStyle};
use std::io::IsTerminal as _;

/// With a known size.
const BAR: &str = "{wide_bar} {bytes} of {total_bytes}, {bytes_per_sec}, {eta} left, {msg}";
/// Without one.
const COUNTER: &str = "{spinner} {bytes}, {bytes_per_sec}, {msg}";

/// A bar on a terminal; nothing elsewhere.
#[derive(Debug)]
pub(crate) struct Progress(ProgressBar);

impl Progress {
    /// `size` is that of the input in bytes; `typed` if a person types it.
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

    /// Writes a line to stderr without harm to the bar.
    pub(crate) fn print_line(&self, text: &str) {
        self.0.suspend(|| eprintln!("hstream: {}", plain(text)));
    }

    pub(crate) fn clear(&self) {
        self.0.finish_and_clear();
    }
}
