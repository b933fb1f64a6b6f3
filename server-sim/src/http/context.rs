//! State that all HTTP handlers share.

use super::hosts::Hosts;
use super::loopback::Loopback;
use super::memory::ResponseMemory;
use super::problem::Problem;
use crate::auth::Tokens;
use crate::cluster::Phase;
use crate::node_state::call_counts::CallCounts;
use crate::node_state::context::NodeContext;
use crate::tls::InternalTransport;
use std::borrow::Cow;
use std::sync::Arc;
use tokio::sync::{SetOnce, watch};

/// The state of the HTTP router.
#[derive(Debug, Clone)]
pub(crate) struct HttpContext {
    /// The node, once it has started.
    pub(crate) node: Arc<SetOnce<Arc<NodeContext>>>,
    /// The current start-up step, such as "opening its store".
    pub(crate) step: watch::Receiver<Cow<'static, str>>,
    /// The node's phase, as reported to probes.
    pub(crate) phase: watch::Receiver<Phase>,
    /// The gRPC client for this node. Its calls carry the token of the HTTP request.
    pub(crate) loopback: Loopback,
    pub(crate) tokens: Tokens,
    pub(crate) hosts: Arc<Hosts>,
    pub(crate) memory: ResponseMemory,
    /// Maximum request body size in bytes.
    pub(crate) max_body: usize,
    pub(crate) call_counts: Arc<CallCounts>,
    /// Counts the connections between this node and the others.
    pub(crate) node_transport: Arc<InternalTransport>,
}

impl HttpContext {
    /// Returns the node.
    ///
    /// # Errors
    /// 503 while the node is starting.
    pub(crate) fn node(&self) -> Result<&Arc<NodeContext>, Problem> {
        self.node.get().ok_or_else(|| Problem::starting(&self.step.borrow()))
    }
}
