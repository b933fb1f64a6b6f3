//! The stored definition of a query: its statement, sources, outputs and desired state.

use super::inputs::{
    Input, SecondPlan, StreamInput, ViewCopy, context_sources, flatten, parse_stored, protected_names,
};
use super::release::StoredRelease;
use crate::store::{FIRST_LSN, Lsn, ShardId, StoreError};
use crate::stream::StreamId;
use crate::task::{DesiredState, Intent, TaskDefinition, decode_definition, new_task, producer};
use bytes::Bytes;
use hstream_query::Engine;
use hstream_query::engine::{Context, Dialect, Options, Query, SqlError};
use hstream_query::internal::Schema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

/// Key prefix of all definitions.
pub(crate) const DEFINITIONS: &str = "query/def/";
/// Key prefix of the checkpoints of queries.
const TASKS: &str = "query/task/";
/// Format version of definitions. A release ignores queries with a higher version than it knows.
const FORMAT: u32 = 1;
/// The format of push queries. Releases that know only [`FORMAT`] would list them, and could not write their results.
const PUSH_FORMAT: u32 = 2;
/// The format of queries in a later dialect than [`Dialect::FIRST`]. Earlier releases would misread their statements and state.
const DIALECT_FORMAT: u32 = 3;
/// The format of queries with the [second plan](SecondPlan). Release `ecff041c` would give their state to other operators.
pub(crate) const SECOND_PLAN_FORMAT: u32 = 4;
/// The highest format that this release reads.
pub(crate) const NEWEST_FORMAT: u32 = SECOND_PLAN_FORMAT;
/// Name prefix of the journals of queries in [`FORMAT`]. Clients cannot use such names.
const JOURNALS: &str = ".journal-";
/// Name prefix of the journals of queries in the next two formats. Release `bcdba41e` skips their definitions, so it would delete a stream
/// with the prefix [`JOURNALS`] as an orphan.
const PROTECTED_JOURNALS: &str = ".state-";
/// Name prefix of the journals of queries in [`SECOND_PLAN_FORMAT`]. Release `ecff041c` would delete those with the other prefixes.
const SECOND_PLAN_JOURNALS: &str = ".state4-";
/// All name prefixes of journals.
pub(crate) const JOURNAL_PREFIXES: [&str; 3] = [JOURNALS, PROTECTED_JOURNALS, SECOND_PLAN_JOURNALS];
/// Prefix of the names of push queries. Clients cannot use such names.
pub(crate) const PUSH_QUERIES: &str = ".push-";
/// Prefix of the hidden streams that hold the rows of push queries.
const PUSH_RESULTS: &str = ".results-";
/// The same in [`SECOND_PLAN_FORMAT`].
const SECOND_PLAN_RESULTS: &str = ".results4-";
/// All name prefixes of such streams.
pub(crate) const PUSH_RESULT_PREFIXES: [&str; 2] = [PUSH_RESULTS, SECOND_PLAN_RESULTS];
/// Name prefix that clients use for temporary queries and their streams.
const TEMPORARY: &str = "cli_generated_";

