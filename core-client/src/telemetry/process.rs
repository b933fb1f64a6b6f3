//! The `process` span of a handler call.

use super::{
    propagation,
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
use std::{error::Error as StdError, sync::Arc};

type HandlerError = Box<dyn StdError + Send + Sync>;

/// A handler's future. It is boxed only if it is traced.
type Call<F> = Either<ErrInto<F, HandlerError>, BoxFuture<'static, Result<(), HandlerError>>>;

impl Tracing {
    /// Runs each call of a handler in a span that continues the trace of its record.
    pub fn record_handler<C, F, E>(
        self,
        subscription: Arc<str>,
        handler: impl Fn(ReceivedRecord, C) -> F,
    ) -> impl Fn(ReceivedRecord, C) -> Call<F>
    where
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Into<HandlerError> + 'static,
    {
        move |record, context| {
            let span = self.is_on.then(|| ProcessSpan::of_record(&subscription, &record));
            call_in(span, || handler(record, context))
        }
    }

    /// Runs each call of a handler in a root span that links to the traces of its records.
    pub fn batch_handler<C, F, E>(
        self,
        subscription: Arc<str>,
        handler: impl Fn(ReceivedBatch, C) -> F,
    ) -> impl Fn(ReceivedBatch, C) -> Call<F>
    where
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Into<HandlerError> + 'static,
    {
        move |batch, context| {
            let span = self.is_on.then(|| ProcessSpan::of_batch(&subscription, &batch));
            call_in(span, || handler(batch, context))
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
        let _current = span.0.clone().attach();
        call().err_into::<HandlerError>().with_context(span.0.clone())
    };
    let traced = async move {
        // As a local, the span is dropped while a panic unwinds.
        let running = span;
        handling.await.inspect_err(|error| running.fail(&**error))
    };
    Either::Right(traced.boxed())
}

/// A running `process` span, which ends when it is dropped.
struct ProcessSpan(Context);

impl ProcessSpan {
    fn of_record(subscription: &str, record: &ReceivedRecord) -> Self {
        let mut attributes = tracer::of_record(&record.key, &record.payload);
        attributes.extend(tracer::of_id(&record.id));
        let creation = propagation::extract(&record.attributes);
        let links = creation.iter().cloned().map(Link::with_context).collect();
        let parent = creation.map_or_else(Context::new, |span| Context::new().with_remote_span_context(span));
        Self::start(subscription, attributes, links, &parent)
    }

    fn of_batch(subscription: &str, batch: &ReceivedBatch) -> Self {
        let mut attributes = tracer::of_batch(batch.len());
        attributes.push(tracer::of_shard(batch.shard_id()));
        // The handler gets the error of an undecodable batch when it reads the records.
        let records = batch.decoded().unwrap_or_default();
        let links = propagation::links(records.iter().map(|record| record.attributes.as_slice()));
        Self::start(subscription, attributes, links, &Context::new())
    }

    fn start(destination: &str, mut attributes: Vec<KeyValue>, links: Vec<Link>, parent: &Context) -> Self {
        attributes.push(KeyValue::new("messaging.destination.subscription.name", destination.to_owned()));
        let process = Operation { name: "process", kind: SpanKind::Consumer, destination, attributes, links };
        ProcessSpan(process.start(parent))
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
