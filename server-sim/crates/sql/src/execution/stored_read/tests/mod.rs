//! Tests of finite queries, through SQL text.

mod clauses;
mod names;
mod operators;
mod ranges;
mod view_reads;

use crate::Sql;
use crate::testing::{JSON, RAW, field_values, plain_members, record};
use bytes::Bytes;
use hstream_query::Engine as _;
use hstream_query::engine::{Action, Context, Dialect, FiniteQuery, Query, Rows, SqlError};
use hstreamdb_proto::sql_value::struct_codec::struct_of;
use prost::Message as _;

/// 2023-11-14 22:13:20 UTC.
const START_MS: u64 = 1_700_000_000_000;

/// The batches of a stream, each with its append time.
type Stream = Vec<(u64, Vec<Bytes>)>;

/// One batch for each object, a second apart. Every other record is JSON text.
fn stream(objects: impl IntoIterator<Item = impl AsRef<str>>) -> Stream {
    let batches = (0..).zip(objects).map(|(index, json)| {
        let record = match index % 2 {
            0 => record(RAW, "k", json.as_ref().as_bytes()),
            _ => record(JSON, "k", &struct_of(json.as_ref()).unwrap().encode_to_vec()),
        };
        (START_MS + index * 1000, vec![record])
    });
    batches.collect()
}

fn select(text: &str, context: &Context) -> Query {
    match Sql.parse(text, context) {
        Ok(Action::Select { query, .. }) => query,
        other => panic!("{text}: {other:?}"),
    }
}

/// A query, and the rows that it has returned.
struct Run {
    query: Box<dyn FiniteQuery>,
    sources: Vec<String>,
    rows: Vec<Bytes>,
    /// The number of pushed batches.
    pushed: usize,
    peak_bytes: usize,
}

impl Run {
    fn new(text: &str) -> Run {
        Run::with(text, &Context::new(Dialect::STANDARD), 64 << 20)
    }

    fn with(text: &str, context: &Context, max_bytes: usize) -> Run {
        let select = select(text, context);
        let query =
            Sql.plan_finite(&select, context, max_bytes).unwrap_or_else(|error| panic!("{text}: {error}"));
        Run { query, sources: select.sources, rows: Vec::new(), pushed: 0, peak_bytes: 0 }
    }

    fn drain(&mut self) -> Result<(), SqlError> {
        while let Some(page) = self.query.next_page(100)? {
            assert!(page.iter().rev().skip(1).map(Bytes::len).sum::<usize>() < 100);
            self.rows.extend(page);
            self.peak_bytes = self.peak_bytes.max(self.query.held_bytes());
        }
        self.peak_bytes = self.peak_bytes.max(self.query.held_bytes());
        Ok(())
    }

    /// Reads the streams as the server does, with `per_push` batches at a time.
    fn read(mut self, streams: &[(&str, &Stream)], per_push: usize) -> Result<Run, SqlError> {
        let ordered = self.query.ordered_sources();
        let single =
            (0..self.sources.len()).filter(|source| !ordered.contains(source)).map(|source| vec![source]);
        self.drain()?;
        for sources in single.chain([ordered.clone()]) {
            let mut batches = Vec::new();
            for &source in &sources {
                let (_, stream) = streams.iter().find(|(name, _)| *name == self.sources[source]).unwrap();
                batches.extend((1..).zip(*stream).map(|(lsn, (time_ms, records))| Rows {
                    source,
                    shard: source as u64 + 1,
                    lsn,
                    time_ms: *time_ms,
                    first: 0,
                    records,
                }));
            }
            batches.sort_by_key(|batch| batch.time_ms);
            for batches in batches.chunks(per_push) {
                if self.query.is_finished() {
                    return Ok(self);
                }
                self.query
                    .push(batches, if sources == ordered { batches[batches.len() - 1].time_ms } else { 0 })?;
                self.pushed += batches.len();
                self.drain()?;
            }
            sources.iter().for_each(|source| self.query.end_source(*source));
            self.drain()?;
        }
        assert!(self.query.is_finished());
        Ok(self)
    }

    fn values(&self) -> Vec<String> {
        self.rows.iter().map(|row| field_values(row).trim().to_owned()).collect()
    }

    fn fields(&self) -> Vec<String> {
        self.rows.iter().map(|row| plain_members(row).trim().to_owned()).collect()
    }
}

/// The values of the result, which must not depend on the size of steps.
fn values(text: &str, streams: &[(&str, &Stream)]) -> Vec<String> {
    let [first, others @ ..] = [1, 3, usize::MAX].map(|per_push| {
        let run = Run::new(text).read(streams, per_push).unwrap_or_else(|error| panic!("{text}: {error}"));
        assert_eq!(run.query.failures(), [], "{text}");
        run.values()
    });
    others.iter().for_each(|other| assert_eq!(*other, first, "{text}"));
    first
}
