//! The conformance suite: scenarios that every language must pass.
//!
//! Scenarios are data (`scenarios/*.json`). The runner manages the server process and the fault proxy, and checks the
//! results. Each language has an adapter process that exposes its public API as JSON lines.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

pub mod adapter;
pub mod broken;
pub mod calls;
pub mod expect;
pub mod failover;
pub mod gateway;
pub mod handlers;
pub mod history;
pub mod language;
pub mod runner;
pub mod scenario;
pub mod vectors;