/// A query as it is stored. Only its owner writes it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Definition {
    format: u32,
    /// The query name.
    pub id: String,
    /// The statement as the user wrote it.
    pub sql: String,
    /// The dialect of the statement and of the state. `None` is [`Dialect::FIRST`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    dialect: Option<u32>,
    /// The values of the statement's parameters, as in [`Context::parameters`].
    #[serde(default, skip_serializing_if = "String::is_empty")]
    parameters: String,
    /// See [`Context::chose_first_dialect`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    chose_first_dialect: bool,
    /// The first release that has all functions of the statement and of its views. `None` is release 0.6.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(in crate::query) release: Option<StoredRelease>,
    /// `None` if the query has the first plan.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    second_plan: Option<SecondPlan>,
    /// An effect of the last `CREATE` that its user may not expect, as a sentence.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub notice: Option<String>,
    /// The distinct source streams in statement order, including those behind views.
    pub sources: Vec<Source>,
    /// The meaning of each name in the statement. It is empty if they are all streams.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    inputs: Vec<Input>,
    /// See [`Context::generation`].
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(in crate::query) generation: u16,
    /// The result stream or, for a view, the view's name.
    pub result: Target,
    /// Whether the query maintains a view.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_view: bool,
    /// Whether that view is a table. Its statement is then a `CREATE TABLE`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(in crate::query) is_table: bool,
    /// The option `HOLD_RECORDS`. The statement is stored without it, so that earlier releases can run the query.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub holds_records: bool,
    /// The dead-letter stream for records that fail, if configured.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dead_letters: Option<Target>,
    /// The journal stream.
    pub journal: StreamId,
    /// The name of that stream, unless it has the prefix [`JOURNALS`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    protected_journal: Option<String>,
    /// Unique id of the query's state. A query recreated with the same name gets a new one.
    pub task: String,
    /// Creation time in milliseconds since 1970.
    pub created_ms: u64,
    /// The desired state.
    #[serde(flatten)]
    pub intent: Intent,
    /// Whether the user terminated the query rather than pausing it.
    #[serde(default)]
    pub terminated: bool,
    /// Name of the token whose rights the query runs with; `None` if that token had all rights.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(in crate::query) maker: Option<String>,
    /// Fields added by later releases, preserved when this release rewrites the definition.
    #[serde(flatten)]
    others: Map<String, Value>,
    #[serde(skip)]
    pub(in crate::query) result_schema: CachedSchema,
}

/// The columns of a query's result, once they are computed. A clone is empty, because definitions are cloned to be changed.
#[derive(Debug, Default)]
pub(crate) struct CachedSchema(pub OnceLock<Option<Arc<Schema>>>);

impl Clone for CachedSchema {
    fn clone(&self) -> CachedSchema {
        CachedSchema::default()
    }
}

impl PartialEq for CachedSchema {
    fn eq(&self, _: &CachedSchema) -> bool {
        true
    }
}

/// A source stream.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Source {
    /// The stream's name when the query was created.
    pub name: String,
    /// The stream id.
    pub stream: StreamId,
    /// The first batch to read in each shard, unless the journal has a later position.
    pub start: Vec<(ShardId, Lsn)>,
}

impl Source {
    /// The shards of the stream.
    pub fn shards(&self) -> impl Iterator<Item = ShardId> {
        self.start.iter().map(|(shard, _)| *shard)
    }
}

/// An output stream.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Target {
    /// The stream name.
    pub name: String,
    /// The stream id.
    pub stream: StreamId,
    /// Set if the stream was created for the query, so that it can be recreated: the replication factor (if
    /// chosen), retention in seconds and shard count.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub made: Option<(Option<u32>, u32, u32)>,
}

impl TaskDefinition for Definition {
    fn storage_key(name: &str) -> String {
        Definition::key(name)
    }

    fn intent(&self) -> Intent {
        self.intent
    }
}

impl Definition {
    /// Creates a definition in the running state. It has no sources, result or journal yet.
    pub fn new(id: String, sql: String, context: &Context, created_ms: u64) -> Definition {
        let mut definition = Definition {
            format: if is_push(&id) { PUSH_FORMAT } else { FORMAT },
            id,
            sql: String::new(),
            dialect: None,
            parameters: String::new(),
            chose_first_dialect: false,
            release: None,
            second_plan: None,
            notice: None,
            sources: Vec::new(),
            inputs: Vec::new(),
            generation: 0,
            result: Target { name: String::new(), stream: StreamId(0), made: None },
            is_view: false,
            is_table: false,
            holds_records: false,
            dead_letters: None,
            journal: StreamId(0),
            protected_journal: None,
            task: new_task(),
            created_ms,
            intent: Intent::NEW,
            terminated: false,
            maker: None,
            others: Map::new(),
            result_schema: CachedSchema::default(),
        };
        definition.set_statement(sql, context);
        definition
    }

