//! What the handler calls of one run share.

use crate::{caller::Caller, fork_guard::ForkGuard, value_form::ValueForm};
use hstreamdb::bindings::CancelToken;

/// The form of values, the cancellation and the caller of a run.
pub struct RunScope {
    pub form: ValueForm,
    /// Ends the run without stopping the consumer, as Ctrl-C does.
    pub end: ForkGuard<CancelToken>,
    pub caller: Caller,
}
