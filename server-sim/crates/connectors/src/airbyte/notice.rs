//! The field `hstream` of a LOG message, by which a program reports warnings and retries to the status.

use crate::task_log::{Level, TaskLog};
use serde::Deserialize;

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum Notice {
    /// The message is the current warning about this subject.
    Warning(String),
    /// The warning about this subject has ended.
    Resolved(String),
    /// The message is the last failure of a request that is repeated. 0 ends the report.
    FailedAttempts(u32),
}

#[derive(Deserialize)]
struct Envelope {
    log: Body,
}

#[derive(Deserialize)]
struct Body {
    hstream: Option<Notice>,
}

/// Logs the `message` of a LOG line, and applies its notice if it has a valid one.
pub(super) fn log_and_report(line: &[u8], level: Level, message: &str, log: &TaskLog) {
    match serde_json::from_slice(line).ok().and_then(|envelope: Envelope| envelope.log.hstream) {
        Some(Notice::Warning(subject)) => return log.warn(&subject, message),
        Some(Notice::Resolved(subject)) => log.progress().resolve(&log.mask(&subject)),
        Some(Notice::FailedAttempts(0)) => log.progress().end_retry(),
        Some(Notice::FailedAttempts(attempts)) => log.progress().retrying(attempts, log.mask(message)),
        None => {}
    }
    log.line(level, message);
}
