//! Connects the application's `token_provider` and `name_resolver` to the core.
//!
//! `hstreamdb._providers` runs them on the event loop that connected, or in a new thread, so a slow one blocks nothing
//! else.

use crate::{
    errors::Raised,
    gate,
    jobs::{Job, Jobs},
    listener::{self, Callback},
    lock::lock,
};
use hstreamdb::{AuthToken, ClientBuilder, Error, ErrorKind};
use pyo3::{exceptions::PyTypeError, prelude::*, types::PyWeakrefReference};
use std::{
    io,
    net::IpAddr,
    sync::{Arc, Mutex, mpsc::Sender},
};

/// Separate from the callback thread, because a callback may block on a client that needs a token or an address.
static PROVIDERS: Jobs = Jobs::new("hstreamdb-providers");

type Reply = Box<dyn FnOnce(Python<'_>, PyResult<Py<PyAny>>) + Send>;

/// Receives the provider's result or exception, once.
#[pyclass(frozen, module = "hstreamdb._native")]
pub struct Answer(Mutex<Option<Reply>>);

#[pymethods]
impl Answer {
    fn give(&self, py: Python<'_>, value: Py<PyAny>) {
        self.reply(py, Ok(value));
    }

    fn fail(&self, py: Python<'_>, exception: Bound<'_, PyAny>) {
        self.reply(py, Err(PyErr::from_value(exception)));
    }
}

impl Answer {
    fn reply(&self, py: Python<'_>, answer: PyResult<Py<PyAny>>) {
        let reply = lock(&self.0).take();
        if let Some(reply) = reply {
            reply(py, answer);
        }
    }
}

/// A provider function and its event loop.
struct Provider {
    function: Callback,
    /// Weak: a client may outlive the loop that it was made on.
    event_loop: Option<Py<PyWeakrefReference>>,
    jobs: Sender<Job>,
}

impl Provider {
    /// Returns `None` if the option is not set.
    fn new(py: Python<'_>, callback: &Callback, option: &str) -> PyResult<Option<Arc<Provider>>> {
        let Some(function) = callback.get(py) else { return Ok(None) };
        if !function.bind(py).is_callable() {
            return Err(PyTypeError::new_err(format!("option {option}: expected a function")));
        }
        let event_loop = match py.import("asyncio")?.call_method0("get_running_loop") {
            Ok(event_loop) => Some(PyWeakrefReference::new(&event_loop)?.unbind()),
            Err(_) => None,
        };
        let jobs = PROVIDERS.thread(py);
        Ok(Some(Arc::new(Provider { function: callback.clone(), event_loop, jobs })))
    }

    /// Calls the provider and converts its result.
    async fn ask<T: Send + 'static>(
        self: Arc<Self>,
        arguments: Vec<String>,
        operation: &'static str,
        convert: fn(Python<'_>, Py<PyAny>) -> PyResult<T>,
    ) -> hstreamdb::Result<T> {
        let (send, answered) = tokio::sync::oneshot::channel();
        let reply: Reply = Box::new(move |py, given| {
            let converted = given.and_then(|value| convert(py, value));
            // The requesting call may have ended.
            let _ = send.send(converted.map_err(|error| failed(py, operation, error)));
        });
        let provider = self.clone();
        let job: Job = Box::new(move || {
            gate::attach(|py| {
                if let Err(error) = provider.run(py, arguments, reply) {
                    listener::log(
                        py,
                        "error",
                        "cannot call the token_provider or name_resolver",
                        Some(error),
                    );
                }
            });
        });
        let _ = self.jobs.send(job);
        answered.await.unwrap_or_else(|_| {
            Err(Error::new(ErrorKind::Closed, operation).with_message("the function returned no result"))
        })
    }

    fn run(&self, py: Python<'_>, arguments: Vec<String>, reply: Reply) -> PyResult<()> {
        // The client is closed. Dropping the reply fails the request.
        let Some(function) = self.function.get(py) else { return Ok(()) };
        let event_loop = self.event_loop.as_ref().and_then(|event_loop| event_loop.bind(py).upgrade());
        let answer = Py::new(py, Answer(Mutex::new(Some(reply))))?;
        let run = py.import("hstreamdb._providers")?.getattr("run")?;
        run.call1((function, arguments, event_loop, answer))?;
        Ok(())
    }
}

fn failed(py: Python<'_>, operation: &'static str, error: PyErr) -> Error {
    let raised = Raised::new(py, error, None);
    Error::new(ErrorKind::Unauthenticated, operation).with_message(raised.to_string()).with_source(raised)
}

/// Sets `token_provider`, which returns a `str`, or a `str` and its lifetime in seconds.
pub fn token_provider(
    py: Python<'_>,
    builder: ClientBuilder,
    function: &Callback,
) -> PyResult<ClientBuilder> {
    let Some(provider) = Provider::new(py, function, "token_provider")? else { return Ok(builder) };
    Ok(builder.token_provider(move || provider.clone().ask(Vec::new(), "ask for a token", token)))
}

fn token(py: Python<'_>, value: Py<PyAny>) -> PyResult<AuthToken> {
    if let Ok((text, seconds)) = value.extract::<(String, crate::durations::Seconds)>(py) {
        let valid_for = seconds.duration("token_provider")?;
        return Ok(AuthToken::new(text).valid_for(valid_for));
    }
    let text: String = value.extract(py).map_err(|_| {
        PyTypeError::new_err("the token_provider must return a str, or a tuple of a str and seconds")
    })?;
    Ok(AuthToken::new(text))
}

/// Sets `name_resolver`, which maps a host to IP addresses as strings.
pub fn name_resolver(py: Python<'_>, builder: ClientBuilder, function: &Callback) -> PyResult<ClientBuilder> {
    let Some(provider) = Provider::new(py, function, "name_resolver")? else { return Ok(builder) };
    Ok(builder.name_resolver(move |host| {
        let asked = provider.clone().ask(vec![host], "resolve host", addresses);
        async move { asked.await.map_err(io::Error::other) }
    }))
}

fn addresses(py: Python<'_>, value: Py<PyAny>) -> PyResult<Vec<IpAddr>> {
    let mut found = Vec::new();
    for address in value.bind(py).try_iter()? {
        let text: String = address?.str()?.extract()?;
        let address = text.parse().map_err(|_| {
            pyo3::exceptions::PyValueError::new_err(format!(
                "the name_resolver returned {text:?}, which is not an IP address"
            ))
        })?;
        found.push(address);
    }
    Ok(found)
}
