//! Records that do not fit into their table. They end the run, unless the runtime takes note of records that are left out.

use crate::{
    failure::{Failure, Result},
    message,
};

/// With this value the variable says that the runtime reads messages of the type `REJECTED`.
const REPORTING: (&str, &str) = ("HSTREAM_REJECTED_RECORDS", "report");

/// What becomes of a record that does not fit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unfit {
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

impl Unfit {
    /// What the runtime wants.
    pub fn wanted() -> Unfit {
        let (name, value) = REPORTING;
        if std::env::var(name).is_ok_and(|found| found == value) {
            Unfit::IsReported
        } else {
            Unfit::EndsTheRun
        }
    }

    /// Leaves a record with this id out because of `failure`. The next state that comes back covers it.
    ///
    /// # Errors
    /// `failure`, if the runtime takes no note of it or could not tell which record it is.
    pub fn leave_out(self, id: Option<&str>, failure: Failure) -> Result<()> {
        match (self, id) {
            (Unfit::IsReported, Some(id)) => message::send_rejected(id, &failure.message),
            _ => Err(failure),
        }
    }
}
