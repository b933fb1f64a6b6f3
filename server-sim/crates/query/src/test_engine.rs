//! An engine for tests of this crate and of the server. It numbers each row, which exposes lost, duplicated and
//! reordered rows.
//!
//! It parses `CREATE [OR REPLACE] STREAM a AS SELECT * FROM b, c`, `INSERT INTO a SELECT * FROM b` and
//! `SELECT * FROM b EMIT CHANGES`, each optionally with `WITH (START = EARLIEST)` or `WITH (DEAD_LETTER_STREAM = d)`.
//! Views have the same form and hold the last number for each letter. Rows are strings, numbered per first letter. A
//! row that starts with a dash gives no result, and one that starts with an exclamation mark fails.

use crate::engine::{
    Action, Context, Engine, Operator, Options, Output, Query, QueryCreation, QueryTarget, RowError, Rows,
    SqlError, Step,
};
use crate::state_table::part_of;
use bytes::Bytes;
use hstream_store::{Lsn, ShardId};
use hstreamdb_proto::api::HStreamRecord;
use prost::Message as _;
use prost_types::value::Kind;
use std::collections::BTreeMap;

/// An engine that prefixes each row with a sequence number.
#[derive(Debug, Clone, Copy, Default)]
pub struct TestEngine;

impl Engine for TestEngine {
    fn version(&self) -> String {
        "an engine for tests".to_owned()
    }

    fn parse(&self, text: &str, _: &Context) -> Result<Action, SqlError> {
        let text = text.trim().trim_end_matches(';');
        let (text, with) = text.split_once(" WITH (").unwrap_or((text, ""));
        let dead_letters =
            with.strip_prefix("DEAD_LETTER_STREAM = ").map(|name| name.trim_end_matches(')').to_owned());
        let options =
            Options { from_earliest: with.starts_with("START"), dead_letters, ..Options::default() };
        let wrong = || SqlError { class: "Parse", at: Some((1, 1)), text: format!("{text:?} is no query") };
        let (before, sources) = text.split_once("SELECT * FROM ").ok_or_else(wrong)?;
        let emits = sources.ends_with(" EMIT CHANGES");
        let sources = sources.trim_end_matches(" EMIT CHANGES").split(',').map(|name| name.trim().to_owned());
        let query =
            Query { text: text.to_owned(), sources: sources.collect(), is_grouped: false, is_view: false };
        let (into, name, or_replace) = match before.split_whitespace().collect::<Vec<_>>()[..] {
            [] => return Ok(Action::Select { query, emits, options }),
            ["INSERT", "INTO", name] => (QueryTarget::Stream, name, false),
            ["CREATE", "STREAM", name, "AS"] => (QueryTarget::NewStream, name, false),
            ["CREATE", "VIEW", name, "AS"] => (QueryTarget::View, name, false),
            ["CREATE", "OR", "REPLACE", "STREAM", name, "AS"] => (QueryTarget::NewStream, name, true),
            _ => return Err(wrong()),
        };
        let creation = QueryCreation::new(into, name.to_owned(), query, options);
        Ok(Action::CreateQuery(QueryCreation { or_replace, ..creation }))
    }

    fn plan(&self, _: &Query, _: &Context) -> Result<Box<dyn Operator>, SqlError> {
        Ok(Box::new(Numbers::default()))
    }

    fn describe_plan(&self, query: &Query, _: &Context) -> Result<String, SqlError> {
        Ok(format!("Numbers the rows of {}.", query.sources.join(" and ")))
    }
}

/// The test engine's operator. Its state is the last number for each letter.
#[derive(Debug, Default)]
pub struct Numbers(BTreeMap<u8, u64>);

impl Operator for Numbers {
    fn restore(&mut self, key: &[u8], state: &[u8]) -> Result<bool, SqlError> {
        let state = <[u8; 8]>::try_from(state).map(u64::from_be_bytes);
        let ([letter], Ok(last)) = (key, state) else { return Ok(false) };
        self.0.insert(*letter, last);
        Ok(true)
    }

    fn step(&mut self, rows: &[Rows<'_>], _clock_ms: u64) -> Result<Step, SqlError> {
        let mut step = Step::default();
        for (place, record) in rows.iter().flat_map(placed) {
            let text = HStreamRecord::decode(record.clone()).unwrap_or_default().payload;
            let letter = match text.first() {
                None | Some(b'-') => continue,
                Some(b'!') => {
                    let why = "it begins with an exclamation mark".to_owned();
                    step.dropped.push(RowError { reason: "wrong", place: Some(place), why });
                    continue;
                }
                Some(letter) => letter,
            };
            let last = self.0.entry(*letter).or_default();
            *last += 1;
            let result = format!("{} {last}", String::from_utf8_lossy(&text));
            let record = HStreamRecord { header: None, payload: result.into() };
            step.results.push(Output { key: String::new(), record: record.encode_to_vec().into() });
        }
        let state = |(letter, last): (&u8, &u64)| {
            (Bytes::from(vec![*letter]), Some(Bytes::from(last.to_be_bytes().to_vec())))
        };
        step.changes = self.0.iter().map(state).collect();
        Ok(step)
    }

    fn part(&self, part: u32, each: &mut dyn FnMut(&[u8], &[u8])) {
        let states = self.0.iter().filter(|(letter, _)| part_of(&[**letter]) == part);
        states.for_each(|(letter, last)| each(&[*letter], &last.to_be_bytes()));
    }

    fn select(&self, _select: &Query) -> Result<Vec<Bytes>, SqlError> {
        let number = |last: u64| prost_types::Value { kind: Some(Kind::NumberValue(last as f64)) };
        let row = |(letter, last): (&u8, &u64)| prost_types::Struct {
            fields: [(char::from(*letter).to_string(), number(*last))].into(),
        };
        Ok(self.0.iter().map(|state| row(state).encode_to_vec().into()).collect())
    }

    fn held_bytes(&self) -> usize {
        self.0.len() * 9
    }
}

/// Pairs each record with its position.
fn placed<'r>(rows: &Rows<'r>) -> impl Iterator<Item = ((ShardId, Lsn, u32), &'r Bytes)> + use<'r> {
    let Rows { shard, lsn, first, records, .. } = *rows;
    (first..).zip(records).map(move |(index, record)| ((shard, lsn, index), record))
}

/// Asserts that the results contain each row exactly once, and that each letter's numbers have no gaps.
///
/// # Panics
/// If the check fails. The message includes `about`.
pub fn check(results: &[String], rows: &[String], about: &str) {
    let mut numbers: BTreeMap<char, u64> = BTreeMap::new();
    let mut found = Vec::with_capacity(results.len());
    for result in results {
        let (row, number) = result.rsplit_once(' ').unwrap_or_default();
        let last = numbers.entry(row.chars().next().unwrap_or_default()).or_default();
        assert_eq!(number.parse(), Ok(*last + 1), "{about}: {result:?} in {results:?}");
        *last += 1;
        found.push(row);
    }
    let mut rows: Vec<&str> = rows.iter().map(String::as_str).collect();
    found.sort_unstable();
    rows.sort_unstable();
    assert_eq!(found, rows, "{about}");
}
