//! Delivers results, events and callback requests to JavaScript, through one function on its thread.

use std::sync::Arc;
use std::time::Duration;

use hstreamdb::{Error, bindings::CancelToken};
use napi::bindgen_prelude::{Env, FnArgs, Function, Result, ToNapiValue, Unknown};
use napi::threadsafe_function::{ThreadsafeFunction, ThreadsafeFunctionCallMode};
use napi::{Status, sys};
use napi_derive::napi;

use crate::errors::{Thrown, invalid_argument, to_json};
use crate::runtime::{end_of, runtime};

/// The receiver id, an optional error as JSON text, and a value. With an error, the value is the thrown exception.
type Message = FnArgs<(f64, Option<String>, DeferredValue)>;
/// Weak, so that it does not keep the process alive.
type Dispatcher = ThreadsafeFunction<Message, Unknown<'static>, Message, Status, false, true>;

/// A value that is created on the JavaScript thread.
pub struct DeferredValue(Box<dyn FnOnce(sys::napi_env) -> Result<sys::napi_value> + Send>);

impl DeferredValue {
    fn by<T: ToNapiValue + 'static>(make: impl FnOnce() -> T + Send + 'static) -> Self {
        // SAFETY: `to_napi_value` below calls it, with the environment that it was given.
        DeferredValue(Box::new(move |env| unsafe { T::to_napi_value(env, make()) }))
    }
}

impl ToNapiValue for DeferredValue {
    unsafe fn to_napi_value(env: sys::napi_env, made: Self) -> Result<sys::napi_value> {
        (made.0)(env)
    }
}

/// Sends messages to one instance of the TypeScript module. Each context that loads the module has its own.
#[derive(Clone)]
pub struct Port(Arc<Dispatcher>);

impl Port {
    pub fn is(&self, other: &Port) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// Sends the value that `make` creates on the JavaScript thread.
    pub fn notify<T: ToNapiValue + 'static>(&self, to: f64, make: impl FnOnce() -> T + Send + 'static) {
        self.send(to, None, DeferredValue::by(make));
    }

    /// Sends an error, with the application's exception if that caused it.
    pub fn fail(&self, to: f64, error: &Error) {
        let thrown = Thrown::of(error).and_then(Thrown::exception);
        self.send(to, Some(to_json(error)), DeferredValue::by(move || thrown));
    }

    fn send(&self, to: f64, error: Option<String>, value: DeferredValue) {
        // It fails only when the environment is shutting down.
        let _ = self.0.call((to, error, value).into(), ThreadsafeFunctionCallMode::NonBlocking);
    }

    /// Runs a call within its limits and sends its result. Without limits, it ends with the environment at the latest.
    pub fn run<V, T>(
        &self,
        env: &Env,
        to: f64,
        limits: Option<&Limits>,
        future: impl Future<Output = hstreamdb::Result<V>> + Send + 'static,
        convert: impl FnOnce(V) -> T + Send + 'static,
    ) -> Result<()>
    where
        V: Send + 'static,
        T: ToNapiValue + 'static,
    {
        self.spawn(env, to, limits, limits.and_then(Limits::timeout), future, convert)
    }

    /// Like `run`, for a call that enforces the timeout itself.
    pub fn run_until<V, T>(
        &self,
        env: &Env,
        to: f64,
        limits: Option<&Limits>,
        future: impl Future<Output = hstreamdb::Result<V>> + Send + 'static,
        convert: impl FnOnce(V) -> T + Send + 'static,
    ) -> Result<()>
    where
        V: Send + 'static,
        T: ToNapiValue + 'static,
    {
        self.spawn(env, to, limits, None, future, convert)
    }

    fn spawn<V, T>(
        &self,
        env: &Env,
        to: f64,
        limits: Option<&Limits>,
        timeout: Option<Duration>,
        future: impl Future<Output = hstreamdb::Result<V>> + Send + 'static,
        convert: impl FnOnce(V) -> T + Send + 'static,
    ) -> Result<()>
    where
        V: Send + 'static,
        T: ToNapiValue + 'static,
    {
        let token = limits.map_or_else(|| end_of(env), |limits| Ok(limits.token.clone()))?;
        let port = self.clone();
        runtime()?.spawn_within(timeout, &token, future, move |result| match result {
            Ok(value) => port.notify(to, move || convert(value)),
            Err(error) => port.fail(to, &error),
        });
        Ok(())
    }
}

/// The port that TypeScript creates on load, with its dispatch function.
#[napi]
pub struct NativePort {
    port: Port,
    /// Never called: it only keeps the event loop alive.
    holder: Dispatcher,
}

#[napi]
impl NativePort {
    #[napi(constructor)]
    pub fn new(tell: Function<'_, Message, Unknown<'static>>) -> Result<Self> {
        let build = || tell.build_threadsafe_function::<Message>().weak::<true>().build();
        Ok(NativePort { port: Port(Arc::new(build()?)), holder: build()? })
    }

    /// Sets whether the port keeps the process alive.
    #[napi]
    #[allow(deprecated, reason = "nothing else can hold the event loop for a while")]
    pub fn hold(&mut self, env: Env, hold: bool) -> Result<()> {
        if hold { self.holder.refer(&env) } else { self.holder.unref(&env) }
    }
}

impl NativePort {
    pub fn port(&self) -> Port {
        self.port.clone()
    }
}

/// The timeout and cancellation handle of a call.
#[napi]
pub struct Limits {
    token: CancelToken,
    timeout: Option<Duration>,
}

#[napi]
impl Limits {
    #[napi(constructor)]
    pub fn new(env: Env, timeout_ms: Option<f64>) -> Result<Self> {
        let timeout = timeout_ms.map(|ms| milliseconds("timeoutMs", ms));
        Ok(Limits { token: end_of(&env)?.child(), timeout: timeout.transpose()? })
    }

    /// Fails the call with `cancelled`, unless it has completed.
    #[napi]
    pub fn cancel(&self) {
        self.token.cancel();
    }

    pub(crate) fn timeout(&self) -> Option<Duration> {
        self.timeout
    }
}

/// Converts the argument `name` to a duration.
pub fn milliseconds(name: &str, ms: f64) -> Result<Duration> {
    Duration::try_from_secs_f64(ms / 1000.0)
        .map_err(|_| invalid_argument(format!("{name}: {ms} is not a valid number of milliseconds")))
}
