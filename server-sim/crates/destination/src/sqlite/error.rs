//! Converts SQLite errors to failures that tell the user what to do.

use hstream_airbyte::failure::{Failure, Result};
use rusqlite::{Error, ErrorCode};

/// Adds the attempted operation to an error.
pub(super) trait ErrorContext<T> {
    /// Converts the error. `doing` completes the phrase "cannot …".
    fn reason(self, doing: &str) -> Result<T>;
}

impl<T> ErrorContext<T> for rusqlite::Result<T> {
    fn reason(self, doing: &str) -> Result<T> {
        self.map_err(|error| reason(&error, doing))
    }
}

/// Whether the values of a row are the cause.
pub(super) fn is_of_a_row(error: &Error) -> bool {
    matches!(
        error.sqlite_error_code(),
        Some(ErrorCode::ConstraintViolation | ErrorCode::TypeMismatch | ErrorCode::TooBig)
    )
}

pub(super) fn reason(error: &Error, doing: &str) -> Failure {
    let message = match error {
        Error::SqliteFailure(_, Some(message)) => message.clone(),
        other => other.to_string(),
    };
    let cannot = |advice: &str| format!("cannot {doing}: {message}{advice}");
    match error.sqlite_error_code() {
        Some(ErrorCode::DiskFull) => {
            Failure::transient(cannot("; free some space, and the next attempt resumes from the last commit"))
        }
        Some(ErrorCode::DatabaseBusy | ErrorCode::DatabaseLocked) => {
            Failure::transient(cannot("; another program keeps it locked"))
        }
        Some(ErrorCode::SystemIoFailure | ErrorCode::OutOfMemory) => Failure::transient(cannot("")),
        Some(ErrorCode::CannotOpen | ErrorCode::ReadOnly | ErrorCode::PermissionDenied) => {
            Failure::config(cannot("; let the user that runs this program write to the file and its folder"))
        }
        Some(ErrorCode::NotADatabase) => Failure::config(cannot("; name another file or move this one away")),
        Some(ErrorCode::DatabaseCorrupt | ErrorCode::ConstraintViolation | ErrorCode::TooBig) => {
            Failure::config(cannot(""))
        }
        _ => Failure::system(cannot("")),
    }
}
