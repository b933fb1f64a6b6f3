//! Converts reports, events and metrics to maps.

use crate::{errors::error_map, ids::id_list, maps::map};
use hstreamdb::{
    BatchReport, ClientEvent, CloseReport, ConsumerEvent, ConsumerStats, Error, MetricsSnapshot, ReadGap,
    RecordId, StopReport, bindings::Value,
};
use rustler::{Atom, Encoder, Env, Term};
use std::time::Duration;

use crate::value::value_term;

/// The value of a map entry.
pub enum Field {
    Value(Value),
    Error(Error),
    Ids(Vec<RecordId>),
    Fields(Fields),
    List(Vec<Fields>),
}

/// Named values. The names become atoms, so they must be static.
pub type Fields = Vec<(&'static str, Field)>;

impl<T: Into<Value>> From<T> for Field {
    fn from(value: T) -> Self {
        Field::Value(value.into())
    }
}

/// A map of the fields.
pub fn fields_term(env: Env<'_>, fields: Fields) -> Term<'_> {
    map(env, fields.into_iter().map(|(name, field)| (name_term(env, name), field_term(env, field))))
}

fn name_term<'a>(env: Env<'a>, name: &str) -> Term<'a> {
    Atom::from_str(env, name).map_or_else(|_| name.encode(env), |atom| atom.encode(env))
}

