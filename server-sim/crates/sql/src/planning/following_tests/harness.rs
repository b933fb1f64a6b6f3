//! Tables that change at random, and queries that follow them.

use crate::Sql;
use crate::state::ordered_key;
use crate::testing::{self, States, field_values};
use crate::values::decimal::Decimal;
use crate::values::interval::Interval;
use crate::values::{Value, record};
use bytes::Bytes;
use hstream_query::engine::{Action, Context, Operator, Query, QueryCreation, Rows, Source, feature};
use hstream_query::{Engine as _, RowChange, state_prefix};
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const NAMES: [&str; 2] = ["t", "u"];
const COLUMNS: &str = "id INT PRIMARY KEY, g INT, n INT, f DOUBLE, d DECIMAL, i INTERVAL, s TEXT";
/// Added to the index of a table, this is the source of its first rows.
pub(super) const INITIAL: usize = 10;
const TIME_MS: u64 = 1_700_000_000_000;

pub(super) type Fields = Vec<(String, Value<'static>)>;

fn encoded(fields: &Fields) -> Bytes {
    record::of_fields("", fields).unwrap().record
}

/// A record of a change log.
pub(super) fn change(id: i64, old: Option<&Fields>, new: Option<&Fields>) -> Bytes {
    let (mut key, mut out, [old, new]) = (Vec::new(), Vec::new(), [old, new].map(|row| row.map(encoded)));
    ordered_key::write(&mut key, [&Value::Integer(id)]);
    let [old, new] = [&old, &new].map(|row| row.as_deref().map(record::fields_of));
    RowChange { key: &key, old, new }.write(&mut out);
    out.into()
}

pub(super) struct Tables {
    rows: [BTreeMap<i64, Fields>; 2],
    pub(super) random: StdRng,
}

impl Tables {
    pub(super) fn new(seed: u64) -> Tables {
        let mut tables = Tables { rows: Default::default(), random: StdRng::seed_from_u64(seed) };
        (0..2).for_each(|table| drop(tables.commit(table, 20)));
        tables
    }

    fn row(&mut self, id: i64) -> Fields {
        let mut number = |end: i64| self.random.random_range(0..end);
        let values = [
            ("g", Value::Integer(number(6))),
            ("n", Value::Integer(number(6) - 1)),
            // Sums of quarters have no rounding error in the reference either.
            ("f", Value::Float(number(9) as f64 / 4.0 - 1.0)),
            ("d", Value::Decimal(Decimal::new((number(4) * 50).into(), number(3) as u32).unwrap())),
            ("i", Value::Interval(Interval { months: 0, days: number(3) as i32, micros: 0 })),
            ("s", Value::text("x".repeat([0, 1, 2, 3, 4, 5, 130, 700][number(8) as usize]))),
        ];
        let values = values.map(|(name, value)| (name, if number(8) == 0 { Value::Null } else { value }));
        [("id", Value::Integer(id))]
            .into_iter()
            .chain(values)
            .map(|(name, value)| (name.to_owned(), value))
            .collect()
    }

    /// Changes up to `count` rows, each once, and returns the records of the log.
    pub(super) fn commit(&mut self, table: usize, count: usize) -> Vec<Bytes> {
        let ids: BTreeSet<i64> = (0..count).map(|_| self.random.random_range(0..[40, 8][table])).collect();
        let changes = ids.into_iter().map(|id| {
            let (old, mut new) = (self.rows[table].remove(&id), self.row(id));
            if let Some(old) = old.as_ref().filter(|_| self.random.random()) {
                let changed = self.random.random_range(1..new.len());
                (0..new.len())
                    .filter(|column| *column != changed)
                    .for_each(|column| new[column] = old[column].clone());
            }
            if old.is_none() || self.random.random_range(0..3) > 0 {
                self.rows[table].insert(id, new);
            }
            change(id, old.as_ref(), self.rows[table].get(&id))
        });
        changes.collect()
    }

    pub(super) fn truncate(&mut self, table: usize) -> Vec<Bytes> {
        std::mem::take(&mut self.rows[table]).iter().map(|(id, old)| change(*id, Some(old), None)).collect()
    }

    pub(super) fn snapshot(&self, table: usize) -> Vec<Bytes> {
        self.rows[table].iter().map(|(id, row)| change(*id, None, Some(row))).collect()
    }
}

fn parsed(text: &str, context: &Context) -> Query {
    match Sql.parse(text, context) {
        Ok(Action::CreateQuery(QueryCreation { query, .. }) | Action::Select { query, .. }) => query,
        other => panic!("{text}: {other:?}"),
    }
}

/// A query and its context.
#[derive(Clone)]
pub(super) struct Plan(pub(super) Query, pub(super) Context);

impl Plan {
    /// Plans a statement over `t`, `u`, the view `v` and any stream. Unless it `follows` the tables, it keeps copies of
    /// them.
    pub(super) fn new(text: &str, follows: bool, view: Option<&Plan>) -> Plan {
        let (plain, mut context) = (Context::latest(), Context::latest());
        context.features = feature::supported();
        let tables = NAMES.map(|name| parsed(&format!("CREATE TABLE {name} ({COLUMNS})"), &plain));
        for (name, table) in NAMES.into_iter().zip(&tables) {
            context.schemas.insert(name.to_owned(), Arc::new(Sql.table(table, &plain).unwrap().schema));
        }
        let query = parsed(text, &context);
        for name in &query.sources {
            let (mut own, start) = (plain.clone(), Vec::new());
            context.sources.push(match (NAMES.iter().position(|table| table == name), view) {
                (None, Some(Plan(query, context))) => {
                    Source::View { query: query.clone(), context: context.clone() }
                }
                (None, None) => Source::Stream { index: NAMES.len(), start },
                (Some(index), _) if follows => Source::TableLog {
                    index,
                    start,
                    initial: INITIAL + index,
                    query: tables[index].clone(),
                    context: own,
                },
                (Some(index), _) => {
                    own.sources.push(Source::Stream { index, start });
                    Source::View { query: tables[index].clone(), context: own }
                }
            });
        }
        Plan(query, context)
    }

    /// Runs a plan with copies over the current rows, so that nothing is ever withdrawn from a table.
    pub(super) fn evaluate(&self, tables: &Tables) -> Running {
        let mut running = Running::new(self.clone());
        running.commit(0, &[]);
        for (table, rows) in tables.rows.iter().enumerate().rev() {
            running.commit(table, &rows.values().map(encoded).collect::<Vec<_>>());
        }
        running
    }
}

pub(super) struct Running {
    pub(super) plan: Plan,
    pub(super) operator: Box<dyn Operator>,
    pub(super) states: States,
    /// The values of the results that the test has not taken yet.
    pub(super) results: Vec<String>,
}

impl Running {
    pub(super) fn new(plan: Plan) -> Running {
        let operator =
            Sql.plan(&plan.0, &plan.1).unwrap_or_else(|error| panic!("{}: {error:?}", plan.0.text));
        Running { plan, operator, states: States::new(), results: Vec::new() }
    }

    /// Starts a query over this view from a copy of its state.
    pub(super) fn reader(&self, text: &str) -> Running {
        let mut reader = Running::new(Plan::new(text, true, Some(&self.plan)));
        for (key, state) in &self.states {
            let key = [&state_prefix(0, 0)[..], key].concat();
            if reader.operator.restore(&key, state).unwrap() {
                reader.states.insert(key.into(), state.clone());
            }
        }
        reader
    }

    pub(super) fn restart(&mut self) {
        self.operator = Running::new(self.plan.clone()).operator;
        self.states.iter().for_each(|(key, state)| assert!(self.operator.restore(key, state).unwrap()));
    }

    pub(super) fn step(&mut self, source: usize, records: &[Bytes], is_open: bool) {
        let shard = if source < INITIAL { source as u64 + 1 } else { 0 };
        let batches = [Rows { source, shard, lsn: shard, time_ms: TIME_MS, first: 0, records }];
        self.operator.observe_commit(is_open);
        let step = self.operator.step(&batches[..records.len().min(1)], TIME_MS).unwrap();
        self.results.extend(step.results.iter().map(|result| testing::values(result)[1..].to_owned()));
        testing::change(&mut self.states, step);
    }

    pub(super) fn settle(&mut self, is_open: bool) {
        while self.operator.is_busy() {
            self.step(0, &[], is_open);
        }
    }

    pub(super) fn commit(&mut self, source: usize, records: &[Bytes]) {
        self.step(source, records, false);
        self.settle(false);
    }

    /// The sorted rows of a view.
    pub(super) fn rows(&self) -> Vec<String> {
        let context = Context::latest();
        let mut read =
            self.operator.snapshot(&parsed("SELECT * FROM v", &context), &context, usize::MAX).unwrap();
        let mut rows: Vec<_> =
            read.next_page(usize::MAX).iter().map(|row| field_values(row)[1..].to_owned()).collect();
        rows.sort();
        rows
    }

    /// The reason and the number of rows of each current failure.
    pub(super) fn failures(&self) -> Vec<(String, u64)> {
        self.operator
            .current_failures()
            .unwrap()
            .into_iter()
            .map(|(reason, rows, _)| (reason, rows))
            .collect()
    }
}
