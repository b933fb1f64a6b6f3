//! The `process` span of a handler call.

use super::{
    Origin, propagation,
    tracer::{self, Operation, Tracing},
};
use crate::record::{InvalidRecord, ReceivedBatch, ReceivedRecord};
use futures::{
    FutureExt as _, TryFutureExt as _,
    future::{BoxFuture, Either, ErrInto},
};
use opentelemetry::{
    Context, KeyValue,
    context::FutureExt as _,
    trace::{Link, SpanKind, TraceContextExt as _},
};
use std::error::Error as StdError;

type HandlerError = Box<dyn StdError + Send + Sync>;

/// A handler's future. It is boxed only if it is traced.
type Call<F> = Either<ErrInto<F, HandlerError>, BoxFuture<'static, Result<(), HandlerError>>>;

impl Tracing {
    /// Runs each call of a handler in a span that continues the trace of its record.
    pub fn record_handler<C, F, E>(
        self,
        origin: impl Fn() -> Origin,
        handler: impl Fn(ReceivedRecord, C) -> F,
    ) -> impl Fn(ReceivedRecord, C) -> Call<F>
    where
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Into<HandlerError> + 'static,
    {
        move |record, context| {
            let span = self.is_on.then(|| ProcessSpan::of_record(origin(), &record));
            call_in(span, || handler(record, context))
        }
    }

    /// Runs each call of a handler in a root span that links to the traces of its records.
    pub fn batch_handler<C, F, E>(
        self,
        origin: impl Fn() -> Origin,
        handler: impl Fn(ReceivedBatch, C) -> F,
    ) -> impl Fn(ReceivedBatch, C) -> Call<F>
    where
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Into<HandlerError> + 'static,
    {
        move |batch, context| {
            let span = self.is_on.then(|| ProcessSpan::of_batch(origin(), &batch));
            call_in(span, || handler(batch, context))
        }
    }

    /// Marks the span of the calling handler as failed, because it has rejected records.
    pub fn rejected(self, reason: &str) {
        if self.is_on
            && let Some(Processing(span)) = Context::current().get::<Processing>()
        {
            tracer::fail(span, "rejected", reason.to_owned());
        }
    }
}

fn call_in<F, E>(span: Option<ProcessSpan>, call: impl FnOnce() -> F) -> Call<F>
where
    F: Future<Output = Result<(), E>> + Send + 'static,
    E: Into<HandlerError> + 'static,
{
    let Some(span) = span else { return Either::Left(call().err_into()) };
    let handling = {
        let context = span.0.with_value(Processing(span.0.clone()));
        let _current = context.clone().attach();
        call().err_into::<HandlerError>().with_context(context)
    };
    let traced = async move {
        // As a local, the span is dropped while a panic unwinds.
        let running = span;
        handling.await.inspect_err(|error| running.fail(&**error))
    };
    Either::Right(traced.boxed())
}

/// Identifies the `process` span in the context of a handler, where one of the handler's own spans may be current.
#[derive(Debug)]
struct Processing(Context);

/// A running `process` span, which ends when it is dropped.
struct ProcessSpan(Context);

impl ProcessSpan {
    fn of_record(origin: Origin, record: &ReceivedRecord) -> Self {
        let mut attributes = tracer::of_record(&record.key, &record.payload);
        attributes.extend(tracer::of_id(&record.id));
        let creation = propagation::extract(&record.attributes);
        let links = creation.iter().cloned().map(Link::with_context).collect();
        let parent = creation.map_or_else(Context::new, |span| Context::new().with_remote_span_context(span));
        Self::start(origin, attributes, links, &parent)
    }

    fn of_batch(origin: Origin, batch: &ReceivedBatch) -> Self {
        let mut attributes = tracer::of_batch(batch.len());
        if batch.ids().last().is_none_or(|last| last.shard_id == batch.shard_id()) {
            attributes.push(tracer::of_shard(batch.shard_id()));
        }
        // The handler gets the error of an undecodable batch when it reads the records.
        let records = batch.decoded().unwrap_or_default();
        let links = propagation::links(records.iter().map(|record| record.attributes.as_slice()));
        Self::start(origin, attributes, links, &Context::new())
    }

    fn start(origin: Origin, mut attributes: Vec<KeyValue>, links: Vec<Link>, parent: &Context) -> Self {
        attributes.push(KeyValue::new("messaging.destination.subscription.name", origin.subscription));
        if let Some((host, port)) = origin.node {
            attributes.push(KeyValue::new("server.address", host));
            attributes.push(KeyValue::new("server.port", i64::from(port)));
        }
        let destination = origin.stream.as_deref();
        let process = Operation { name: "process", kind: SpanKind::Consumer, destination, attributes, links };
        ProcessSpan(process.start(origin.span_name, parent))
    }

    fn fail(&self, error: &(dyn StdError + 'static)) {
        self.0.span().record_error(error);
        let error_type = if InvalidRecord::is_cause_of(error) { "invalid" } else { "error" };
        tracer::fail(&self.0, error_type, error.to_string());
    }
}

impl Drop for ProcessSpan {
    fn drop(&mut self) {
        if std::thread::panicking() {
            tracer::fail(&self.0, "panic", "the handler panicked".into());
        }
        self.0.span().end();
    }
}