fn field_term(env: Env<'_>, field: Field) -> Term<'_> {
    match field {
        Field::Value(value) => value_term(env, value),
        Field::Error(error) => error_map(env, &error),
        Field::Ids(ids) => id_list(env, &ids),
        Field::Fields(fields) => fields_term(env, fields),
        Field::List(items) => {
            items.into_iter().map(|fields| fields_term(env, fields)).collect::<Vec<_>>().encode(env)
        }
    }
}

fn count(number: usize) -> Field {
    Value::Id(number as u64).into()
}

fn micros(time: Duration) -> Field {
    Value::Id(u64::try_from(time.as_micros()).unwrap_or(u64::MAX)).into()
}

/// The fields of a batch report.
pub fn batch(report: &BatchReport<'_>) -> Fields {
    let parts = report.parts.iter().map(|part| {
        vec![
            ("tag", part.tag.into()),
            ("first", count(part.positions.start)),
            ("records", count(part.positions.len())),
        ]
    });
    let mut fields = vec![
        ("event", Value::Word("batch").into()),
        ("stream", report.stream.into()),
        ("shard_id", report.shard_id.into()),
        ("records", count(report.records)),
        ("bytes", count(report.bytes)),
        ("took_us", micros(report.took)),
        ("parts", Field::List(parts.collect())),
    ];
    fields.push(match report.result {
        Ok(ids) => ("ids", Field::Ids(ids.to_vec())),
        Err(error) => ("error", Field::Error(error.clone())),
    });
    fields
}

/// The fields of a producer's close report.
pub fn close(report: CloseReport) -> Fields {
    let shards = report.shards.into_iter().map(|shard| {
        let mut fields = vec![
            ("shard_id", shard.shard_id.into()),
            ("may_be_stored", shard.may_be_stored.into()),
            ("not_stored", shard.not_stored.into()),
        ];
        fields.extend(shard.cause.map(|cause| ("cause", Field::Error(cause))));
        fields
    });
    vec![
        ("acknowledged", report.acknowledged.into()),
        ("failed", report.failed.into()),
        ("unresolved", report.unresolved.into()),
        ("shards", Field::List(shards.collect())),
    ]
}

/// The fields of a consumer's stop report.
pub fn stop(report: StopReport) -> Fields {
    vec![
        ("clean", report.clean.into()),
        ("unsent_acks", report.unsent_acks.into()),
        ("unfinished_handlers", report.unfinished_handlers.into()),
    ]
}

/// Counters of a consumer.
pub fn consumer_stats(stats: ConsumerStats) -> Fields {
    vec![
        ("buffered_batches", count(stats.buffered_batches)),
        ("buffered_bytes", count(stats.buffered_bytes)),
        ("unsent_acks", stats.unsent_acks.into()),
        ("unconfirmed_acks", stats.unconfirmed_acks.into()),
        ("forgotten_acks", stats.forgotten_acks.into()),
        ("redelivered_records", stats.redelivered_records.into()),
        ("redelivered_acked_records", stats.redelivered_acked_records.into()),
        ("unreadable_batches", stats.unreadable_batches.into()),
        ("running_handlers", stats.running_handlers.into()),
        ("overdue_handlers", stats.overdue_handlers.into()),
        ("handler_failures", stats.handler_failures.into()),
        ("reconnects", stats.reconnects.into()),
        ("overdue_records", stats.overdue_records.into()),
    ]
}

/// The fields of a consumer event. Those that do not apply are omitted.
pub fn consumer_event(event: &ConsumerEvent) -> Fields {
    let mut fields = vec![("event", Value::Word(event.name()).into())];
    match event {
        ConsumerEvent::Connected { name, node } => {
            fields.extend([("name", name.as_str().into()), ("node", node.as_str().into())]);
        }
        ConsumerEvent::Reconnecting { error, delay } => {
            fields.extend([("error", Field::Error(error.clone())), ("delay_us", micros(*delay))]);
        }
        ConsumerEvent::Renamed { name } => fields.push(("name", name.as_str().into())),
        ConsumerEvent::Redelivered { records, acked } => {
            fields.extend([("records", (*records).into()), ("acked", (*acked).into())]);
        }
        ConsumerEvent::Unreadable { first, records, error } => {
            fields.extend([
                ("first", (*first).into()),
                ("records", (*records).into()),
                ("error", Field::Error(error.clone())),
            ]);
        }
        ConsumerEvent::Closed { report, error } => {
            fields.push(("report", Field::Fields(stop(*report))));
            fields.extend(error.clone().map(|error| ("error", Field::Error(error))));
        }
        _ => {}
    }
    fields
}

/// The fields of a membership or connection event.
pub fn client_event(event: ClientEvent) -> Fields {
    let (name, mut fields): (_, Fields) = match event {
        ClientEvent::NodeAdded(node) => ("node_added", vec![("node", node.into())]),
        ClientEvent::NodeRemoved(node) => ("node_removed", vec![("node", node.into())]),
        ClientEvent::NodeStateChanged { node, before } => {
            ("node_state_changed", vec![("node", node.into()), ("before", Value::Word(before.name()).into())])
        }
        ClientEvent::NodeSuspect { address, error } => {
            ("node_suspect", vec![("address", address.to_string().into()), ("error", Field::Error(error))])
        }
        ClientEvent::NodeTrusted { address } => {
            ("node_trusted", vec![("address", address.to_string().into())])
        }
        ClientEvent::Connected { address, connections } => {
            ("connected", vec![("address", address.to_string().into()), ("connections", count(connections))])
        }
        ClientEvent::Disconnected { address, connections } => (
            "disconnected",
            vec![("address", address.to_string().into()), ("connections", count(connections))],
        ),
        ClientEvent::DiscoveryFailed(error) => ("discovery_failed", vec![("error", Field::Error(error))]),
        ClientEvent::Closed => ("closed", Vec::new()),
        // An event added in a later version of the core.
        _ => ("unknown", Vec::new()),
    };
    fields.push(("event", Value::Word(name).into()));
    fields
}

/// Metrics by name; durations in microseconds.
pub fn metrics(snapshot: MetricsSnapshot) -> Fields {
    let counters = snapshot.counters.into_iter().map(|(name, value)| (name, value.into()));
    let gauges = snapshot.gauges.into_iter().map(|(name, value)| (name, value.into()));
    let durations = snapshot.durations.into_iter().map(|(name, sums)| {
        let sums = vec![
            ("count", sums.count.into()),
            ("total_us", micros(sums.total)),
            ("longest_us", micros(sums.longest)),
        ];
        (name, Field::Fields(sums))
    });
    counters.chain(gauges).chain(durations).collect()
}

/// The fields of a gap that a reader skipped.
pub fn gap(gap: ReadGap) -> Fields {
    let (first, last) = gap.batches.unzip();
    vec![
        ("shard_id", gap.shard_id.into()),
        ("kind", Value::Word(gap.kind.name()).into()),
        ("first_batch_id", first.into()),
        ("last_batch_id", last.into()),
    ]
}
