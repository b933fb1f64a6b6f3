//! Reports the warnings of a SELECT on stderr.

use crate::show::Show;
use crate::text::{plain, plain_json};
use anstream::eprintln;
use hstreamdb::query::QueryWarning;
use serde_json::json;
use std::collections::HashMap;
use std::time::{Duration, Instant};

/// Minimum time between two reports for the same reason while a query runs.
const REPEAT_INTERVAL: Duration = Duration::from_secs(30);

/// The most recently printed warning of each kind, and its time.
#[derive(Debug, Default)]
pub(super) struct WarningLog(HashMap<String, (QueryWarning, Instant)>);

impl WarningLog {
    /// Prints the warnings that are new. A changed total is printed only occasionally, and always at the end.
    pub fn report(&mut self, warnings: Vec<QueryWarning>, is_end: bool, show: Show) {
        for warning in warnings {
            let is_due = self.0.get(warning.identity()).is_none_or(|(printed, at)| {
                *printed != warning && (is_end || at.elapsed() >= REPEAT_INTERVAL)
            });
            if !is_due {
                continue;
            }
            if show.json {
                eprintln!("{}", plain_json(&json!({"warning": warning}).to_string()));
            } else {
                warn(&warning.message);
            }
            self.0.insert(warning.identity().to_owned(), (warning, Instant::now()));
        }
    }
}

pub(super) fn warn(message: &str) {
    eprintln!("hstream: warning: {}", plain(message));
}
