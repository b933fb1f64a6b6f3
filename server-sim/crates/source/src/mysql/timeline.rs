//! The run of binlog files in which the runtime may compare positions, and so skip repeated changes.
//!
//! Another server has the same transactions at other locations, and a reset binlog has others at the same ones. Both
//! therefore start a new timeline.

use crate::{source::written_position, state::State};
use serde::{Deserialize, Serialize};

/// The field of the shared state.
pub const FIELD: &str = "timeline";

#[derive(Debug, Serialize, Deserialize)]
pub struct Timeline {
    pub id: String,
    /// The [number](super::position::Location::number) up to which all transactions were sent.
    pub reached: u64,
}

impl Timeline {
    pub fn new() -> Timeline {
        Timeline { id: format!("{:016x}", rand::random::<u64>()), reached: 1 }
    }

    /// The states of 0.7 have none.
    pub fn of(state: &State) -> Option<Timeline> {
        Timeline::deserialize(&state.shared[FIELD]).ok()
    }

    /// Returns the number of the last transaction in the streams, if the saved state does not cover it.
    pub fn unsaved(&self) -> Option<u64> {
        let (number, id) = written_position()?;
        (id == self.id && number > self.reached).then_some(number)
    }
}
