//! The HTTP port of a node: probes, metrics, the REST API and the console.
//!
//! | module | job |
//! | --- | --- |
//! | `port` | accepts connections, with or without TLS |
//! | `router`, `context` | all routes, and the state that their handlers share |
//! | `caller`, `connection_info` | the sender of a request, and its connection |
//! | `socket`, `upload` | write timeouts; draining unread request bodies |
//! | `guard` | rejects cross-site requests |
//! | `hosts` | the accepted host names |
//! | `token` | authentication |
//! | `loopback` | in-memory gRPC calls to this node |
//! | `memory` | memory budgets for responses with records |
//! | `problem` | error responses |
//! | `probes` | `/livez` and `/readyz` |
//! | `metrics` | `/metrics` for Prometheus |
//! | `rest` | the REST API under `/v1`, and its OpenAPI document |
//! | `console` | the web console at `/` |

mod caller;
mod connection_info;
mod console;
mod context;
mod guard;
mod hosts;
mod loopback;
mod memory;
mod metrics;
mod port;
mod probes;
mod problem;
mod rest;
mod router;
mod socket;
mod token;
mod upload;

pub(crate) use context::HttpContext;
pub(crate) use hosts::Hosts;
pub(crate) use loopback::Loopback;
pub(crate) use memory::ResponseMemory;
pub(crate) use port::{HttpPort, HttpSocket};

pub use crate::node_state::config::HttpListen;
