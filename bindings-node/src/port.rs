//! The way back to JavaScript: answers of calls, events and questions, all through one function that runs on its thread.

use std::sync::Arc;
use std::time::Duration;

use hstreamdb::{Error, bindings::CancelToken};
use napi::bindgen_prelude::{Env, FnArgs, Function, Result, ToNapiValue, Unknown};
use napi::threadsafe_function::{ThreadsafeFunction, ThreadsafeFunctionCallMode};
use napi::{Status, sys};
use napi_derive::napi;

use crate::errors::{Thrown, invalid_argument, to_json};
use crate::runtime::{end_of, runtime};

/// Whom it is for, an error as JSON text, and a value: what was thrown, beside an error.
type Message = FnArgs<(f64, Option<String>, DeferredValue)>;
/// Weak: alone it does not keep the process alive.
type Dispatcher = ThreadsafeFunction<Message, Unknown<'static>, Message, Status, false, true>;

/// A value that is made on the thread of JavaScript.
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

/// Tells things to one copy of the TypeScript half. There is one for each context that has loaded it.
#[derive(Clone)]
pub struct Port(Arc<Dispatcher>);

impl Port {
    /// Tells a value, which `make` makes on the thread of JavaScript.
    pub fn notify<T: ToNapiValue + 'static>(&self, to: f64, make: impl FnOnce() -> T + Send + 'static) {
        self.send(to, None, DeferredValue::by(make));
    }

    /// Tells an error, with what the application has thrown if that was its reason.
    pub fn fail(&self, to: f64, error: &Error) {
        let thrown = Thrown::of(error).and_then(Thrown::exception);
        self.send(to, Some(to_json(error)), DeferredValue::by(move || thrown));
    }

    fn send(&self, to: f64, error: Option<String>, value: DeferredValue) {
        // It fails when the environment ends: then there is nothing left to tell.
        let _ = self.0.call((to, error, value).into(), ThreadsafeFunctionCallMode::NonBlocking);
    }

    /// Runs a call within its limits and tells how it ended. Without limits it ends with the environment at the latest.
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

    /// The same for a call that keeps to the timeout itself.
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

/// What TypeScript makes at its start, with the function that is to be called.
#[napi]
pub struct NativePort {
    port: Port,
    /// Never called: it only holds the event loop.
    holder: Dispatcher,
}

#[napi]
impl NativePort {
    #[napi(constructor)]
    pub fn new(tell: Function<'_, Message, Unknown<'static>>) -> Result<Self> {
        let build = || tell.build_threadsafe_function::<Message>().weak::<true>().build();
        Ok(NativePort { port: Port(Arc::new(build()?)), holder: build()? })
    }

    /// Whether the process has to stay alive.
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

/// How long a call may take, and the way to end it.
#[napi]
pub struct Limits {
    token: CancelToken,
    timeout: Option<Duration>,
}

#[napi]
impl Limits {
    #[napi(constructor)]
    pub fn new(env: Env, timeout_ms: Option<f64>) -> Result<Self> {
        let timeout = timeout_ms.map(|ms| {
            Duration::try_from_secs_f64(ms / 1000.0)
                .map_err(|_| invalid_argument(format!("timeoutMs: {ms} is no number of milliseconds")))
        });
        Ok(Limits { token: end_of(&env)?.child(), timeout: timeout.transpose()? })
    }

    /// The call ends as `cancelled`, unless it has ended.
    #[napi]
    pub fn cancel(&self) {
        self.token.cancel();
    }

    pub(crate) fn timeout(&self) -> Option<Duration> {
        self.timeout
    }
}
