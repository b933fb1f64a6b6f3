//! The core consumer behind a Python object.

use crate::lazy_handle::LazyHandle;
use hstreamdb::{Consumer, ConsumerBuilder, bindings::CancelSafe};

/// A consumer of the core, or its builder before the start.
pub type ConsumerSlot = LazyHandle<ConsumerBuilder, CancelSafe<Consumer>>;
