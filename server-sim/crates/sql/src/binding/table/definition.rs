//! Binds `CREATE TABLE`.

use super::row_expression::{is_volatile, over_table, quoted};
use super::source_options::{FOLLOW_SOURCE, INPUT, is_source_option};
use crate::binding::options::{Configurable, is_unlimited_time};
use crate::binding::scope::Binder;
use crate::expressions::Expression;
use crate::logical::feature_use::FeatureUse;
use crate::logical::query::Blocks;
use crate::logical::table::{TableColumn, TablePlan};
use crate::syntax::ast::{Located, Setting};
use crate::syntax::check_stored_size;
use crate::syntax::suggest::{listed, nearest};
use crate::syntax::table::{CreateTable, TableStatement};
use crate::syntax::text_cache::TextCache;
use crate::syntax::{HOLD_RECORDS, Source, with_cursor};
use crate::values::Type;
use crate::values::declared::DeclaredColumn;
use chrono::Utc;
use hstream_query::engine::{Cause, Context, Options, Query, Rules, Schema, SchemaKind, SqlError, feature};
use hstreamdb_proto::sql_error::SqlState;
use std::sync::Arc;
use std::time::Duration;

/// The first three configure the table's own stream.
const OPTIONS: [&str; 5] = ["SHARDS", "REPLICATE", "DURATION", "DEAD_LETTER_STREAM", "CHANGE_COLUMN"];

/// Whether a query is the definition of a table.
pub(crate) fn is_table(query: &Query) -> bool {
    query.text.get(.."CREATE".len()).is_some_and(|word| word.eq_ignore_ascii_case("CREATE"))
}

/// Binds the stored statement of a table.
pub(crate) fn plan(text: &str) -> Result<TablePlan, SqlError> {
    with_definition(text, |table, source| bind(table, source).map(|(plan, ..)| plan))
}

/// Like [`plan`], from a cache. Binding a definition takes longer than binding a statement that changes one row.
pub(super) fn cached_plan(text: &str) -> Result<Arc<TablePlan>, SqlError> {
    static PLANS: TextCache<Result<Arc<TablePlan>, SqlError>> = TextCache::new();
    // A computed default can be far larger than its text.
    let default_bytes = |column: &TableColumn| match &column.default {
        Some(Expression::Constant(value)) => value.text_bytes(),
        _ => 0,
    };
    let is_small =
        |table: &Arc<TablePlan>| table.columns.iter().map(default_bytes).sum::<usize>() <= text.len();
    PLANS.get(text, || plan(text).map(Arc::new), |bound| bound.as_ref().is_ok_and(is_small))
}

/// Binds the query of a table. The root block selects the table's columns.
pub(crate) fn blocks(query: &Query, context: &Context) -> Result<Blocks, SqlError> {
    let table = plan(&query.text)?;
    let features = FeatureUse::new(context);
    if !features.try_use(feature::TABLE) {
        return Err(SqlError {
            class: "Bind",
            at: None,
            text: "a table needs release 0.7 on every node".to_owned(),
        });
    }
    if table.source.is_written && !features.try_use(feature::SOURCE_OPTIONS) {
        return Err(Cause::Release.error("this table needs release 0.8 on every node"));
    }
    let columns: Vec<String> =
        table.schema.columns.iter().map(|column| format!("{0} AS {0}", quoted(&column.name))).collect();
    let (mut blocks, _) = over_table(&table, &columns.join(", "), "", Context::latest())?;
    blocks.root.select.query = query.clone();
    (blocks.features, blocks.table) = (features, Some(table));
    Ok(blocks)
}

