//! The native module of the Node package `hstreamdb`.
//!
//! It only converts arguments, results and errors. Retries, batching, routing and acks are in the core client. The
//! public API is the TypeScript in `ts/`; nothing here is public.

// The types that napi wraps are used only from JavaScript.
#![allow(missing_debug_implementations)]

mod batch;
mod callbacks;
mod client;
mod consumer;
mod errors;
mod logs;
mod numbers;
mod objects;
mod outcomes;
mod parameters;
mod port;
mod producer;
mod reader;
mod records;
mod row_values;
mod rows;
mod runtime;
mod value;
mod workers;

use hstreamdb::bindings::{Spelling, spell_options};
use napi::bindgen_prelude::{Env, Object, Result};
use napi_derive::napi;

// glibc's allocator returns every large buffer to the system, so the next one needs newly zeroed pages.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Runs once in the main thread and once in each worker thread that loads the module.
#[napi(module_exports)]
pub fn init(_exports: Object<'_>, env: Env) -> Result<()> {
    spell_options(Spelling::Camel);
    runtime::enter_environment(&env)
}

/// Version of the core client.
#[napi]
pub fn core_version() -> &'static str {
    hstreamdb::VERSION
}
