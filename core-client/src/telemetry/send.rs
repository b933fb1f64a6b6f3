//! The `send` span of an append.

use super::{
    propagation::{self, Carrier},
    tracer::{self, Operation, Tracing},
};
use crate::{
    error::Error,
    record::{Record, RecordBatch, RecordId},
};
use opentelemetry::{
    Context, KeyValue,
    trace::{Link, SpanKind, TraceContextExt as _},
};

impl Tracing {
    /// Starts the span for one record as a child of the current span, and writes its context to the record.
    #[inline]
    pub fn send(self, stream: &str, record: &mut Record) -> Option<SendSpan> {
        self.is_on.then(|| {
            let links = propagation::links([record.attributes.as_slice()].into_iter());
            let span = SendSpan::start(stream, tracer::of_record(&record.key, &record.payload), links);
            if let Some(carrier) = span.carrier() {
                carrier.inject(&mut record.attributes);
            }
            span
        })
    }

    /// Like [`send`](Self::send), with one span for all records.
    #[inline]
    pub fn send_batch(self, stream: &str, batch: &mut RecordBatch) -> Option<SendSpan> {
        self.is_on.then(|| {
            let links = propagation::links(batch.views().map(|view| view.attributes));
            let span = SendSpan::start(stream, tracer::of_batch(batch.len()), links);
            if let Some(carrier) = span.carrier() {
                batch.edit_attributes(|attributes| carrier.inject(attributes));
            }
            span
        })
    }
}

/// A running `send` span. It also ends when its last clone is dropped.
#[derive(Debug, Clone)]
pub(crate) struct SendSpan(Context);

impl SendSpan {
    fn start(stream: &str, attributes: Vec<KeyValue>, links: Vec<Link>) -> Self {
        let send = Operation {
            name: "send",
            kind: SpanKind::Producer,
            destination: Some(stream),
            attributes,
            links,
        };
        SendSpan(send.start(format!("send {stream}"), &Context::current()))
    }

    fn carrier(&self) -> Option<Carrier> {
        Carrier::of(self.0.span().span_context())
    }

    /// Ends the span of one record.
    pub fn end(self, result: Result<&RecordId, &Error>) {
        if let Ok(id) = result {
            self.0.span().set_attributes(tracer::of_id(id));
        }
        self.end_batch(result.err());
    }

    /// Ends the span of several records.
    pub fn end_batch(self, first_error: Option<&Error>) {
        if let Some(error) = first_error {
            tracer::fail(&self.0, error.kind().name(), error.to_string());
        }
        self.0.span().end();
    }
}
