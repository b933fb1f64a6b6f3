//! State that all HTTP handlers share.

use super::hosts::Hosts;
use super::loopback::Loopback;
use super::memory::ResponseMemory;
use super::problem::Problem;
use crate::auth::Tokens;
use crate::cluster::Phase;
use crate::node::context::NodeContext;
use crate::node::progress::Progress;
use std::sync::Arc;
use tokio::sync::{SetOnce, watch};

/// What the handlers of HTTP requests share.
#[derive(Debug, Clone)]
pub(crate) struct HttpContext {
    /// The node, once it has started.
    pub(crate) node: Arc<SetOnce<Arc<NodeContext>>>,
    pub(crate) progress: Arc<Progress>,
    /// How far the node is, as probes are told.
    pub(crate) phase: watch::Receiver<Phase>,
    /// Calls to this node that every client could make. They carry the token of the request.
    pub(crate) loopback: Loopback,
    pub(crate) tokens: Tokens,
    pub(crate) hosts: Arc<Hosts>,
    pub(crate) memory: ResponseMemory,
    /// Largest request body, in bytes.
    pub(crate) max_body: usize,
}

impl HttpContext {
    /// The node.
    ///
    /// # Errors
    /// 503 while it starts.
    pub(crate) fn node(&self) -> Result<&Arc<NodeContext>, Problem> {
        self.node.get().ok_or_else(|| Problem::starting(&self.progress.step()))
    }
}
