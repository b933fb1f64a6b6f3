//! What the handler calls of one run share.

use crate::{caller::Caller, codec::Codec, fork_guard::ForkGuard};
use hstreamdb::bindings::CancelToken;

/// The codec, the cancellation and the caller of a run.
pub struct RunScope {
    pub codec: Option<Codec>,
    /// Fires when the run is cancelled. The core does not signal this: Ctrl-C ends a run without stopping the consumer.
    pub token: ForkGuard<CancelToken>,
    pub caller: Caller,
}
