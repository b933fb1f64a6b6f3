//! The client classes: connecting, closing and local state. The submodules add the other methods.

mod call_arguments;
mod calls;
mod connection;
mod execute;
mod handles;
mod records;
mod shard_readers;

use crate::{
    arguments,
    caller::Caller,
    durations::{self, Seconds},
    errors,
    events::EventsBase,
    gate, handle, handler_context,
    listener::Callback,
    logs, resources,
    tracer::Tracer,
};
use connection::{Arguments, Connection, ConnectionSlot};
use hstreamdb::{
    ClientBuilder,
    bindings::{Value, upstream_client, with_language},
};
use pyo3::{
    prelude::*,
    types::{PyDict, PyTuple},
};
use std::{borrow::Cow, sync::Arc, time::Duration};

/// How long leaving the `with` block waits for producers and consumers.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(30);

/// Base class of `Client` and `SyncClient`.
#[pyclass(frozen, subclass, module = "hstreamdb._native", name = "_Client")]
pub struct ClientBase {
    connection: Arc<ConnectionSlot>,
    /// Whether this is the handle through which the upstream API makes its calls.
    is_upstream: bool,
}

/// A connected client, returned by `hstreamdb.connect`. `async with` closes it.
///
/// Most programs need only `create_stream`, `create_subscription`, `create_queue`, `append`, `producer`, `consumer`,
/// `stream_reader`, `execute` and `query`.
///
/// One client per process is enough: tasks, threads and event loops can share it.
///
/// Management calls take `timeout`, a limit for the whole call, in seconds or as a `timedelta`. By default the client's
/// timeouts apply. After `OutcomeUnknownError` the change may have been applied; the client has not retried it.
#[pyclass(frozen, extends = ClientBase, module = "hstreamdb")]
#[derive(Debug)]
pub struct Client;

/// A connected client, returned by `hstreamdb.sync.connect`. `with` closes it.
///
/// Most programs need only `create_stream`, `create_subscription`, `create_queue`, `append`, `producer`, `consumer`,
/// `stream_reader`, `execute` and `query`.
///
/// One client per process is enough: threads can share it.
///
/// Management calls take `timeout`, a limit for the whole call, in seconds or as a `timedelta`. By default the client's
/// timeouts apply. After `OutcomeUnknownError` the change may have been applied; the client has not retried it.
#[pyclass(frozen, extends = ClientBase, module = "hstreamdb.sync")]
#[derive(Debug)]
pub struct SyncClient;

fn arguments_of(py: Python<'_>, url: &str, options: Option<&Bound<'_, PyDict>>) -> PyResult<Arguments> {
    let builder = with_language(hstreamdb::Client::builder().url(url), "python");
    // Callbacks and the tracer provider are not in the option table.
    let plain = options.map_or_else(|| Ok(PyDict::new(py)), PyDictMethods::copy)?;
    let take = |name: &str| {
        let value = plain.call_method1("pop", (name, py.None()))?;
        PyResult::Ok((!value.is_none()).then(|| value.unbind()))
    };
    take("tracing")?;
    Ok(Arguments {
        token_provider: Callback::new(take("token_provider")?),
        name_resolver: Callback::new(take("name_resolver")?),
        options: arguments::apply(py, builder, Some(&plain), ClientBuilder::set)?,
    })
}

fn connect_as<'py>(
    py: Python<'py>,
    url: &str,
    options: Option<&Bound<'py, PyDict>>,
    blocking: bool,
) -> PyResult<Bound<'py, PyAny>> {
    let arguments = arguments_of(py, url, options)?;
    let builder = arguments.builder(py)?;
    let tracing = options.map(|options| options.get_item("tracing")).transpose()?.flatten();
    let tracer = tracing.map(|option| Tracer::of(&option, blocking)).transpose()?.flatten();
    let caller = Caller::new(py, blocking, tracer)?;
    logs::start(py);
    let of_client = caller.clone();
    caller.call(py, async move { builder.connect().await }, move |py, core| {
        let connection = Arc::new(ConnectionSlot::new(arguments, core, of_client.clone()));
        let base = ClientBase { connection, is_upstream: false };
        handle::make(py, base, &of_client, Client, SyncClient)
    })
}

/// Implements `hstreamdb.connect` and returns a future.
#[pyfunction]
#[pyo3(signature = (url, **options))]
pub fn connect<'py>(
    py: Python<'py>,
    url: &str,
    options: Option<&Bound<'py, PyDict>>,
) -> PyResult<Bound<'py, PyAny>> {
    connect_as(py, url, options, false)
}

/// Implements `hstreamdb.sync.connect`.
#[pyfunction]
#[pyo3(signature = (url, **options))]
pub fn _connect_sync<'py>(
    py: Python<'py>,
    url: &str,
    options: Option<&Bound<'py, PyDict>>,
) -> PyResult<Bound<'py, PyAny>> {
    connect_as(py, url, options, true)
}

