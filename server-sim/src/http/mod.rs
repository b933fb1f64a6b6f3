//! The HTTP port of a node: probes, and what people and programs ask that speak plain HTTP.
//!
//! | module | |
//! | --- | --- |
//! | `port` | connections, with and without TLS |
//! | `router`, `context` | all routes, and the state that their handlers share |
//! | `caller`, `connection_info` | the sender of a request, and its connection |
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

pub use crate::node::config::HttpListen;
