//! What the commands print.

use super::catalog::incomplete_streams;
use crate::store::jetstream::backup::{Progress, Restore, Written, format_bytes};
use hstream_connectors::RESTORED_SINKS;
use std::io::Write as _;
use std::path::Path;
use std::time::Duration;

/// Interval between progress lines.
pub(super) const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

/// Prints a line, ignoring errors such as a closed pipe.
pub(super) fn print_line(text: &str) {
    let _ = writeln!(std::io::stdout(), "{text}");
}

pub(super) fn print_progress(progress: &Progress) {
    let copied = progress.copied();
    let total = progress.total();
    print_line(&format!("copied {} of {}", format_bytes(copied), format_bytes(total.max(copied))));
}

pub(super) fn print_written(folder: &Path, written: &Written, time: Duration) {
    print_line(&format!(
        "done: {} has the state of {} in {}, written in {:.1} s",
        folder.display(),
        written.taken,
        format_bytes(written.bytes),
        time.as_secs_f32()
    ));
}

/// Warns about the records that a backup lacks.
pub(super) fn print_losses(incomplete_streams: &[String], lost_batches: u64) {
    if !incomplete_streams.is_empty() {
        let streams = incomplete_streams.join(", ");
        print_line(&format!(
            "warning: the backup lacks unreachable or damaged records of these streams: {streams}"
        ));
    }
    if lost_batches > 0 {
        print_line(&format!(
            "warning: the backup lacks {lost_batches} of the batches because of damage in the data directory; a server on a \
             restored directory needs --serve-damaged-log"
        ));
    }
}

/// Describes a verified backup, and warns about the records that it lacks.
pub(super) fn print_contents(verb: &str, backup: &Restore, suffix: &str) {
    print_line(&format!(
        "{verb} the state of {} ({}, written by release {} from {}){suffix}",
        backup.taken(),
        format_bytes(backup.bytes()),
        backup.release(),
        if backup.is_embedded() { "a data directory" } else { "NATS" }
    ));
    print_losses(&incomplete_streams(backup), backup.lost_batches());
}

/// Ends the output of a restore.
pub(super) fn print_restored(next_step: &str) {
    print_line(&format!("warning: {RESTORED_SINKS}"));
    print_line(&format!("done: {next_step}"));
}

/// Returns the error message of a backup that failed after it had created its folder.
pub(super) fn unfinished(error: impl std::fmt::Display, folder: &Path) -> String {
    format!("{error}; there is no backup, delete {}", folder.display())
}
