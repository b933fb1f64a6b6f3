//! The extractors that the console's endpoints use.

use super::cluster::ClusterStats;
use super::error::{problem, with_store_timeout};
use super::state::Console;
use crate::auth::Right;
use crate::error::{Class, ServerError};
use crate::http::caller::Caller;
use crate::http::context::HttpContext;
use crate::http::problem::Problem;
use crate::node_state::access::Access;
use crate::stream::Stream;
use crate::subscription::Definition;
use axum::Extension;
use axum::extract::FromRequestParts;
use axum::http::StatusCode;
use axum::http::request::Parts;
use std::sync::Arc;

/// Access to this node with the caller's rights.
pub(super) struct Viewer {
    pub(super) node: Access,
    pub(super) console: Arc<Console>,
}

impl FromRequestParts<HttpContext> for Viewer {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, context: &HttpContext) -> Result<Self, Problem> {
        let node = context.node()?;
        let absent = |error: &dyn std::fmt::Display| {
            Problem::new(StatusCode::INTERNAL_SERVER_ERROR, &error.to_string())
        };
        let console = Extension::<Arc<Console>>::from_request_parts(parts, context).await;
        let Extension(console) = console.map_err(|error| absent(&error))?;
        let caller = Extension::<Caller>::from_request_parts(parts, context).await;
        let Extension(caller) = caller.map_err(|error| absent(&error))?;
        Ok(Viewer { node: node.for_caller(caller.principal), console })
    }
}

impl Viewer {
    /// Returns a stream on which the caller has `right`.
    pub(super) async fn stream(&self, right: Right, name: &str) -> Result<Arc<Stream>, Problem> {
        find_stream(&self.node, right, name).await
    }

    /// Returns a subscription on whose stream the caller has `right`.
    pub(super) fn subscription(&self, right: Right, id: &str) -> Result<Arc<Definition>, Problem> {
        let found = self.node.subscription(right, id).and_then(|resources| resources.subscriptions.get(id));
        found.map_err(|error| problem(&error))
    }
}

/// Returns a stream on which the caller has `right`.
pub(super) async fn find_stream(node: &Access, right: Right, name: &str) -> Result<Arc<Stream>, Problem> {
    let streams = &node.stream(right, name).map_err(|error| problem(&error))?.streams;
    let found = with_store_timeout(streams.find(name)).await?;
    found.ok_or_else(|| problem(&ServerError::new(Class::StreamNotFound, name.to_owned())))
}

/// Access to this node with the caller's rights, and the statistics of all nodes.
pub(super) struct View {
    pub(super) node: Access,
    pub(super) console: Arc<Console>,
    pub(super) seen: Arc<ClusterStats>,
}

impl FromRequestParts<HttpContext> for View {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, context: &HttpContext) -> Result<Self, Problem> {
        let Viewer { node, console } = Viewer::from_request_parts(parts, context).await?;
        let seen = console.cluster.cluster_stats(&node).await;
        Ok(View { node, console, seen })
    }
}
