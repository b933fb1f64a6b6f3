//! The Erlang NIF library. It only converts between terms and the core client's types.
//!
//! Every function returns immediately. Longer work runs on the core's runtime and replies to the calling process with
//! `{hstreamdb, Reference, Reply}`.

mod binaries;
mod budget;
mod call;
mod callbacks;
mod client;
mod codec;
mod consumer;
mod digits;
mod elixir;
mod errors;
mod failure;
mod hrecord;
mod ids;
mod listener;
mod logs;
mod map_decoder;
mod map_encoder;
mod maps;
mod message;
mod options;
mod parameters;
mod producer;
mod reader;
mod received;
mod records;
mod reply;
mod report;
mod row_values;
mod rows;
mod run;
mod scalars;
mod tags;
mod task;
mod typed_encoder;
mod unconfirmed;
mod value;
mod worker;

/// The VM fixes the thresholds of the C allocator, which then returns every batch buffer to the system. The next batch
/// would pay for new pages.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Version of the core client.
#[rustler::nif]
fn version() -> &'static str {
    hstreamdb::VERSION
}

rustler::init!("hstreamdb_nif");
