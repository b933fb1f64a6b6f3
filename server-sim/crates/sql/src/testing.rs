//! Test helpers that build input rows and format results.

use crate::Sql;
use crate::values::record::payload;
use crate::values::struct_codec;
use bytes::Bytes;
use hstream_query::engine::{
    Action, Context, Dialect, Operator, Output, Query, RowError, Rows, SqlError, Step,
};
use hstream_query::{Engine, PARTS, part_of};
use hstreamdb_proto::api::{HStreamRecord, HStreamRecordHeader};
use hstreamdb_proto::sql_value::struct_codec::struct_of;
use hstreamdb_proto::structure::Object;
use prost::Message as _;
use prost_types::Struct;
use std::collections::BTreeMap;

pub(crate) const JSON: i32 = 0;
pub(crate) const RAW: i32 = 1;

pub(crate) fn record(flag: i32, key: &str, payload: &[u8]) -> Bytes {
    let attributes = [("b".to_owned(), "2".to_owned()), ("a".to_owned(), "1".to_owned())].into();
    let header = HStreamRecordHeader { flag, key: key.into(), attributes };
    HStreamRecord { header: Some(header), payload: payload.to_vec().into() }.encode_to_vec().into()
}

pub(crate) fn object(json: &str) -> Bytes {
    record(JSON, "k", &struct_of(json).unwrap().encode_to_vec())
}

pub(crate) fn batch(records: &[Bytes]) -> Rows<'_> {
    Rows { source: 0, shard: 7, lsn: 3, time_ms: 1_700_000_000_123, first: 5, records }
}

/// Parses a statement in the standard dialect.
pub(crate) fn parsed(text: &str) -> Result<Action, SqlError> {
    Sql.parse(text, &Context::new(Dialect::STANDARD))
}

/// Plans a query in the standard dialect.
pub(crate) fn planned(query: &Query) -> Result<Box<dyn Operator>, SqlError> {
    Sql.plan(query, &Context::new(Dialect::STANDARD))
}

/// Explains a query in the standard dialect.
pub(crate) fn plan_text(query: &Query) -> Result<String, SqlError> {
    Sql.describe_plan(query, &Context::new(Dialect::STANDARD))
}

pub(crate) fn operator(text: &str) -> Box<dyn Operator> {
    let Action::Select { query, .. } = parsed(&format!("{text};")).unwrap() else { panic!("{text}") };
    planned(&query).unwrap()
}

/// The reason, batch index and message of each row error in a step.
pub(crate) fn dropped(step: &Step) -> Vec<(&'static str, Option<u32>, &str)> {
    let index = |dropped: &RowError| dropped.place.map(|(_, _, index)| index);
    step.dropped.iter().map(|dropped| (dropped.reason, index(dropped), dropped.why.as_str())).collect()
}

/// Formats the key and fields of a result.
pub(crate) fn shown(result: &Output) -> String {
    let record = HStreamRecord::decode(result.record.clone()).unwrap();
    let header = record.header.unwrap();
    assert_eq!((header.flag, &header.key), (JSON, &result.key));
    let members = Struct::decode(record.payload).unwrap();
    format!("{} {}", result.key, serde_json::to_string(&Object(&members)).unwrap())
}

/// Stored states by key.
pub(crate) type States = BTreeMap<Bytes, Bytes>;

/// Stores what a step has changed.
pub(crate) fn change(states: &mut States, step: Step) {
    for (key, state) in step.changes {
        match state {
            Some(state) => states.insert(key, state),
            None => states.remove(&key),
        };
    }
}

/// Restores `states` into a new operator, after asserting that they match the state of `before`.
pub(crate) fn restarted(
    mut operator: Box<dyn Operator>,
    before: &dyn Operator,
    states: &States,
) -> Box<dyn Operator> {
    assert_parts_match(before, states);
    states.iter().for_each(|(key, state)| assert!(operator.restore(key, state).unwrap()));
    operator
}

/// Asserts that compaction would store the same entries as the steps did.
pub(crate) fn assert_parts_match(before: &dyn Operator, states: &States) {
    let mut found = BTreeMap::new();
    for part in 0..PARTS {
        before.part(part, &mut |key, state| {
            assert_eq!(part_of(key), part);
            found.insert(Bytes::copy_from_slice(key), Bytes::copy_from_slice(state));
        });
    }
    // Ignore the time entry, which advances without being stored. Nothing is stored before the first change.
    let without_time = |states: &States| {
        let mut states = states.clone();
        states.retain(|key, _| key[0] != 1 || key.len() > 2);
        states
    };
    if !states.is_empty() {
        assert_eq!(without_time(&found), without_time(states));
    }
}

/// Like [`batch`], with the given append time.
pub(crate) fn batch_at(time_ms: u64, records: &[Bytes]) -> Rows<'_> {
    Rows { time_ms, ..batch(records) }
}

/// Formats the key and fields of a result in query order, without type labels.
pub(crate) fn plain(result: &Output) -> String {
    format!("{}:{}", result.key, plain_members(&payload(&result.record)))
}

/// Formats only the values of a result.
pub(crate) fn values(result: &Output) -> String {
    field_values(&payload(&result.record))
}

/// Formats only the values of an encoded Struct.
pub(crate) fn field_values(fields: &[u8]) -> String {
    members(fields).iter().map(|(_, value)| format!(" {value}")).collect()
}

/// Formats the fields of an encoded Struct.
pub(crate) fn plain_members(members: &[u8]) -> String {
    self::members(members).iter().map(|(name, value)| format!(" {name}={value}")).collect()
}

fn members(members: &[u8]) -> Vec<(String, String)> {
    let members = struct_codec::members(members).map(|member| {
        let (name, value) = member.unwrap();
        (name.to_owned(), struct_codec::read(value).unwrap().to_text().into_owned())
    });
    members.collect()
}
