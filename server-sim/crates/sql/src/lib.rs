//! The server's SQL engine. It parses statements and turns rows into results, independently of storage and the server.
//!
//! Each stage is a folder, and imports only the stages above it in this table. `tests/stages.rs` checks that.
//!
//! | Stage | Contents |
//! | --- | --- |
//! | `values` | SQL values, and their encoding in records. |
//! | `state` | The parts that stateful code shares: the encoding of keys and state, the changes of a step, and the watermark. |
//! | `expressions` | Expression trees with their evaluation and types, scalar functions, aggregates and window shapes. |
//! | `catalog` | The relations and functions of PostgreSQL's catalog. |
//! | `syntax` | Parses text into syntax trees. |
//! | `logical` | The logical plan of a query, of each `SELECT` in it, and of each operator. |
//! | `binding` | Resolves names, checks types, and turns a syntax tree into a logical plan. |
//! | `operators` | Projection, grouping, joins, window functions and sorting, and the pipeline that connects them. |
//! | `planning` | Turns a logical plan into a pipeline of operators. |
//! | `execution` | Runs a `SELECT` once, over a view or over stored records, and explains queries. |
//!
//! A continuous `SELECT` over one stream needs no pipeline: it is a single operator.
//!
//! `docs/reference/sql/differences.md` lists the differences from PostgreSQL and from the upstream server.
#![forbid(unsafe_code)]

mod binding;
mod catalog;
mod execution;
mod expressions;
mod logical;
mod operators;
mod planning;
mod state;
mod syntax;
#[cfg(test)]
mod testing;
mod values;

use binding::Purpose;
use execution::{explain, stored_read, view_read};
use expressions::functions;
use hstream_query::engine::{
    Action, Binding, Conformer, Context, Description, Dialect, Engine, FeatureNames, FiniteQuery,
    FunctionInfo, IndexedSource, Operator, Outline, Partitioner, Query, Relation, Release, Replacement,
    RowSet, Schema, SchemaKind, SqlError, TableInfo, TableSchema, ViewFetch, ViewQueries, Words, feature,
};
use hstreamdb_proto::sql_error::Fault;
use logical::query::VIEW_NEEDS_GROUPS;
use operators::group_by::{self, GroupBy};
use operators::limit::Limit;
use operators::pipeline::Continuous;
use operators::projection::Projection;
use operators::results::refused;
use std::sync::Arc;
use syntax::text_cache::TextCache;

/// Maximum size of the rows of a `SELECT` without a source.
const MAX_CONSTANT_BYTES: usize = 16 << 20;

/// The SQL implementation of [`Engine`].
#[derive(Debug, Clone, Copy, Default)]
pub struct Sql;

#[deny(clippy::missing_trait_methods)]
impl Engine for Sql {
    fn version(&self) -> String {
        format!("hstream-sql {}", env!("CARGO_PKG_VERSION"))
    }

    fn dialect(&self) -> Dialect {
        Dialect::STANDARD
    }

    fn parse(&self, text: &str, context: &Context) -> Result<Action, SqlError> {
        binding::statement(text, context).and_then(execution::table::with_reads)
    }

    fn plan(&self, query: &Query, context: &Context) -> Result<Box<dyn Operator>, SqlError> {
        let mut blocks = binding::blocks(query, context, Purpose::Stream)?;
        let is_pipeline = planning::is_pipeline(&blocks, context);
        if !is_pipeline {
            planning::check_whole_records(&mut blocks.root, context);
        }
        let limit = blocks.root.select.limit.filter(|_| !query.is_view);
        let operator: Box<dyn Operator> = if let Some(table) = blocks.table {
            Box::new(execution::table::OwnedTable::new(table, context))
        } else if is_pipeline {
            let (pipeline, schedule) = planning::continuous(blocks, context)?;
            Box::new(Continuous::new(pipeline, schedule, view_read::read))
        } else if blocks.root.select.grouping.is_some() {
            Box::new(GroupBy::new(blocks.root.select, binding::identity_of).with_reader(view_read::read))
        } else if query.is_view {
            return Err(refused(VIEW_NEEDS_GROUPS));
        } else {
            Box::new(Projection::of_select(blocks.root.select))
        };
        let operator: Box<dyn Operator> = match limit {
            Some(limit) => Box::new(Limit::new(operator, limit)),
            None => operator,
        };
        Ok(execution::field_watch::watched(operator, query, context))
    }

