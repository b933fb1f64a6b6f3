//! [`Origin`]: the source of the records that a span processes.

use std::sync::Arc;

/// The subscription, stream and node from which a consumer receives records.
#[cfg_attr(not(feature = "opentelemetry"), allow(dead_code, reason = "only spans read the fields"))]
pub(crate) struct Origin {
    pub subscription: Arc<str>,
    pub stream: Option<Arc<str>>,
    /// The host and the port.
    pub node: Option<(String, u16)>,
    pub span_name: String,
}
