//! Why a command cannot go on.

use std::fmt;

/// One sentence that its reader can act on, and whether another try can help. It never holds a secret.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    pub message: String,
    pub kind: FailureKind,
}

/// What a runtime makes of a failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FailureKind {
    /// The user has to change something first: the runtime does not try again.
    Config,
    /// It may pass by itself: the runtime tries again.
    Transient,
    /// A fault of the runtime or of this program.
    System,
}

pub type Result<T> = std::result::Result<T, Failure>;

impl Failure {
    pub fn config(message: impl Into<String>) -> Failure {
        Failure { message: message.into(), kind: FailureKind::Config }
    }

    pub fn transient(message: impl Into<String>) -> Failure {
        Failure { message: message.into(), kind: FailureKind::Transient }
    }

    pub fn system(message: impl Into<String>) -> Failure {
        Failure { message: message.into(), kind: FailureKind::System }
    }

    /// A file or folder that cannot be used; `what` was tried, for example `open /data/users.jsonl`.
    pub fn file(what: &str, error: &std::io::Error) -> Failure {
        use std::io::ErrorKind as Kind;
        match error.kind() {
            Kind::StorageFull | Kind::QuotaExceeded => Failure::transient(format!(
                "cannot {what}: the disk is full; free some space, the next try goes on from there"
            )),
            Kind::PermissionDenied | Kind::ReadOnlyFilesystem => Failure::config(format!(
                "cannot {what}: {error}; let the user that runs this program write there"
            )),
            Kind::NotFound | Kind::NotADirectory | Kind::IsADirectory | Kind::InvalidFilename => {
                Failure::config(format!("cannot {what}: {error}"))
            }
            _ => Failure::transient(format!("cannot {what}: {error}")),
        }
    }
}

impl FailureKind {
    /// As the protocol names it.
    pub fn name(self) -> &'static str {
        match self {
            FailureKind::Config => "config_error",
            FailureKind::Transient => "transient_error",
            FailureKind::System => "system_error",
        }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.message)
    }
}
