//! The stored meaning of the names after `FROM` and `JOIN`: streams, tables, and views of which the query keeps its own
//! copy.

use super::followed::{LogInput, follows_tables, initial_source, logs};
use super::versions::fields::{SecondPlan, check_engine};
use crate::store::{Lsn, ShardId};
use hstream_query::engine::{
    Action, Cause, Context, FeatureNames, Options, Query, QueryCreation, Schema, Source, SqlError,
};
use hstream_query::{Engine, Positions};
use hstreamdb_proto::parse::sql::code;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The columns of streams, tables and views, by name.
pub(crate) type Schemas = BTreeMap<String, Arc<Schema>>;

/// A stream or a view that a statement names.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Input {
    Stream(StreamInput),
    View(ViewCopy),
}

/// One use of a stream. A query reads a stream once, even if it and its views use the stream from different positions.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct StreamInput {
    pub name: String,
    /// For each shard, the LSN and the batch index of the first record to process.
    pub start: Vec<(ShardId, Lsn, u32)>,
}

/// The definition of a view at the time when a query copied it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct ViewCopy {
    pub name: String,
    /// The id of the view's state. A view that is rebuilt or created again has another one.
    pub task: String,
    pub sql: String,
    pub(super) dialect: u32,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub parameters: String,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) chose_first_dialect: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) second_plan: Option<SecondPlan>,
    /// The definition stores these, because release 0.7 drops unknown fields here when it pauses or resumes the query.
    #[serde(skip)]
    pub(super) features: FeatureNames,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_table: bool,
    /// Set if this is a table whose log the query follows. The definition stores it, like the features.
    #[serde(skip)]
    pub log: Option<LogInput>,
    pub generation: u16,
    /// The streams start at the positions that belong to the copied state.
    pub inputs: Vec<Input>,
}

impl StreamInput {
    /// Moves the start of each shard forward to its position, if it has one.
    pub fn advance(&mut self, positions: &Positions) {
        for (shard, batch, offset) in &mut self.start {
            (*batch, *offset) = positions.get(shard).copied().unwrap_or_default().max((*batch, *offset));
        }
    }
}

impl Input {
    pub fn as_stream(&self) -> Option<&StreamInput> {
        match self {
            Input::Stream(stream) => Some(stream),
            Input::View(_) => None,
        }
    }

    pub fn as_view(&self) -> Option<&ViewCopy> {
        match self {
            Input::Stream(_) => None,
            Input::View(view) => Some(view),
        }
    }

    /// Whether this is a table, or a view that reads only tables.
    pub fn is_of_tables(&self) -> bool {
        self.as_view().is_some_and(|view| view.is_table || view.inputs.iter().all(Input::is_of_tables))
    }

    /// Applies [`StreamInput::advance`] to this stream, or to the streams behind this view.
    pub fn advance(&mut self, positions: &Positions) {
        match self {
            Input::Stream(stream) => stream.advance(positions),
            Input::View(ViewCopy { log: Some(log), .. }) => {
                log.start = positions.get(&log.shard).copied().unwrap_or_default().max(log.start);
            }
            Input::View(view) => view.inputs.iter_mut().for_each(|input| input.advance(positions)),
        }
    }

    /// Whether both are the same stream. Start positions do not count, and a stream that was created again has other
    /// shards.
    pub fn is_same_stream(&self, other: &Input) -> bool {
        let (Input::Stream(one), Input::Stream(other)) = (self, other) else { return false };
        one.start.iter().map(|start| start.0).eq(other.start.iter().map(|start| start.0))
    }

    /// Whether both are the same stream, or the same definition of a view.
    pub fn is_same(&self, other: &Input, engine: &dyn Engine) -> bool {
        match (self, other) {
            (Input::View(one), Input::View(other)) => one.is_same(other, engine),
            _ => self.is_same_stream(other),
        }
    }
}

impl ViewCopy {
    /// Whether both have the same `SELECT`, sources and origin of their state.
    pub fn is_same(&self, other: &ViewCopy, engine: &dyn Engine) -> bool {
        let has_same_select = || {
            let [one, other] = [self, other].map(|view| parse_stored(engine, &view.sql, &view.context()));
            one.is_ok_and(|(one, _)| other.is_ok_and(|(other, _)| is_same_select(&one, &other)))
        };
        (&self.task, self.generation, &self.parameters) == (&other.task, other.generation, &other.parameters)
            && self.context().has_same_plan(&other.context())
            && (self.sql == other.sql || has_same_select())
            && self.inputs.len() == other.inputs.len()
            && self.inputs.iter().zip(&other.inputs).all(|(one, other)| one.is_same(other, engine))
    }

    /// Lists the streams that its statement names.
    pub fn streams(&self) -> impl Iterator<Item = &StreamInput> {
        self.inputs.iter().filter_map(Input::as_stream)
    }
}

/// Lists the inputs and, after each view, the inputs behind it.
pub(crate) fn flatten(inputs: &[Input]) -> Vec<&Input> {
    let mut all = Vec::new();
    for input in inputs {
        all.push(input);
        all.extend(input.as_view().into_iter().flat_map(|view| flatten(&view.inputs)));
    }
    all
}