/// Parses the stored statement of a table.
pub(crate) fn with_definition<T>(
    text: &str,
    read: impl FnOnce(&CreateTable, &Source<'_>) -> Result<T, SqlError>,
) -> Result<T, SqlError> {
    check_stored_size(text)?;
    with_cursor(text, Rules::LATEST, |cursor, source| match cursor.table_statement(|_| false)? {
        Some(TableStatement::Create { table, .. }) => read(&table, source),
        _ => Err(source.error(0, "expected CREATE TABLE with a column list")),
    })
}

/// The meaning of a definition depends only on its text, so it cannot have parameters.
pub(super) fn bind(
    table: &CreateTable,
    source: &Source<'_>,
) -> Result<(TablePlan, Query, Options), SqlError> {
    let name = table.target.name.clone();
    let mut binder = Binder::new(source, &Context::latest())?;
    let schema = binder.declaration(&table.columns, SchemaKind::Table)?;
    if schema.primary_key.is_empty() {
        let message = format!(
            "a table needs a PRIMARY KEY; for rows without one, use CREATE STREAM {} (…) with the same columns",
            source.token(table.target.at)
        );
        return Err(binder.error(table.target.at, message));
    }
    if table.follows.as_ref() == Some(&name) {
        return Err(
            binder.error(table.tail.start, "a table needs another name than the stream that it follows")
        );
    }
    let options = binder.table_options(table, &schema)?;
    let mut columns = Vec::new();
    for (column, written) in schema.columns.iter().zip(&table.columns.columns) {
        let declared = DeclaredColumn::try_from(column).map_err(|why| binder.error(written.at, why))?;
        let types = declared.types();
        if schema.primary_key.contains(&column.name)
            && (types.may_be(Type::Json) || types.may_be(Type::Interval))
        {
            let message = format!("a column of type {} cannot be part of a primary key", column.data_type);
            return Err(binder.error(written.at, message));
        }
        let default =
            written.default.as_ref().map(|value| binder.column_default(value, &declared)).transpose()?;
        columns.push(TableColumn { declared, default, is_kept: true });
    }
    let key = schema.primary_key.iter().filter_map(|name| schema.position(name, true)).collect();
    let query = Query {
        text: source.text(&table.tokens).to_owned(),
        sources: vec![table.follows.clone().unwrap_or_else(|| name.clone())],
        is_grouped: false,
        is_view: true,
    };
    let source = binder.source_options(table, &mut columns)?;
    let follows = table.follows.clone();
    let change_column = binder.change_column.take();
    Ok((
        TablePlan { name, schema: Arc::new(schema), columns, key, follows, change_column, source },
        query,
        options,
    ))
}

impl Binder<'_> {
    fn table_options(&mut self, table: &CreateTable, schema: &Schema) -> Result<Options, SqlError> {
        let settings = || table.options.iter().filter(|setting| !is_source_option(setting));
        for Setting { at, name, .. } in settings() {
            let name = name.to_ascii_uppercase();
            let message = match (OPTIONS.iter().position(|known| *known == name), &table.follows) {
                (None, _) => {
                    format!(
                        "a table has no option {name}: expected {}{}",
                        listed(&OPTIONS),
                        nearest(&name, OPTIONS.into_iter().chain([HOLD_RECORDS, INPUT, FOLLOW_SOURCE]))
                    )
                }
                (Some(..3), Some(stream)) => {
                    format!("{name} is for a table with its own stream, and this one follows {stream}")
                }
                _ => continue,
            };
            return Err(self.error(*at, message));
        }
        let (unlimited, others): (Vec<&Setting>, Vec<&Setting>) =
            settings().partition(|setting| is_unlimited_time(setting));
        let mut options = self.options(others, Configurable::default())?;
        for setting in unlimited {
            if options.duration.replace(Duration::ZERO).is_some() {
                return Err(
                    self.error(setting.at, SqlState::DuplicateColumn.fault("DURATION is given twice"))
                );
            }
        }
        self.check_stream_options(&table.options, &options)?;
        if let Some(name) = self.change_column.as_ref().filter(|name| schema.position(name, false).is_some())
        {
            let message =
                format!("CHANGE_COLUMN names the field {name} of the changes, which cannot also be a column");
            return Err(self.error(table.tail.start, message));
        }
        Ok(Options { from_earliest: true, ..options })
    }

    /// Binds `DEFAULT`. Every copy of the table must compute the same value.
    pub(super) fn column_default(
        &mut self,
        value: &Located,
        column: &DeclaredColumn,
    ) -> Result<Expression, SqlError> {
        (self.is_postgres, self.is_definition) = (true, true);
        let at = value.tokens.start;
        let bound = self.without_columns(value)?;
        let expression = self.zoned_for(at, bound, column.data_type)?.expression;
        if !expression.columns().is_empty() || is_volatile(&expression) {
            return Err(self.error(at, "a DEFAULT must be a constant, or be computed from NOW()"));
        }
        if !expression.uses_now() {
            let constant = self.assigned(value, column)?;
            if self.rules.session.checks_meaning {
                let mut stored = Binder::new(self.source, &Context::latest())?;
                let stored = stored
                    .assigned(value, column)
                    .ok()
                    .and_then(|stored| self.narrowed_value(column, stored).ok());
                if stored.as_ref() != Some(&constant) {
                    self.refuse_in_definition(
                        at,
                        "this DEFAULT",
                        "write a plain literal, and bytes as '\\x…'",
                    )?;
                }
            }
            return Ok(Expression::Constant(constant));
        }
        let checked =
            TableColumn { declared: column.clone(), default: Some(expression.clone()), is_kept: true };
        checked.default_at(Utc::now()).map(|_| expression).map_err(|why| self.bind_error(at, why))
    }
}