    fn is_pipeline(&self, query: &Query, context: &Context) -> bool {
        binding::blocks(query, context, Purpose::Stream)
            .is_ok_and(|blocks| planning::is_pipeline(&blocks, context))
    }

    fn is_view_read(&self, select: &Query, context: &Context) -> bool {
        binding::is_view_read(select, context)
    }

    fn describe_plan(&self, query: &Query, context: &Context) -> Result<String, SqlError> {
        explain::describe(query, context)
    }

    fn columns(&self, query: &Query, context: &Context) -> Result<Vec<(String, String)>, SqlError> {
        binding::columns(query, context)
    }

    fn key_columns(&self, view: &Query, context: &Context) -> Result<Option<Vec<String>>, SqlError> {
        binding::blocks(view, context, Purpose::View).map(|blocks| planning::key_columns(&blocks, context))
    }

    fn keeps_groups(&self, old: (&Query, &Context), new: (&Query, &Context)) -> bool {
        if self.is_pipeline(old.0, old.1) || self.is_pipeline(new.0, new.1) {
            let [old_text, new_text] =
                [old, new].map(|(query, context)| binding::canonical_text(query, context).ok());
            return old_text.is_some()
                && old_text == new_text
                && old.1.parameters == new.1.parameters
                && old.1.has_same_plan(new.1)
                && planning::follows_with_ttl(old.0, old.1) == planning::follows_with_ttl(new.0, new.1);
        }
        let [old, new] = [old, new].map(|(query, context)| binding::select(query, context, Purpose::Stream));
        old.ok().zip(new.ok()).is_some_and(|(old, new)| group_by::keeps_groups(&old, &new))
    }

    fn evaluate(&self, select: &Query, context: &Context) -> Result<Box<dyn RowSet>, SqlError> {
        let blocks = binding::blocks(select, context, Purpose::Read)?;
        let rows = if blocks.is_simple() {
            view_read::run(blocks.root.select, None, MAX_CONSTANT_BYTES)
        } else {
            let query = stored_read::query(select, context, MAX_CONSTANT_BYTES)?;
            stored_read::evaluate(query, MAX_CONSTANT_BYTES)
        };
        Ok(execution::surprises::with_surprises(rows?, &blocks.surprises))
    }

    fn plan_finite(
        &self,
        select: &Query,
        context: &Context,
        max_bytes: usize,
    ) -> Result<Box<dyn FiniteQuery>, SqlError> {
        stored_read::query(select, context, max_bytes)
    }

    fn functions(&self) -> Vec<FunctionInfo> {
        functions::infos()
    }

    fn default_dialect(&self) -> Dialect {
        self.dialect()
    }

    fn release(&self) -> Release {
        Release::CURRENT
    }

    fn features(&self) -> FeatureNames {
        feature::supported()
    }

    fn bind(&self, query: &Query, context: &Context) -> Result<Binding, SqlError> {
        planning::bind(query, context)
    }

    fn outline(&self, text: &str) -> Result<Arc<Outline>, SqlError> {
        static OUTLINES: TextCache<Result<Arc<Outline>, SqlError>> = TextCache::of_short_texts();
        OUTLINES.get(text, || syntax::outline(text).map(Arc::new), Result::is_ok)
    }

    fn prepared_change(&self, context: &Context) -> Option<Action> {
        binding::table::prepared_change(context)
    }

    fn syntax_features(&self, text: &str) -> FeatureNames {
        FeatureNames::from_iter(
            syntax::public_schema::is_named_in(text).then(|| feature::PUBLIC_SCHEMA.0.to_owned()),
        )
    }

