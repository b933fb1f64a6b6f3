//! Test support shared by all crates.
//!
//! - Real servers on free ports, killed on drop: [`ServerProcess`], [`nats`], [`Postgres`] and [`Nginx`].
//! - Polling with a deadline instead of sleeping.
//! - Fault injection for the network ([`Link`]) and for gRPC calls ([`RpcProxy`]), on TCP or in memory ([`net`]).
//! - A checker that compares a recorded run with the delivery contract ([`history`]).
//! - A check of the order of a crate's modules ([`modules`]).
//! - The tables of flags and options in the manual ([`mod@reference`]).
#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod breakable_stream;
mod faults;
pub mod history;
mod link;
mod messages;
pub mod modules;
pub mod nats;
pub mod net;
mod nginx;
mod poll;
mod port;
mod postgres;
mod reaper;
pub mod reference;
mod rpc_proxy;
pub mod sample;
mod server;
mod signal;
mod store;

pub use faults::Fault;
pub use hstream_testkit_macros::simulated_test;
pub use link::{Ending, Flow, Link, LinkStats, Way};
pub use nginx::Nginx;
pub use poll::{Checked, HANG_TIMEOUT, eventually, eventually_blocking, eventually_mut};
pub use port::{Port, free_port};
pub use postgres::Postgres;
pub use reaper::hold as end_with_this_process;
pub use rpc_proxy::RpcProxy;
pub use server::{ServerOptions, ServerProcess, announce_ready, server_binary};
pub use store::Store;
