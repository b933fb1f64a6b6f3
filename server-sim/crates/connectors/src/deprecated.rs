//! Former names of public items.

use crate::airbyte::Status;
use crate::process::{Exit, Process};
use crate::registry::{ConnectorKind, Registry};

#[doc(hidden)]
#[deprecated(note = "renamed to `ConnectorInfo`")]
pub type Shown = crate::manager::ConnectorInfo;

#[doc(hidden)]
#[deprecated(note = "renamed to `ConnectorCounters`")]
pub type Counted = crate::manager::ConnectorCounters;

#[doc(hidden)]
#[deprecated(note = "renamed to `units`")]
pub mod measure {
    pub use crate::units::*;

    /// Formats a duration in the largest unit that represents it exactly.
    pub fn show(duration: std::time::Duration) -> String {
        let seconds = duration.as_secs();
        match (duration.subsec_millis(), seconds) {
            (0, 3600..) if seconds.is_multiple_of(3600) => format!("{}h", seconds / 3600),
            (0, 60..) if seconds.is_multiple_of(60) => format!("{}m", seconds / 60),
            (0, _) => format!("{seconds}s"),
            _ => format!("{}ms", duration.as_millis()),
        }
    }
}

#[doc(hidden)]
#[deprecated(note = "renamed to `error_stream`")]
pub mod notes {
    pub use crate::error_stream::*;
}

impl ConnectorKind {
    #[doc(hidden)]
    #[deprecated(note = "internal to the server")]
    pub fn section(self) -> &'static str {
        match self {
            ConnectorKind::Source => "sources",
            ConnectorKind::Sink => "sinks",
        }
    }
}

impl Registry {
    #[doc(hidden)]
    #[deprecated(note = "use `programs`")]
    pub fn is_empty(&self) -> bool {
        self.programs().next().is_none()
    }

    #[doc(hidden)]
    #[deprecated(note = "internal to the server")]
    pub fn images(&self) -> impl Iterator<Item = (ConnectorKind, &str, &str)> {
        self.images.iter().map(|((kind, target), image)| (*kind, target.as_str(), image.as_str()))
    }
}

impl Status {
    #[doc(hidden)]
    #[deprecated(note = "internal to the server")]
    pub fn name(self) -> &'static str {
        match self {
            Status::Started => "STARTED",
            Status::Running => "RUNNING",
            Status::Complete => "COMPLETE",
            Status::Incomplete => "INCOMPLETE",
        }
    }
}

impl Process {
    #[doc(hidden)]
    #[deprecated(note = "use `group.exit()`")]
    pub async fn exit(&mut self) -> Exit {
        self.group.exit().await
    }
}
