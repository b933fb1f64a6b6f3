//! The stored definition of a query: its statement, sources, outputs and desired state.

use super::captured::Captured;
use super::change_log::ChangeLog;
use super::followed::LogInput;
use super::inputs::{Input, StreamInput, ViewCopy, context_sources, flatten, parse_stored, protected_names};
use super::release::StoredRelease;
use super::versions::fields::{SecondPlan, earliest_format};
use crate::store::{FIRST_LSN, Lsn, ShardId};
use crate::stream::StreamId;
use crate::task::{DesiredState, Intent, TaskDefinition, new_task, producer};
use hstream_query::Engine;
use hstream_query::engine::{Context, FeatureNames, IndexDefinition, Options, Query, Schema, SqlError};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

/// Key prefix of all definitions.
pub(crate) const DEFINITIONS: &str = "query/def/";
/// Key prefix of the checkpoints of queries.
const TASKS: &str = "query/task/";
/// Prefix of the names of push queries. Clients cannot use such names.
pub(crate) const PUSH_QUERIES: &str = ".push-";
/// Name prefix that clients use for temporary queries and their streams.
pub(in crate::query) const TEMPORARY: &str = "cli_generated_";

/// A query as it is stored. Only its owner writes it. [`versions`](super::versions) interprets its version fields.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Definition {
    pub(super) format: u32,
    /// The query name.
    pub id: String,
    /// The statement as the user wrote it.
    pub sql: String,
    /// The dialect of the statement and of the state. `None` is dialect 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) dialect: Option<u32>,
    /// The values of the statement's parameters, as in [`Context::parameters`].
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(super) parameters: String,
    /// See [`Context::chose_first_dialect`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) chose_first_dialect: bool,
    /// The first release that has all functions of the statement and of its views. `None` is release 0.6.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(in crate::query) release: Option<StoredRelease>,
    /// `None` if the query has the first plan.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) second_plan: Option<SecondPlan>,
    /// The planner features that the statement uses, as in [`Context::features`].
    #[serde(default, skip_serializing_if = "FeatureNames::is_empty")]
    pub(in crate::query) features: FeatureNames,
    /// Only in the stored form: the features of each of [`Definition::all_copies`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) view_features: Vec<FeatureNames>,
    /// Only in the stored form: the log of each of them that is a followed table.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) view_logs: Vec<Option<LogInput>>,
    /// The release of the time zone rules that all nodes had when the state began, if the statement names a zone that
    /// has changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) zone_rules: Option<String>,
    /// Whether a column's new type has made the statement take dates in UTC. The next `CREATE OR REPLACE` resets it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) has_moved_to_utc: bool,
    /// An effect of the last `CREATE` that its user may not expect, as a sentence.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub notice: Option<String>,
    /// The notice of the last replacement that has lost state. It remains until a rebuild from whole streams.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state_loss: Option<String>,
    /// The distinct source streams in statement order, including those behind views.
    pub sources: Vec<Source>,
    /// The meaning of each name in the statement. It is empty if they are all streams.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) inputs: Vec<Input>,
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
    /// The indexes of a table or a view. An earlier release keeps the list, and runs the query without them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) indexes: Vec<IndexDefinition>,
    /// The change log of a table, while queries follow it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) change_log: Option<ChangeLog>,
    /// Set for a table that follows its source, or that was created over a captured stream.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(in crate::query) captured: Option<Captured>,
    /// Whether a table's stream may have echoes of statements. A release without outcomes would apply them as new
    /// changes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(in crate::query) has_echoes: bool,
    /// The option `HOLD_RECORDS`. The statement is stored without it, so that earlier releases can run the query.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub holds_records: bool,
    /// The numbers of dropped changes by reason, at the last `ALTER TABLE … CLEAR WARNINGS`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(in crate::query) cleared_rows: BTreeMap<String, u64>,
    /// The time of the last `RESUME QUERY` with `SKIP_ERRORS`, in milliseconds since 1970. It is the maximum if the
    /// statement itself has that option.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) errors_skipped_ms: Option<u64>,
    /// The dead-letter stream for records that fail, if configured.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dead_letters: Option<Target>,
    /// The journal stream.
    pub journal: StreamId,
    /// The name of that stream, unless it follows from `task`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) protected_journal: Option<String>,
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

