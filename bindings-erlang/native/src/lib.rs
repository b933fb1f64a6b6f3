//! The core client as an Erlang NIF: conversion only.
//!
//! Every function returns at once. What takes time runs on the core's runtime and answers the calling process
//! with `{hstreamdb, Reference, Reply}`.

mod call;
mod callbacks;
mod client;
mod consumer;
mod elixir;
mod errors;
mod ids;
mod listener;
mod logs;
mod maps;
mod options;
mod producer;
mod reader;
mod records;
mod reply;
mod report;
mod rows;
mod run;
mod value;

/// The VM fixes the thresholds of the C library's allocator. That one then returns every buffer of a batch to the system, and the next
/// batch pays for new pages.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Version of the core client.
#[rustler::nif]
fn version() -> &'static str {
    hstreamdb::VERSION
}

rustler::init!("hstreamdb_nif");