    /// Sets the statement. Its dialect must not be earlier than the current one.
    pub(in crate::query) fn set_statement(&mut self, sql: String, context: &Context) {
        (self.sql, self.parameters) = (sql, context.parameters.clone());
        self.chose_first_dialect |= context.chose_first_dialect;
        if context.dialect > Dialect::FIRST {
            self.chose_first_dialect = false;
            (self.format, self.dialect) = (self.format.max(DIALECT_FORMAT), Some(context.dialect.0));
        }
    }

    /// Chooses the plan of a query whose dialect is later than [`Dialect::FIRST`]. `None` is the first plan.
    pub(in crate::query) fn set_plan(&mut self, plan: Option<SecondPlan>) {
        self.format = if plan.is_some() { SECOND_PLAN_FORMAT } else { DIALECT_FORMAT };
        self.second_plan = plan;
    }

    /// Whether the query has the operators and the state that release `ecff041c` gives it.
    pub(in crate::query) fn has_first_plan(&self) -> bool {
        self.second_plan.is_none()
    }

    /// Whether the query maintains a table.
    pub fn is_table(&self) -> bool {
        self.is_table
    }

    /// Returns the stream of changes that a table has under its own name, unless it follows another stream.
    pub fn own_stream(&self) -> Option<&Source> {
        self.sources.first().filter(|source| self.is_table && source.name == self.result.name)
    }

    /// Returns the dialect of the query.
    pub fn dialect(&self) -> Dialect {
        self.dialect.map_or(Dialect::FIRST, Dialect)
    }

    /// Returns the settings with which the statement must be parsed.
    pub fn context(&self) -> Context {
        let mut context = Context::new(self.dialect()).with_parameters(&self.parameters);
        // A node of release 0.6 leaves the field as it is when it moves the query to a later dialect.
        context.chose_first_dialect = self.chose_first_dialect && context.dialect == Dialect::FIRST;
        SecondPlan::applied_to(self.second_plan.as_ref(), context)
    }

    /// Parses the statement in its own context, and returns its `SELECT` and options. Names lack the query's namespace.
    pub(in crate::query) fn parse(&self, engine: &dyn Engine) -> Result<(Query, Options), SqlError> {
        parse_stored(engine, &self.sql, &self.context())
    }

    /// Returns the settings with which the statement must be planned.
    pub(in crate::query) fn plan_context(&self, engine: &dyn Engine) -> Result<Context, SqlError> {
        let mut context = self.context();
        (context.generation, context.sources) = (self.generation, context_sources(engine, &self.inputs)?);
        Ok(context)
    }

    /// Sets the distinct streams, and the meaning of each name in the statement.
    pub(in crate::query) fn set_inputs(&mut self, sources: Vec<Source>, inputs: &[Input]) {
        let has_views = inputs.iter().any(|input| input.as_view().is_some());
        (self.sources, self.inputs) = (sources, if has_views { inputs.to_vec() } else { Vec::new() });
    }

    /// Returns the meaning of each name in the statement.
    pub(in crate::query) fn inputs(&self) -> Vec<Input> {
        let stream = |source: &Source| {
            let start = source.start.iter().map(|(shard, batch)| (*shard, *batch, 0)).collect();
            Input::Stream(StreamInput { name: source.name.clone(), start })
        };
        if self.inputs.is_empty() { self.sources.iter().map(stream).collect() } else { self.inputs.clone() }
    }

    /// Lists the streams and tables whose rights give access to the rows of this query.
    pub(in crate::query) fn protected_names(&self) -> Vec<&str> {
        match (self.is_table, self.inputs.is_empty()) {
            (true, _) => vec![&self.result.name],
            (false, true) => self.sources.iter().map(|source| source.name.as_str()).collect(),
            (false, false) => protected_names(&self.inputs),
        }
    }

    /// Returns the views that the statement names.
    pub(in crate::query) fn copies(&self) -> impl Iterator<Item = &ViewCopy> {
        self.inputs.iter().filter_map(Input::as_view)
    }

    /// Like [`Definition::copies`], with the views behind them.
    pub(in crate::query) fn all_copies(&self) -> impl Iterator<Item = &ViewCopy> {
        flatten(&self.inputs).into_iter().filter_map(Input::as_view)
    }

