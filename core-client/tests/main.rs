//! Integration tests of the client against real nodes. Most run on the clock and network of `simulation`.
//!
//! The tests form one binary, because each binary links the client and the whole server. Clusters and histories are in
//! `faults.rs`, which starts itself as a server.

mod members;
mod node_under_test;
mod simulation;
mod wire_peer;

mod acceptance;
mod admin;
mod annotated_appends;
mod coalescing;
mod compat;
mod connecting;
mod consumer;
mod defaults;
mod examples;
mod executing;
mod gateway;
mod hosts;
mod layers;
mod lazy_connect;
mod limits;
mod liveness;
mod logs;
mod managing;
mod memory_log_contract;
mod named_producer;
mod opening;
#[cfg(feature = "opentelemetry")]
mod opentelemetry;
mod other_cluster;
mod polled_reader;
mod producer;
mod reader;
mod reading_many_shards;
mod reading_under_faults;
mod receiving_over_links;
mod record_streams;
mod runtimes;
mod sending_over_links;
mod spans;
mod testing;
mod tls;
mod trims;
mod typed;
mod unseen_failures;
