//! Limits the work of one native call.

use rustler::{Env, schedule::consume_timeslice};

/// The share of a time slice that a call takes if it spends all of [`Budget::SMALL`].
const SMALL_PERCENT: usize = 10;
/// The number of terms that a call converts on a normal scheduler. This takes tens of microseconds.
const MAX_TERMS: usize = 512;
/// A term costs about as much time as this many bytes.
const TERM_BYTES: usize = 128;

/// The reason why a term is not converted directly.
#[derive(Clone, Copy)]
pub enum Declined {
    /// The conversion exceeds the budget.
    TooLarge,
    /// The term needs the general conversion, which also reports invalid terms.
    NotPlain,
}

impl From<rustler::Error> for Declined {
    fn from(_: rustler::Error) -> Self {
        Declined::NotPlain
    }
}

/// The remaining work of a call, in bytes.
pub struct Budget(usize);

impl Budget {
    /// The budget of a normal scheduler.
    pub const SMALL: Budget = Budget(MAX_TERMS * TERM_BYTES);
    /// The budget of a dirty scheduler.
    pub const UNLIMITED: Budget = Budget(usize::MAX);

    /// Accounts for one term with `bytes` of content.
    pub fn spend(&mut self, bytes: usize) -> Result<(), Declined> {
        self.0 = self.0.checked_sub(TERM_BYTES + bytes).ok_or(Declined::TooLarge)?;
        Ok(())
    }

    /// Charges the calling process for the part of [`SMALL`](Self::SMALL) that is spent, so that a loop of calls
    /// yields.
    pub fn report_small(&self, env: Env<'_>) {
        let spent = Budget::SMALL.0.saturating_sub(self.0);
        consume_timeslice(env, 1 + (spent * SMALL_PERCENT / Budget::SMALL.0) as i32);
    }
}