    /// Whether the query, or a view behind it, has taken columns from a declaration.
    pub(super) fn uses_declarations(&self) -> bool {
        let plans = self.all_copies().flat_map(|copy| &copy.second_plan).chain(&self.second_plan);
        plans.flat_map(|plan| plan.schemas.values()).any(|schema| schema.is_declared())
    }

    /// Returns the definition of this view for a query that reads it.
    pub(in crate::query) fn to_copy(&self) -> ViewCopy {
        ViewCopy {
            name: self.result.name.clone(),
            task: self.task.clone(),
            sql: self.sql.clone(),
            dialect: self.dialect().0,
            parameters: self.parameters.clone(),
            chose_first_dialect: self.context().chose_first_dialect,
            second_plan: self.second_plan.clone(),
            is_table: self.is_table,
            generation: self.generation,
            inputs: self.inputs(),
        }
    }

    /// Returns the format, which a node must know in order to see the query.
    pub(in crate::query) fn format(&self) -> u32 {
        self.format
    }

    /// Whether the query is being deleted.
    pub fn is_deleted(&self) -> bool {
        self.intent.wanted == DesiredState::Deleted
    }

    /// Whether a node of an earlier release would delete the current journal.
    pub(in crate::query) fn needs_protected_journal(&self) -> bool {
        !self.journal_name().starts_with(self.journal_prefix())
    }

    fn journal_prefix(&self) -> &'static str {
        match self.format {
            ..=FORMAT => JOURNALS,
            PUSH_FORMAT | DIALECT_FORMAT => PROTECTED_JOURNALS,
            SECOND_PLAN_FORMAT.. => SECOND_PLAN_JOURNALS,
        }
    }

    /// Returns the name of the hidden stream for the rows of a push query.
    pub(in crate::query) fn push_results_name(&self) -> String {
        format!("{}{}", if self.has_first_plan() { PUSH_RESULTS } else { SECOND_PLAN_RESULTS }, self.task)
    }

    /// Chooses the name of a new journal stream.
    pub(in crate::query) fn name_new_journal(&mut self) {
        self.protected_journal =
            (self.format > FORMAT).then(|| format!("{}{}", self.journal_prefix(), new_task()));
    }

    /// Returns the key of a query's definition.
    pub fn key(id: &str) -> String {
        format!("{DEFINITIONS}{id}")
    }

    /// Returns the key prefix of the query's checkpoints.
    pub fn saved(&self) -> String {
        format!("{TASKS}{}/", self.task)
    }

    /// Returns the name of the journal stream.
    pub fn journal_name(&self) -> String {
        self.protected_journal.clone().unwrap_or_else(|| format!("{JOURNALS}{}", self.task))
    }

    /// Returns the producer id that stamps the query's results and journal.
    pub fn producer(&self) -> u128 {
        producer(&self.task)
    }

    /// Returns whether this is a temporary query, which a client creates to display live results and which
    /// expires after that client.
    pub fn is_temporary(&self) -> bool {
        self.id.starts_with(TEMPORARY) && self.result.name.starts_with(TEMPORARY)
    }

    /// Whether it is a push query: only the holder of its resume token can reach it.
    pub fn is_push(&self) -> bool {
        is_push(&self.id)
    }

    /// Whether a hidden stream belongs to this query.
    pub fn owns(&self, stream: &str) -> bool {
        self.journal_name() == stream || (self.is_push() && self.result.name == stream)
    }

    pub fn encode(&self) -> Result<Bytes, StoreError> {
        let text = serde_json::to_vec(self);
        text.map(Bytes::from).map_err(|error| StoreError::Io(format!("query {}: {error}", self.id)))
    }

    pub fn decode(key: &str, value: &[u8]) -> Result<Definition, StoreError> {
        decode_definition(key, value, NEWEST_FORMAT, "query")
    }

    /// Returns the streams that the query writes to.
    pub fn written(&self) -> impl Iterator<Item = StreamId> {
        let result = (!self.is_view).then_some(&self.result);
        result.into_iter().chain(&self.dead_letters).map(|target| target.stream)
    }
}

