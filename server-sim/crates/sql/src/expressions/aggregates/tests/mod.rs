//! Tests of the aggregate functions.

mod results;
mod sketches;
mod stored;

use super::Column;
use crate::binding::{self, Purpose};
use crate::expressions::evaluator::{Chunk, Evaluator};
use crate::logical::select::Aggregate;
use crate::values::Value;
use hstream_query::engine::{Context, Query, StateFormat};
use regex::Regex;
use serde_json::value::RawValue;
use std::collections::BTreeMap;
use std::sync::LazyLock;

/// One aggregate with groups 0 and 1, over rows with the value `x` and the row number `t`.
struct Subject {
    aggregate: Aggregate,
    /// Whether each source column is `x`.
    is_x: Vec<bool>,
    format: StateFormat,
    column: Box<dyn Column>,
    rows: i64,
    failures: Vec<String>,
    pages: BTreeMap<Vec<u8>, Vec<u8>>,
}

fn bound(call: &str) -> Result<(Aggregate, Vec<bool>), String> {
    let text = format!("SELECT {call} FROM s");
    let query = Query { text, sources: vec!["s".to_owned()], is_grouped: true, is_view: false };
    let select = binding::select(&query, &Context::latest(), Purpose::Read);
    let select = select.map_err(|error| error.text)?;
    let is_x = select.columns.iter().map(|column| column.name() == "x").collect();
    Ok((select.grouping.unwrap().aggregates.remove(0), is_x))
}

/// Parses a JSON array. `d"1.50"` and `i"P1D"` stand for a DECIMAL and an interval, and `1.0` stays a FLOAT.
fn values(json: &str) -> Vec<Value<'static>> {
    static PREFIXED: LazyLock<Regex> = LazyLock::new(|| Regex::new(r#"([\[ ])([di])("[^"]*")"#).unwrap());
    let json = PREFIXED.replace_all(json, r#"${1}{"$$${2}":${3}}"#);
    let json = json.replace(r#""$d""#, r#""$numberDecimal""#).replace(r#""$i""#, r#""$interval""#);
    let elements: Vec<&RawValue> = serde_json::from_str(&json).unwrap();
    let value = |json: &RawValue| match json.get() {
        "1.0" => Value::Float(1.0),
        json => Value::of_any_json(json).unwrap(),
    };
    elements.into_iter().map(value).collect()
}

fn integers(numbers: impl IntoIterator<Item = i64>) -> Vec<Value<'static>> {
    numbers.into_iter().map(Value::Integer).collect()
}

impl Subject {
    fn new(call: &str) -> Subject {
        Subject::in_format(call, StateFormat::Exact)
    }

    fn in_format(call: &str, format: StateFormat) -> Subject {
        let (aggregate, is_x) = bound(call).unwrap_or_else(|error| panic!("{call}: {error}"));
        let mut column = aggregate.function.column(format);
        (0..2).for_each(|group| column.begin(group));
        Subject { aggregate, is_x, format, column, rows: 0, failures: Vec::new(), pages: BTreeMap::new() }
    }

    fn of(call: &str, json: &str) -> Subject {
        let mut subject = Subject::new(call);
        subject.add(0, &values(json));
        subject
    }

    fn add(&mut self, group: u32, values: &[Value<'_>]) {
        let mut chunk = Chunk::new(self.is_x.len(), values.len());
        for value in values {
            self.rows += 1;
            let column = |is_x: &bool| if *is_x { value.borrowed() } else { Value::Integer(self.rows) };
            chunk.push(&mut self.is_x.iter().map(column).collect());
        }
        let evaluator = Evaluator::new(None, self.aggregate.inputs.clone());
        let evaluated = evaluator.evaluate(&chunk, |failure| self.failures.push(failure.why.into())).unwrap();
        let groups = vec![group; values.len()];
        self.column
            .add((&evaluated, 0), 0..values.len(), &groups, &mut |_, why| self.failures.push(why.into()));
    }

    fn text(&self) -> String {
        self.column.value(0).to_text().into_owned()
    }

    /// Ends a step. Returns the stored state of each group, and the number of bytes written.
    fn store(&mut self) -> ([Vec<u8>; 2], usize) {
        let mut bytes = 0;
        self.column.take_pages(&mut |key, page| {
            bytes += key.len() + page.map_or(0, <[u8]>::len);
            match page {
                Some(page) => assert_eq!(self.pages.insert(key.to_vec(), page.to_vec()), None),
                None => assert!(self.pages.remove(key).is_some()),
            }
        });
        let states = [0, 1].map(|group| {
            let mut state = Vec::new();
            self.column.write(group, &mut state);
            bytes += state.len();
            state
        });
        (states, bytes)
    }

    /// Replaces the column with one that is restored from the stored state.
    fn restart(&mut self) {
        let (states, _) = self.store();
        let mut listed = BTreeMap::new();
        self.column.pages(&mut |key, page| drop(listed.insert(key.to_vec(), page.to_vec())));
        assert_eq!(listed, self.pages);
        self.column = self.aggregate.function.column(self.format);
        self.pages.iter().for_each(|(key, page)| self.column.restore_page(key, page).unwrap());
        for (group, state) in states.iter().enumerate() {
            self.column.begin(group);
            assert!(state.is_empty() || self.column.read(group, state).is_some(), "{state:?}");
        }
    }
}
