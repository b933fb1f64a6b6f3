//! What a node does, seen from outside: nodes in this process, over real sockets.
//!
//! One program, as each links the whole server. Tests that start processes are in programs of their own: a process being born
//! holds the locks of its parent for a moment, and tests here open data directories again. So are those that look at this
//! process as a whole.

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
mod http;
mod lifecycle;
mod listeners;
mod offsets;
mod ownership;
mod poison;
mod push_queries;
mod queries;
mod reader_faults;
mod reads;
mod released_paths;
mod rights;
mod stats;
mod streams;
mod subscription_faults;
mod subscription_moves;
mod subscription_policies;
mod subscriptions;
mod surprises;
