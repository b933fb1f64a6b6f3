//! Former names of public items.

use std::time::Duration;

#[doc(hidden)]
#[deprecated(note = "renamed to `DesiredState`")]
pub type Wanted = crate::desired_state::DesiredState;

#[doc(hidden)]
#[deprecated(note = "renamed to `StopSignal`")]
pub type Halt = crate::runner::StopSignal;

#[doc(hidden)]
#[deprecated(note = "renamed to `CheckpointStore`")]
pub type Saved = crate::checkpoint::CheckpointStore;

#[doc(hidden)]
#[deprecated(note = "renamed to `TaskRegistry`")]
pub type Served<T> = crate::registry::TaskRegistry<T>;

#[doc(hidden)]
#[deprecated(note = "renamed to `TaskHandle`")]
pub use crate::registry::TaskHandle as ServedTask;

#[doc(hidden)]
#[deprecated(note = "renamed to `checkpoint`")]
pub mod saved {
    pub use crate::checkpoint::*;
}

#[doc(hidden)]
#[deprecated(note = "renamed to `backoff_delay`")]
pub fn growing_pause(failures: u32, longest: Duration, chance: f64) -> Duration {
    crate::backoff::backoff_delay(failures, longest, chance)
}

impl crate::progress::Progress {
    #[doc(hidden)]
    #[deprecated(note = "use `status().last_message_ms`")]
    pub fn last_message_ms(&self) -> Option<u64> {
        self.status().last_message_ms
    }

    #[doc(hidden)]
    #[deprecated(note = "use `status().notes`")]
    pub fn notes(&self) -> Vec<String> {
        self.status().notes
    }

    #[doc(hidden)]
    #[deprecated(note = "use `status().positions`")]
    pub fn positions(&self) -> crate::status::Positions {
        self.status().positions
    }
}
