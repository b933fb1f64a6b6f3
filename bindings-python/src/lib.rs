//! The extension module `hstreamdb._native`.
//!
//! It converts arguments, runs calls on the core's runtime and converts results. Batching, routing and retries are in
//! the core.

mod advice;
mod annotations;
mod append_loop;
mod arguments;
mod arrow;
mod batch;
mod blocking;
mod bridge;
mod buffers;
mod caller;
mod cancel_safe;
mod classes;
mod client;
mod codec;
mod consumer;
mod consumer_slot;
mod coroutine_method;
mod dict_decoder;
mod dict_encoder;
mod durations;
mod errors;
mod events;
mod exact;
mod exit;
mod field_names;
mod fork_guard;
mod gate;
mod generic;
mod greenlets;
mod handle;
mod handler_call;
mod handler_context;
mod handler_worker;
mod hrecord;
mod jobs;
mod keys;
mod labels;
mod lazy_handle;
mod limit;
mod listener;
mod lock;
mod logs;
mod named_tuple;
mod options;
mod parameters;
mod plan;
mod polled_reader;
mod position;
mod posting;
mod process;
mod producer;
mod providers;
mod published;
mod query_start;
mod reader;
mod reader_records;
mod receipt;
mod record;
mod record_copy;
mod record_id;
mod reports;
mod resources;
mod row_codec;
mod row_values;
mod rows;
mod run;
mod run_scope;
mod runtime;
mod sequences;
mod settlement;
mod tables;
mod times;
mod tracer;
mod typed_encoder;
mod unseen;
mod unsent;
mod utf8;

use pyo3::prelude::*;

// `docs/development/bindings.md` has the rules that make the module safe without the GIL.
#[pymodule(gil_used = false)]
mod _native {
    use pyo3::{prelude::*, types::PyDict};

    #[pymodule_export]
    use super::{
        batch::ReceivedBatch,
        client::{_connect_sync, Client, SyncClient, connect},
        codec::_native_values,
        consumer::{Consumer, SyncConsumer},
        coroutine_method::CoroutineMethod,
        events::{Events, SyncEvents},
        handler_context::HandlerContext,
        hrecord::HRecord,
        options::option_table,
        polled_reader::{PolledReader, SyncPolledReader},
        position::StreamPosition,
        producer::{Producer, SyncProducer},
        published::_published_records,
        reader::{Reader, SyncReader},
        reader_records::ReaderRecords,
        receipt::Receipt,
        record::ReceivedRecord,
        record_id::_parse_record_id,
        rows::{Rows, SyncRows},
    };

    #[pymodule_init]
    fn init(module: &Bound<'_, PyModule>) -> PyResult<()> {
        let py = module.py();
        module.add("__version__", env!("CARGO_PKG_VERSION"))?;
        super::errors::register(module)?;
        let at_exit = wrap_pyfunction!(super::exit::_at_exit, module)?;
        py.import("atexit")?.call_method1("register", (at_exit,))?;
        // Not there on Windows, which has no fork.
        if let Ok(register) = py.import("os")?.getattr("register_at_fork") {
            let hooks = PyDict::new(py);
            hooks.set_item("before", wrap_pyfunction!(super::exit::_before_fork, module)?)?;
            hooks
                .set_item("after_in_parent", wrap_pyfunction!(super::exit::_after_fork_in_parent, module)?)?;
            hooks.set_item("after_in_child", wrap_pyfunction!(super::exit::_after_fork, module)?)?;
            register.call((), Some(&hooks))?;
        }
        Ok(())
    }
}
