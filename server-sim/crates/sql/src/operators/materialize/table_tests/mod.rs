//! Tests of tables through the engine's interface: statements in, change records through the operator, rows out.

mod appended_columns;
mod capture;
mod copies;
mod forms;
mod outcomes;
mod sources;
mod statements;

use crate::Sql;
use crate::testing::{self, States, batch_at, field_values};
use bytes::Bytes;
use hstream_query::Engine as _;
use hstream_query::engine::{Action, Context, Dialect, Operator, Output, Query, QueryCreation, Source};
use std::sync::Arc;

/// A running view or table, and its journalled state.
struct Running {
    query: Query,
    context: Context,
    operator: Box<dyn Operator>,
    states: States,
}

impl Running {
    fn new(statement: &str) -> Running {
        let context = Context::new(Dialect::STANDARD);
        Running::start(view_query(statement, &context), context, States::new())
    }

    /// Starts a view over this one, which is called `t`, from a copy of the state.
    fn reader(&self, select: &str) -> Running {
        let mut context = self.reading("");
        let query = view_query(&format!("CREATE VIEW v AS {select}"), &context);
        context.sources.push(Source::View { query: self.query.clone(), context: self.context.clone() });
        let prefix = hstream_query::state_prefix(0, 0);
        let states = self
            .states
            .iter()
            .map(|(key, state)| (Bytes::from([&prefix[..], &key[..]].concat()), state.clone()));
        Running::start(query, context, states.collect())
    }

    fn start(query: Query, context: Context, states: States) -> Running {
        let mut operator = Sql.plan(&query, &context).unwrap();
        states.iter().for_each(|(key, state)| assert!(operator.restore(key, state).unwrap()));
        let mut running = Running { query, context, operator, states };
        running.feed(&[]);
        running
    }

    fn restart(&mut self) {
        *self = Running::start(self.query.clone(), self.context.clone(), self.states.clone());
    }

    /// The context of a statement that names this view as `t`.
    fn reading(&self, parameters: &str) -> Context {
        let mut context = Context::new(Dialect::STANDARD).with_parameters(parameters);
        if let Some(table) = Sql.table(&self.query, &self.context) {
            context.schemas.insert("t".to_owned(), Arc::new(table.schema));
            context.tables.insert("t".to_owned(), self.query.text.clone());
        }
        context
    }

    /// Processes records, and returns the errors as `reason: message`.
    fn feed(&mut self, records: &[Bytes]) -> Vec<String> {
        let (mut errors, batches) = (Vec::new(), [batch_at(1_700_000_000_000, records)]);
        let mut batches = if records.is_empty() { &[][..] } else { &batches[..] };
        loop {
            let step = self.operator.step(std::mem::take(&mut batches), 1_700_000_000_000).unwrap();
            errors.extend(step.dropped.iter().map(|error| format!("{}: {}", error.reason, error.why)));
            testing::change(&mut self.states, step);
            if !self.operator.is_busy() {
                return errors;
            }
        }
    }

    fn append(&mut self, objects: &[&str]) -> Vec<String> {
        self.feed(&objects.iter().map(|json| testing::object(json)).collect::<Vec<_>>())
    }

    /// The change records of a statement.
    fn changes(&self, statement: &str, parameters: &str) -> Result<Vec<Output>, String> {
        match Sql.parse(statement, &self.reading(parameters)).map_err(|error| error.text)? {
            Action::Insert { records, .. } => Ok(records),
            other => Err(format!("{other:?}")),
        }
    }

    fn records(&self, statement: &str, parameters: &str) -> Vec<Bytes> {
        let changes = self.changes(statement, parameters).unwrap_or_else(|why| panic!("{statement}: {why}"));
        changes.into_iter().map(|change| change.record).collect()
    }

    /// Runs a statement whose changes all apply.
    fn run(&mut self, statement: &str, parameters: &str) {
        assert_eq!(self.feed(&self.records(statement, parameters)), [""; 0], "{statement}");
    }

    /// The sorted rows.
    fn rows(&self) -> String {
        let context = self.reading("");
        let Ok(Action::Select { query, .. }) = Sql.parse("SELECT * FROM t", &context) else {
            panic!("the read is invalid")
        };
        let page = self.operator.snapshot(&query, &context, usize::MAX).unwrap().next_page(usize::MAX);
        let mut rows: Vec<String> = page.iter().map(|row| field_values(row).trim().to_owned()).collect();
        rows.sort();
        rows.join("; ")
    }
}

fn view_query(statement: &str, context: &Context) -> Query {
    match Sql.parse(statement, context) {
        Ok(Action::CreateQuery(QueryCreation { query, .. })) => query,
        other => panic!("{statement}: {other:?}"),
    }
}