/// Returns the start LSN of each shard, and the index of its stream in the query.
pub(crate) fn start_positions(sources: &[Source]) -> BTreeMap<ShardId, (Lsn, usize)> {
    let mut positions = BTreeMap::new();
    for (index, source) in sources.iter().enumerate() {
        let start = |(shard, next): &(ShardId, Lsn)| (*shard, ((*next).max(FIRST_LSN), index));
        positions.extend(source.start.iter().map(start));
    }
    positions
}

fn is_zero(number: &u16) -> bool {
    *number == 0
}

/// Whether a name is that of a push query.
pub(crate) fn is_push(id: &str) -> bool {
    id.starts_with(PUSH_QUERIES)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn definition() -> Definition {
        let mut definition =
            Definition::new("late".into(), "CREATE …;".into(), &Context::new(Dialect::FIRST), 1);
        definition.sources = vec![Source { name: "rides".into(), stream: StreamId(1), start: vec![(2, 3)] }];
        definition.result = Target { name: "late".into(), stream: StreamId(4), made: Some((Some(1), 60, 1)) };
        definition
    }

    #[test]
    fn only_first_dialect_queries_keep_the_first_release_format() {
        let mut query = definition();
        query.name_new_journal();
        let stored: Value = serde_json::from_slice(&query.encode().unwrap()).unwrap();
        assert_eq!((&stored["format"], stored.get("dialect")), (&json!(1), None));
        assert_eq!(query.journal_name(), format!(".journal-{}", query.task));

        let context = Context::new(Dialect::STANDARD).with_parameters("[1]");
        query.set_statement("CREATE …;".into(), &context);
        assert!(query.needs_protected_journal());
        query.name_new_journal();
        assert!(!query.needs_protected_journal() && query.journal_name().starts_with(".state-"));
        let stored = query.encode().unwrap();
        assert!(decode_definition::<Value>("k", &stored, FORMAT, "query").is_err());
        let mut first_plan = context;
        first_plan.needs_first_plan = true;
        assert_eq!(Definition::decode("k", &stored).unwrap().context(), first_plan);
    }

    #[test]
    fn earlier_releases_neither_read_a_second_plan_nor_delete_its_streams() {
        let mut query = definition();
        query.set_statement("CREATE …;".into(), &Context::new(Dialect::STANDARD));
        query.name_new_journal();
        let schema = json!({"kind": "stream", "columns": [{"name": "id", "type": "BIGINT"}]});
        let schemas = BTreeMap::from([("rides".to_owned(), serde_json::from_value(schema).unwrap())]);
        query.set_plan(Some(SecondPlan { schemas: schemas.clone() }));
        assert!(query.needs_protected_journal());
        query.name_new_journal();
        for name in [query.journal_name(), query.push_results_name()] {
            assert!(
                [".journal-", ".state-", ".results-"].iter().all(|known| !name.starts_with(known)),
                "{name}"
            );
        }
        let stored = query.encode().unwrap();
        assert!(decode_definition::<Value>("k", &stored, DIALECT_FORMAT, "query").is_err());
        let context = Definition::decode("k", &stored).unwrap().context();
        assert_eq!((context.schemas, context.needs_first_plan), (schemas, false));
    }

    #[test]
    fn definition_preserves_unknown_fields_of_later_releases() {
        let stored = definition();
        assert_eq!(Definition::decode("k", &stored.encode().unwrap()).unwrap(), stored);
        let mut written: Value = serde_json::from_slice(&stored.encode().unwrap()).unwrap();
        written["colour"] = json!("blue");
        let mut read = Definition::decode("k", written.to_string().as_bytes()).unwrap();
        read.intent.want(DesiredState::Paused);
        let again: Value = serde_json::from_slice(&read.encode().unwrap()).unwrap();
        assert_eq!((&again["colour"], &again["wanted"]), (&json!("blue"), &json!("paused")));
    }
}
