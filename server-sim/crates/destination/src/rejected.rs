//! Records that do not fit into their table. They end the run, unless the runtime takes note of records that are left out.

use crate::{
    failure::{Failure, Result},
    message,
};

/// With this value the variable says that the runtime reads messages of the type `REJECTED`.
const REPORTING: (&str, &str) = ("HSTREAM_REJECTED_RECORDS", "report");

/// What becomes of a record that does not fit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RejectionPolicy {
    /// The run ends before it.
    EndsTheRun,
    /// It is left out, and the runtime is told.
    IsReported,
}

/// Why rows were not taken.
#[derive(Debug)]
pub struct Refused {
    pub failure: Failure,
    /// One of the rows is the cause, and the others may fit.
    pub is_of_a_row: bool,
}

impl From<Failure> for Refused {
    fn from(failure: Failure) -> Self {
        Refused { failure, is_of_a_row: false }
    }
}

impl RejectionPolicy {
    /// What the runtime wants.
    pub fn from_env() -> RejectionPolicy {
        let (name, value) = REPORTING;
        if std::env::var(name).is_ok_and(|found| found == value) {
            RejectionPolicy::IsReported
        } else {
            RejectionPolicy::EndsTheRun
        }
    }

    /// Leaves a record with this id out because of `failure`. The next state that comes back covers it.
    ///
    /// # Errors
    /// `failure`, if the runtime takes no note of it or could not tell which record it is.
    pub fn reject(self, id: Option<&str>, failure: Failure) -> Result<()> {
        match (self, id) {
            (RejectionPolicy::IsReported, Some(id)) => message::send_rejected(id, &failure.message),
            _ => Err(failure),
        }
    }
}