impl ClientBase {
    fn close_within<'py>(&self, py: Python<'py>, timeout: Duration) -> PyResult<Bound<'py, PyAny>> {
        let client = self.connection.get(py)?;
        let handler = handler_context::calling_handler(py)?;
        client.caller.check(py)?;
        client.caller.check_loop(py)?;
        let core = client.core.clone();
        let providers = self.connection.closing();
        // Start here, not in the task, so that no handler is called after this method returns.
        let closing = gate::detach(py, || core.close(timeout));
        let close = async move {
            let closed = handler_context::within(handler, closing).await;
            Ok((closed, core.is_closed()))
        };
        let caller = client.caller.clone();
        client.caller.call(py, close, move |py, (closed, is_closed)| {
            caller.flush_spans(py)?;
            // They may be methods of the client's owner, which the core would keep alive.
            if is_closed {
                providers.iter().for_each(Callback::clear);
            }
            closed.map(|()| py.None()).map_err(|error| errors::raise(py, &error))
        })
    }

    /// Runs a call from the core's table. Invalid arguments raise here, before anything is awaited.
    fn call<'py>(
        &self,
        py: Python<'py>,
        name: &'static str,
        timeout: Option<Seconds>,
        given: Vec<(String, Value)>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let timeout = durations::timeout(timeout)?;
        let client = self.connection.get(py)?;
        let result = resources::result_of(name, &given);
        let call = self.core_for_calls(&client).prepare_call(timeout, name, given);
        client.caller.call(py, call.map_err(|error| arguments::refusal(py, &error))?, result)
    }

    /// Returns the core client with the behaviour that the programs of this API expect.
    fn core_for_calls<'a>(&self, client: &'a Connection) -> Cow<'a, hstreamdb::Client> {
        if self.is_upstream { Cow::Owned(upstream_client(&client.core)) } else { Cow::Borrowed(&client.core) }
    }

    /// Returns the core client for a local call. Fails at exit, and if it belongs to another process.
    fn check(&self, py: Python<'_>) -> PyResult<hstreamdb::Client> {
        let client = self.connection.get(py)?;
        client.caller.check(py)?;
        Ok(client.core.clone())
    }
}

#[pymethods]
impl ClientBase {
    /// The cluster's nodes as last reported, as a list of `Node`. Refreshed in the background; never blocks.
    #[getter]
    fn nodes(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        let core = self.check(py)?;
        resources::python(py, gate::detach(py, || core.nodes()).into())
    }

    /// Returns an iterator over future membership and connection events.
    fn events(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        let core = self.check(py)?;
        let (events, closed) = gate::detach(py, || (core.events(), core.is_closed()));
        EventsBase::make(py, events, closed, &self.connection.get(py)?.caller)
    }

    /// Returns the metrics of this client and all its handles, by name.
    ///
    /// Counters and gauges are numbers. Durations are tuples of count, total seconds and maximum seconds.
    fn metrics<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyDict>> {
        let core = self.check(py)?;
        let snapshot = gate::detach(py, || core.metrics());
        let values = PyDict::new(py);
        for (name, value) in snapshot.counters {
            values.set_item(name, value)?;
        }
        for (name, value) in snapshot.gauges {
            values.set_item(name, value)?;
        }
        for (name, took) in snapshot.durations {
            values.set_item(name, (took.count, took.total.as_secs_f64(), took.longest.as_secs_f64()))?;
        }
        Ok(values)
    }

    /// Internal: returns the handle of this client for the upstream API.
    fn _for_upstream(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        let base = ClientBase { connection: Arc::clone(&self.connection), is_upstream: true };
        handle::make(py, base, &self.connection.get(py)?.caller, Client, SyncClient)
    }

    /// Whether `close` has finished.
    #[getter]
    fn is_closed(&self) -> bool {
        self.connection.is_closed()
    }

    /// Closes the client gracefully. Idempotent.
    ///
    /// Producers flush and consumers send their acks. Remaining calls then fail with `ClosedError`, and the connections
    /// close. Takes at most `timeout` seconds (default 30; `None`: unlimited). Inside a handler it returns immediately,
    /// and the client closes after the handler returns.
    ///
    /// Raises `TimeoutError` if something did not finish in time, or the first error of a flush. The client is closed
    /// in both cases.
    #[pyo3(signature = (timeout = Some(Seconds(30.0))))]
    fn close<'py>(&self, py: Python<'py>, timeout: Option<Seconds>) -> PyResult<Bound<'py, PyAny>> {
        self.close_within(py, durations::time_limit(timeout)?)
    }

    fn __repr__(&self) -> &'static str {
        if self.connection.is_closed() { "<Client: closed>" } else { "<Client: open>" }
    }
}

#[pymethods]
impl Client {
    fn __aenter__(slf: Bound<'_, Self>) -> PyResult<Bound<'_, PyAny>> {
        let py = slf.py();
        let opened = slf.clone().unbind();
        slf.as_super()
            .get()
            .connection
            .get(py)?
            .caller
            .call(py, async { Ok(()) }, move |_, ()| Ok(opened.into_any()))
    }

    #[pyo3(signature = (*_exception))]
    fn __aexit__<'py>(
        slf: Bound<'py, Self>,
        _exception: &Bound<'py, PyTuple>,
    ) -> PyResult<Bound<'py, PyAny>> {
        slf.as_super().get().close_within(slf.py(), CLOSE_TIMEOUT)
    }
}

#[pymethods]
impl SyncClient {
    fn __enter__(slf: Bound<'_, Self>) -> PyResult<Bound<'_, Self>> {
        slf.as_super().get().check(slf.py())?;
        Ok(slf)
    }

    #[pyo3(signature = (*_exception))]
    fn __exit__<'py>(slf: Bound<'py, Self>, _exception: &Bound<'py, PyTuple>) -> PyResult<Bound<'py, PyAny>> {
        slf.as_super().get().close_within(slf.py(), CLOSE_TIMEOUT)
    }
}
