//! The progress bar for the rows that all languages append and receive.

use indicatif::{ProgressBar, ProgressState, ProgressStyle};
use std::{fmt::Write, time::Duration};

/// A progress bar that is drawn only on a terminal.
#[derive(Debug, Clone)]
pub struct Progress {
    bar: ProgressBar,
}

impl Progress {
    /// Creates a bar for `rows` rows.
    pub fn new(rows: u64) -> Self {
        let bar = ProgressBar::new(rows);
        if let Ok(style) =
            ProgressStyle::with_template("{msg:<34} {bar:32} {percent:>3} %  {pos}/{len}  {rate}  eta {eta}")
        {
            let rate = |state: &ProgressState, out: &mut dyn Write| {
                // A failed write only affects the display.
                let _ = write!(out, "{:.0} rows/s", state.per_sec());
            };
            bar.set_style(style.with_key("rate", rate));
        }
        bar.enable_steady_tick(Duration::from_millis(200));
        Progress { bar }
    }

    /// Shows the name of the current step. Without a terminal, prints it as a line.
    pub fn step(&self, what: &str) {
        if self.bar.is_hidden() {
            eprintln!("{what}");
        }
        self.bar.set_message(what.to_owned());
    }

    /// Advances the bar by `rows`.
    pub fn advance(&self, rows: u64) {
        self.bar.inc(rows);
    }

    /// Removes the bar.
    pub fn finish(&self) {
        self.bar.finish_and_clear();
    }
}