/// The columns and the traits of a query's result, once they are computed. A clone is empty, because definitions are
/// cloned to be changed.
#[derive(Debug, Default)]
pub(crate) struct CachedSchema(
    pub OnceLock<Option<Arc<Schema>>>,
    pub OnceLock<Option<Arc<hstream_query::engine::Relation>>>,
    pub OnceLock<hstream_query::engine::ViewTraits>,
);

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
    /// The first batch to read in each shard, unless the journal has a later position. Empty if only a followed table
    /// reads it.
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
            format: earliest_format(is_push(&id)),
            id,
            sql: String::new(),
            dialect: None,
            parameters: String::new(),
            chose_first_dialect: false,
            release: None,
            second_plan: None,
            features: FeatureNames::new(),
            view_features: Vec::new(),
            view_logs: Vec::new(),
            zone_rules: None,
            has_moved_to_utc: false,
            notice: None,
            state_loss: None,
            sources: Vec::new(),
            inputs: Vec::new(),
            generation: 0,
            result: Target { name: String::new(), stream: StreamId(0), made: None },
            is_view: false,
            is_table: false,
            indexes: Vec::new(),
            change_log: None,
            captured: None,
            has_echoes: false,
            holds_records: false,
            cleared_rows: BTreeMap::new(),
            errors_skipped_ms: None,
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

    /// Keeps only the name, the result and the desired state.
    pub(in crate::query) fn without_statement(&self) -> Definition {
        let context = Context::new(self.context().dialect);
        let mut bare = Definition::new(self.id.clone(), String::new(), &context, self.created_ms);
        (bare.result, bare.is_view) = (self.result.clone(), self.is_view);
        (bare.intent, bare.terminated) = (self.intent, self.terminated);
        bare
    }

    /// Whether the query maintains a table.
    pub fn is_table(&self) -> bool {
        self.is_table
    }

    /// Returns the stream of changes that a table has under its own name, unless it follows another stream.
    pub fn own_stream(&self) -> Option<&Source> {
        self.sources.first().filter(|source| self.is_table && source.name == self.result.name)
    }

    /// Parses the statement in its own context, and returns its `SELECT` and options. Names lack the query's namespace.
    pub(in crate::query) fn parse(&self, engine: &dyn Engine) -> Result<(Query, Options), SqlError> {
        parse_stored(engine, &self.sql, &self.context())
    }

    /// Returns the settings with which the statement must be planned.
    pub(in crate::query) fn plan_context(&self, engine: &dyn Engine) -> Result<Context, SqlError> {
        let mut context = self.context();
        (context.generation, context.sources) =
            (self.generation, context_sources(engine, &self.inputs, &self.features)?);
        context.skips_errors_before_ms = self.skips_errors_before_ms();
        context.captured = self.captured_input();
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

    /// Whether this is a table, or reads only tables, directly or through views.
    pub(in crate::query) fn reads_only_tables(&self) -> bool {
        self.is_table || (!self.inputs.is_empty() && self.inputs.iter().all(Input::is_of_tables))
    }

    /// Lists the names in the statement, and whether each is a view or a table rather than a stream.
    pub(crate) fn named_sources(&self) -> Vec<(&str, bool)> {
        if self.inputs.is_empty() {
            return self.sources.iter().map(|source| (source.name.as_str(), false)).collect();
        }
        let streams =
            self.inputs.iter().filter_map(Input::as_stream).map(|stream| (stream.name.as_str(), false));
        streams.chain(self.copies().map(|view| (view.name.as_str(), true))).collect()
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

    /// Whether the statement has created its stream with `DURATION = UNLIMITED`, which the stored text lacks.
    pub(crate) fn keeps_results(&self) -> bool {
        matches!(self.result.made, Some((_, 0, _)))
    }

    /// Whether the query is being deleted.
    pub fn is_deleted(&self) -> bool {
        self.intent.wanted == DesiredState::Deleted
    }

    /// Returns the key of a query's definition.
    pub fn key(id: &str) -> String {
        format!("{DEFINITIONS}{id}")
    }

    /// Returns the key prefix of the query's checkpoints.
    pub fn saved(&self) -> String {
        format!("{TASKS}{}/", self.task)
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
        self.journal_name() == stream
            || self.change_log_name() == stream
            || (self.is_push() && self.result.name == stream)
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
