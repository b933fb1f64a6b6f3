//! What the handler calls of one run share.

use crate::{caller::Caller, codec::Codec, fork_guard::ForkGuard};
use hstreamdb::bindings::CancelToken;

/// The codec, the cancellation and the caller of a run.
pub struct RunScope {
    pub codec: Option<Codec>,
    /// Ends the run without stopping the consumer, as Ctrl-C does.
    pub end: ForkGuard<CancelToken>,
    pub caller: Caller,
}
