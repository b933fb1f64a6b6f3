//! The HTTP port of a node: probes, and what people and programs ask that speak plain HTTP.
//!
//! | module | |
//! | --- | --- |
//! | `port` | connections, with and without TLS |
//! | `socket`, `upload` | clients that take no answer, or still send when they have one |
//! | `guard` | pages from elsewhere |
//! | `hosts` | names under which the port is reached |
//! | `token` | who may ask |
//! | `loopback` | calls to this node, as one of its clients |
//! | `memory` | what answers with records may take |
//! | `problem` | what a refused request is told |
//! | `probes` | `/livez` and `/readyz` |
//! | `metrics` | `/metrics` for Prometheus |
//! | `rest` | REST calls below `/v1`, and their description |
//! | `console` | the page at `/` |

mod console;
mod guard;
mod hosts;
mod loopback;
mod memory;
mod metrics;
mod port;
mod probes;
mod problem;
mod rest;
mod socket;
mod token;
mod upload;

pub(crate) use hosts::Hosts;
pub(crate) use loopback::Loopback;
pub(crate) use memory::ResponseMemory;
pub(crate) use port::{HttpPort, HttpSocket};

use crate::auth::Tokens;
use crate::cluster::Phase;
pub use crate::node::HttpListen;

use crate::node::context::NodeContext;
use crate::node::progress::Progress;
use axum::Router;
use axum::extract::DefaultBodyLimit;
use axum::http::Uri;
use axum::middleware::{from_fn_with_state, map_response};
use problem::Problem;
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

/// Everything that is served, behind its guards.
fn router(context: HttpContext) -> Router {
    // Each part brings its routes as `Router<HttpContext>`.
    let guarded =
        Router::new().merge(metrics::routes()).merge(rest::routes()).merge(console::routes(&context));
    let guarded = guarded.route_layer(from_fn_with_state(context.clone(), token::check));
    probes::routes()
        .merge(guarded)
        .fallback(unknown)
        .layer(DefaultBodyLimit::max(context.max_body))
        .layer(from_fn_with_state(context.clone(), guard::request))
        .layer(map_response(guard::answer))
        .with_state(context)
}

async fn unknown(uri: Uri) -> Problem {
    Problem::not_found(&format!("there is nothing at {}; see /", uri.path()))
}
