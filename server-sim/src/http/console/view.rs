//! The extractor that most console endpoints use.

use super::cluster::ClusterStats;
use super::state::Console;
use crate::http::caller::Caller;
use crate::http::context::HttpContext;
use crate::http::problem::Problem;
use crate::node::access::Access;
use axum::Extension;
use axum::extract::FromRequestParts;
use axum::http::StatusCode;
use axum::http::request::Parts;
use std::sync::Arc;

/// Access to this node with the caller's rights, and the statistics of all nodes.
pub(super) struct View {
    pub(super) node: Access,
    pub(super) console: Arc<Console>,
    pub(super) seen: Arc<ClusterStats>,
}

impl FromRequestParts<HttpContext> for View {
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
        let node = node.for_caller(caller.principal.clone());
        let seen = console.cluster.cluster_stats(&node, &caller).await;
        Ok(View { node, console, seen })
    }
}
