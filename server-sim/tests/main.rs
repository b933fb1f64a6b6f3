//! Black-box tests of in-process nodes, over real sockets.
//!
//! The tests share one program, because each program links the whole server. Tests that spawn processes are in
//! `processes.rs`: a child briefly holds its parent's file locks, and the tests here reopen data directories.

mod support;

mod admin;
mod append_batches;
mod appends;
mod atomicity;
mod clients;
mod clock_skew;
mod connections;
mod data_loss;
mod deleted_streams;
mod full_disk;
mod holds;
mod http;
mod journal_crashes;
mod layers;
mod lifecycle;
mod listeners;
mod offsets;
mod ownership;
mod poison;
mod push_queries;
mod queries;
mod reader_faults;
mod reads;
mod rights;
mod stats;
mod streams;
mod subscription_faults;
mod subscription_moves;
mod subscription_policies;
mod subscriptions;
mod surprises;
mod upstream_defaults;
mod work_queues;
