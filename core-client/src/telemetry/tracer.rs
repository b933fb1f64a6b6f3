//! [`Tracing`]: the client's option, and the parts that all spans share.

use crate::record::RecordId;
use opentelemetry::{
    Context, InstrumentationScope, KeyValue, global,
    trace::{Link, SpanBuilder, SpanKind, Status, TraceContextExt as _, Tracer as _},
};

/// Whether a client creates spans.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Tracing {
    pub is_on: bool,
}

/// A span to start, named `{operation} {destination}`.
pub(super) struct Operation<'a> {
    pub name: &'static str,
    pub kind: SpanKind,
    /// The stream, if it is known.
    pub destination: Option<&'a str>,
    pub attributes: Vec<KeyValue>,
    pub links: Vec<Link>,
}

impl Operation<'_> {
    /// Starts the span, and returns a context in which it is current.
    pub fn start(mut self, name: String, parent: &Context) -> Context {
        self.attributes.extend([
            KeyValue::new("messaging.system", "hstreamdb"),
            KeyValue::new("messaging.operation.name", self.name),
            KeyValue::new("messaging.operation.type", self.name),
        ]);
        if let Some(stream) = self.destination {
            self.attributes.push(KeyValue::new("messaging.destination.name", stream.to_owned()));
        }
        let span = SpanBuilder::from_name(name)
            .with_kind(self.kind)
            .with_attributes(self.attributes)
            .with_links(self.links);
        // The tracer is not cached, because the application may install its provider after it has connected.
        let scope =
            InstrumentationScope::builder("hstreamdb").with_version(env!("CARGO_PKG_VERSION")).build();
        parent.with_span(global::tracer_with_scope(scope).build_with_context(span, parent))
    }
}

/// Returns the attributes of a span for a single record.
pub(super) fn of_record(key: &str, payload: &[u8]) -> Vec<KeyValue> {
    let key = (!key.is_empty()).then(|| KeyValue::new("messaging.hstreamdb.message.key", key.to_owned()));
    key.into_iter().chain([count("messaging.message.body.size", payload.len())]).collect()
}

/// Returns the attributes of a span for several records.
pub(super) fn of_batch(records: usize) -> Vec<KeyValue> {
    vec![count("messaging.batch.message_count", records)]
}

pub(super) fn of_id(id: &RecordId) -> [KeyValue; 2] {
    [KeyValue::new("messaging.message.id", id.to_string()), of_shard(id.shard_id)]
}

pub(super) fn of_shard(shard_id: u64) -> KeyValue {
    KeyValue::new("messaging.destination.partition.id", shard_id.to_string())
}

fn count(name: &'static str, count: usize) -> KeyValue {
    KeyValue::new(name, i64::try_from(count).unwrap_or(i64::MAX))
}

/// Marks the span of `context` as failed.
pub(super) fn fail(context: &Context, error_type: &'static str, message: String) {
    context.span().set_attribute(KeyValue::new("error.type", error_type));
    context.span().set_status(Status::error(message));
}