    fn words(&self, text: &str) -> Words {
        static WORDS: TextCache<Words> = TextCache::of_short_texts();
        WORDS.get(text, || syntax::words::words(text), |_| true)
    }

    fn result_schema(&self, query: &Query, context: &Context) -> Result<Option<Schema>, SqlError> {
        binding::result_schema(query, context)
    }

    fn describe(&self, text: &str, context: &Context, views: &ViewQueries) -> Result<Description, SqlError> {
        binding::describe(text, context, views)
    }

    fn catalog_yields(&self, name: &str) -> bool {
        catalog::objects::yields(name)
    }

    fn plain_spelling(&self, text: &str) -> Option<String> {
        syntax::spelling::plain_spelling(text)
    }

    fn unqualified_name(&self, text: &str) -> Option<usize> {
        syntax::spelling::unqualified_name(text)
    }

    fn write_selected(
        &self,
        statement: &hstream_query::engine::TableStatement,
        result: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<String, SqlError> {
        execution::table::write_selected(statement, result, out)
    }

    fn relation(&self, name: &str, query: &Query, context: &Context) -> Option<Relation> {
        binding::relation(name, query, context).ok()
    }

    fn volatile_columns(&self, view: &Query, context: &Context) -> Result<Vec<String>, SqlError> {
        execution::index_plan::volatile_columns(view, context)
    }

    fn indexed_plan(
        &self,
        select: &Query,
        context: &Context,
        sources: &[Option<IndexedSource>],
    ) -> Option<String> {
        execution::index_plan::describe(select, context, sources)
    }

    fn check_record(&self, schema: &Schema, record: &bytes::Bytes) -> Result<(), Fault> {
        match schema.kind {
            SchemaKind::Table => operators::materialize::check_change(schema, record),
            _ => binding::check_record(schema, record),
        }
    }

    fn conformer(&self, schema: &Schema) -> Result<Conformer, SqlError> {
        execution::conformer::conformer(schema)
    }

    fn change_checker(&self, table: &Query) -> Result<Conformer, SqlError> {
        binding::table::plan(&table.text).map(operators::materialize::change_checker)
    }

    fn table(&self, query: &Query, _: &Context) -> Option<TableInfo> {
        let table = binding::table::is_table(query).then(|| binding::table::plan(&query.text))?.ok()?;
        let with_default = table.columns.into_iter().filter(|column| column.default.is_some());
        Some(TableInfo {
            schema: Schema::clone(&table.schema),
            follows: table.follows,
            default_columns: with_default.map(|column| column.declared.name).collect(),
            change_column: table.change_column,
            follows_source: table.source.is_followed,
            lineage: table.source.lineage,
        })
    }

    fn source_schema(&self, source: &TableSchema) -> Result<Schema, SqlError> {
        binding::table::source_schema(source)
    }

    fn migrated_table(
        &self,
        statement: &str,
        before: Option<&TableSchema>,
        after: &TableSchema,
    ) -> Result<String, SqlError> {
        binding::table::migrated(statement, before, after)
    }

    fn classifier(&self, table: &Query) -> Option<hstream_query::engine::Classifier> {
        binding::table::plan(&table.text).ok().map(operators::materialize::classifier)
    }

    fn partitioner(&self, table: &Query, change_column: Option<String>) -> Option<Partitioner> {
        binding::table::plan(&table.text)
            .ok()
            .map(|table| operators::materialize::partitioner(table, change_column))
    }

    fn view_fetches(&self, select: &Query, context: &Context) -> Vec<ViewFetch> {
        execution::view_fetch::fetches(select, context).unwrap_or_default()
    }

    fn copied_columns(&self, query: &Query, context: &Context) -> Vec<(String, Option<Vec<String>>)> {
        planning::copied_columns(query, context).unwrap_or_default()
    }

    fn withdrawal(&self, query: &Query, context: &Context) -> Option<hstream_query::engine::Withdrawal> {
        execution::replacement::withdrawal(query, context)
    }

    fn replacement(&self, old: (&Query, &Context), new: (&Query, &Context)) -> Replacement {
        execution::replacement::compare(old, new)
    }
}