/// Lists the names of the distinct streams, including those behind views. This order gives each stream its index.
pub(crate) fn stream_names(inputs: &[Input]) -> Vec<&str> {
    let mut names = Vec::new();
    for stream in flatten(inputs).into_iter().filter_map(Input::as_stream) {
        if !names.contains(&stream.name.as_str()) {
            names.push(stream.name.as_str());
        }
    }
    names
}

/// Lists the streams and tables whose rights give access to the rows of these inputs. A table hides the stream that it
/// follows.
pub(crate) fn protected_names(inputs: &[Input]) -> Vec<&str> {
    let names = inputs.iter().flat_map(|input| match input {
        Input::Stream(stream) => vec![stream.name.as_str()],
        Input::View(table) if table.is_table => vec![table.name.as_str()],
        Input::View(view) => protected_names(&view.inputs),
    });
    names.collect()
}

/// Returns the earliest record that any use needs from each shard.
pub(crate) fn earliest_starts(inputs: &[Input]) -> Positions {
    let mut earliest = Positions::new();
    for input in inputs {
        let starts = match input {
            Input::Stream(stream) => {
                stream.start.iter().map(|(shard, batch, offset)| (*shard, (*batch, *offset))).collect()
            }
            Input::View(ViewCopy { log: Some(log), .. }) => Positions::from([(log.shard, log.start)]),
            Input::View(view) => earliest_starts(&view.inputs),
        };
        for (shard, start) in starts {
            earliest.entry(shard).and_modify(|known| *known = start.min(*known)).or_insert(start);
        }
    }
    earliest
}

/// Returns the value of [`Context::sources`] for the inputs of a query.
///
/// # Errors
/// The statement of a view cannot be parsed.
pub(crate) fn context_sources(
    engine: &dyn Engine,
    inputs: &[Input],
    features: &FeatureNames,
) -> Result<Vec<Source>, SqlError> {
    if inputs.iter().all(|input| input.as_view().is_none()) {
        return Ok(Vec::new());
    }
    let logs = logs(inputs);
    let names = stream_names(inputs).into_iter().chain(logs.iter().map(|log| log.name.as_str())).collect();
    SourceBuilder { engine, names, uses: 0 }.sources(inputs, features)
}

struct SourceBuilder<'a> {
    engine: &'a dyn Engine,
    /// The streams and the logs, by their index.
    names: Vec<&'a str>,
    /// The uses of followed tables so far.
    uses: usize,
}

impl SourceBuilder<'_> {
    /// A statement is checked before its tables have logs. These then share an index that no stream has.
    fn index(&self, name: Option<&str>) -> usize {
        self.names.iter().position(|known| Some(*known) == name).unwrap_or(self.names.len())
    }

    fn sources(&mut self, inputs: &[Input], features: &FeatureNames) -> Result<Vec<Source>, SqlError> {
        let source = |input: &Input| match input {
            Input::Stream(StreamInput { name, start }) => {
                Ok(Source::Stream { index: self.index(Some(name)), start: start.clone() })
            }
            Input::View(view) => self.view(view, view.is_table && follows_tables(features)),
        };
        inputs.iter().map(source).collect()
    }

    fn view(&mut self, view: &ViewCopy, is_followed: bool) -> Result<Source, SqlError> {
        let mut context = view.context();
        let (query, _) = parse_stored(self.engine, &view.sql, &context)?;
        (context.generation, context.sources) =
            (view.generation, self.sources(&view.inputs, &view.features)?);
        if !is_followed {
            return Ok(Source::View { query, context });
        }
        let index = self.index(view.log.as_ref().map(|log| log.name.as_str()));
        let initial = initial_source(self.uses);
        self.uses += 1;
        let start = view.log.iter().map(|log| (log.shard, log.start.0, log.start.1)).collect();
        Ok(Source::TableLog { index, start, initial, query, context })
    }
}

/// Parses the stored statement of a query, and returns its `SELECT` and options. Names lack the query's namespace.
pub(crate) fn parse_stored(
    engine: &dyn Engine,
    sql: &str,
    context: &Context,
) -> Result<(Query, Options), SqlError> {
    check_engine(engine, context)?;
    match engine.parse(sql, context)? {
        Action::CreateQuery(QueryCreation { query, options, .. })
        | Action::Select { query, options, emits: true } => Ok((query, options)),
        _ => Err(Cause::State.error("the stored statement is not a query")),
    }
}

/// Whether two queries have the same text, apart from the final semicolon.
pub(crate) fn is_same_select(one: &Query, other: &Query) -> bool {
    split_options(&one.text) == split_options(&other.text)
}

/// Returns the text before the last `WITH (`, and the tokens from there. An option for the server leaves spaces there.
fn split_options(text: &str) -> (&str, Vec<&str>) {
    let text = text.trim_end_matches(|last: char| last == ';' || last.is_whitespace());
    let lists = code(text).zip(code(text).skip(1)).filter(|(word, next)| word.is("WITH") && next.text == "(");
    let (select, options) = text.split_at(lists.last().map_or(text.len(), |(word, _)| word.start));
    (select, code(options).map(|token| token.text).collect())
}
