//! Gives syntax trees their meaning: resolves names, checks types and builds the [plan](crate::logical::select).
//!
//! A statement has the meaning that its [rules](hstream_query::engine::Rules) give it.

mod array_arguments;
mod array_literal;
mod batch;
mod bound;
mod call;
mod catalog;
mod change_key;
mod coercion;
mod corrections;
mod declaration;
mod derived;
mod description;
mod determined;
mod dialect_hint;
mod differences;
mod expected_types;
mod expression;
mod from;
mod full_years;
mod grouping;
mod grouping_sets;
pub(crate) mod identity;
mod inference;
mod insert;
mod insert_select;
mod items;
mod joins;
mod json_operands;
mod labels;
mod lists;
mod literal;
mod names;
mod operation;
mod options;
mod order;
mod over;
mod parameter_values;
mod parameters;
mod prepared_read;
mod purpose;
mod query;
mod result_types;
mod revisions;
mod row_objects;
mod schemas;
mod scope;
mod select;
mod series;
mod session_json;
mod session_literal;
mod session_values;
mod set_functions;
mod sets;
mod statement;
mod strict;
mod subqueries;
mod surprises;
pub(crate) mod table;
mod tables;
mod time_literal;
mod tuple_functions;
mod visible;
mod whole_row;
mod window;
mod zone_calls;
mod zone_casts;

use crate::logical::query::Blocks;
use crate::logical::select::Select;
use crate::syntax::check_stored_size;
use crate::syntax::{ast::Setting, with_cursor, with_either_quantifier};
pub(crate) use catalog::relation;
pub(crate) use declaration::check_record;
pub(crate) use description::describe;
use hstream_query::engine::{
    Action, Context, Query, QueryCreation, QueryTarget, Release, Schema, Source, SqlError, feature,
};
pub(crate) use prepared_read::{is_view_read, view_read};
pub(crate) use purpose::Purpose;
pub(crate) use query::MAX_SOURCES;
use scope::Binder;

/// Parses and binds one statement.
pub(crate) fn statement(text: &str, context: &Context) -> Result<Action, SqlError> {
    if let Some(batch) = batch::statement(text, context) {
        return batch;
    }
    let bind = |text: &str, context: &Context| {
        with_either_quantifier(text, context.rules(), |cursor, source| {
            if let Some(statement) = cursor.table_statement(|name| context.tables.contains_key(name))?
                && let Some(action) = table::statement(statement, source, context)?
            {
                return Ok(action);
            }
            let statement = cursor.statement()?;
            let mut binder = Binder::new(source, context)?;
            let action = binder.statement(statement)?;
            if !can_be_long(&action) {
                check_stored_size(text)?;
            }
            if context.waits
                && !context.is_strict
                && matches!(action, Action::CreateQuery(QueryCreation { into: QueryTarget::Stream, .. }))
            {
                return Err(source.error(
                    0,
                    "a continuous query has no outcome: with WAIT, INSERT … SELECT needs a table and no EMIT",
                ));
            }
            binder.check_parameters().map(|()| action)
        })
    };
    bind(text, context).map_err(|error| dialect_hint::explain(error, text, context, bind))
}

/// Whether a statement only reads or appends, so that no node ever stores its text.
fn can_be_long(action: &Action) -> bool {
    matches!(
        action,
        Action::Select { emits: false, .. }
            | Action::Insert { .. }
            | Action::Explain(_)
            | Action::DescribeSelect(_)
    )
}

/// Binds the text of a query that [`statement()`] returned earlier.
pub(crate) fn blocks(query: &Query, context: &Context, purpose: Purpose) -> Result<Blocks, SqlError> {
    if table::is_table(query) {
        return table::blocks(query, context);
    }
    bind_query(query, context, purpose, |_, blocks| blocks)
}

/// Returns the columns of a query's result, or `None` if they depend on the records.
pub(crate) fn result_schema(query: &Query, context: &Context) -> Result<Option<Schema>, SqlError> {
    if table::is_table(query) {
        return Ok(Some(Schema::clone(&table::plan(&query.text)?.schema)));
    }
    bind_query(query, context, Purpose::Read, |binder, blocks| {
        let mut names = blocks.root.columns()?;
        names.extend(blocks.change_column);
        Some(binder.result_schema(&names))
    })
}

fn bind_query<T>(
    query: &Query,
    context: &Context,
    purpose: Purpose,
    result: impl Fn(&Binder<'_>, Blocks) -> T,
) -> Result<T, SqlError> {
    if query.is_view {
        check_stored_size(&query.text)?;
    }
    let source_columns = context.sources.iter().map(|source| match source {
        Source::View { query, context } | Source::TableLog { query, context, .. } => {
            blocks(query, context, Purpose::View).map(|view| view.root.columns())
        }
        Source::ViewRows { columns, .. } => {
            Ok(Some(columns.clone()).filter(|all| !all.is_empty() && all.iter().all(|name| name != "*")))
        }
        _ => Ok(None),
    });
    let source_columns = source_columns.collect::<Result<Vec<_>, _>>()?;
    with_either_quantifier(&query.text, context.rules(), |cursor, source| {
        let select = cursor.select()?;
        cursor.end()?;
        let mut binder = Binder::new(source, context)?;
        if cursor.rules != binder.rules {
            binder.require(0, feature::SIGNED_QUANTIFIER)?;
        }
        binder.source_columns.clone_from(&source_columns);
        binder.is_stream =
            Some(context.sources.iter().map(|source| matches!(source, Source::Stream { .. })).collect());
        let (mut blocks, _) = binder.query(&select, if query.is_view { Purpose::View } else { purpose })?;
        if let Some(grouping) = &mut blocks.root.select.grouping {
            grouping.has_lag_clock = binder.rules.lag_clock;
        }
        Ok(result(&binder, blocks))
    })
}

/// Like [`blocks()`], for a query that is a single `SELECT`.
pub(crate) fn select(query: &Query, context: &Context, purpose: Purpose) -> Result<Select, SqlError> {
    blocks(query, context, purpose).map(|blocks| blocks.root.select)
}

/// Returns the name and the text of each result column.
pub(crate) fn columns(query: &Query, context: &Context) -> Result<Vec<(String, String)>, SqlError> {
    if table::is_table(query) {
        let schema = table::plan(&query.text)?.schema;
        return Ok(schema
            .columns
            .iter()
            .map(|column| (column.name.clone(), column.data_type.clone()))
            .collect());
    }
    let Blocks { root, change_column, .. } = blocks(query, context, Purpose::Read)?;
    let mut columns = with_either_quantifier(&query.text, context.rules(), |cursor, source| {
        Ok(items::described(&*cursor.select()?, source, &root.select))
    })?;
    columns.extend(change_column.map(|name| (name, "CHANGE_COLUMN".to_owned())));
    Ok(columns)
}

/// Returns the function with the latest release that a continuous query or one of its views calls.
pub(crate) fn newest_function(own: &Blocks, context: &Context) -> Option<(&'static str, Release)> {
    let of_views = context.sources.iter().filter_map(|source| match source {
        Source::View { query, context } => {
            newest_function(&blocks(query, context, Purpose::Stream).ok()?, context)
        }
        _ => None,
    });
    of_views.chain(own.newest_function).max_by_key(|(_, release)| *release)
}

/// Whether a query has an `EMIT` clause.
pub(crate) fn emits(query: &Query, context: &Context) -> bool {
    with_either_quantifier(&query.text, context.rules(), |cursor, _| Ok(cursor.select()?.emit.is_some()))
        .unwrap_or(false)
}

/// Returns the parts of a query's text that its state depends on: all tokens but the options that can change with the
/// state kept.
pub(crate) fn canonical_text(query: &Query, context: &Context) -> Result<String, SqlError> {
    if table::is_table(query) {
        return Ok(query.text.clone());
    }
    with_either_quantifier(&query.text, context.rules(), |cursor, source| {
        let select = cursor.select()?;
        let is_trailing = |setting: &&Setting| {
            matches!(source.token(setting.at - 1), "(" | ",") && source.token(setting.at + 1) == "="
        };
        let options: Vec<&Setting> = select.options.iter().filter(is_trailing).collect();
        // The options start with `WITH (`.
        let end = options.first().map_or(select.tokens.end, |first| first.at - 2);
        let is_stored = |setting: &&&Setting| {
            ["TIME_ZONE", "OFFSET", "CHANGE_COLUMN", "CHANGE_KEY"]
                .iter()
                .any(|name| name.eq_ignore_ascii_case(&setting.name))
        };
        let stored = options
            .iter()
            .filter(is_stored)
            .map(|setting| source.compact(setting.at..setting.value.tokens.end));
        Ok(stored.fold(source.compact(0..end), |text, option| text + " " + &option))
    })
}

/// Returns the identity of an aggregate or a `GROUP BY` value from its text in stored state.
pub(crate) fn identity_of(text: &str) -> Option<String> {
    let context = Context::of_stored_text();
    let identity = with_cursor(text, context.rules(), |cursor, source| {
        let value = cursor.expression()?;
        cursor.end()?;
        Binder::new(source, &context)?.stored_identity(&value)
    });
    identity.ok()
}

/// Binds an expression without columns, and without the checks that refuse an operation that always fails.
#[cfg(test)]
pub(crate) fn constant(text: &str) -> Result<crate::expressions::Expression, SqlError> {
    let context = Context::latest();
    with_cursor(text, context.rules(), |cursor, source| {
        let value = cursor.expression()?;
        cursor.end()?;
        let mut binder = Binder::new(source, &context)?;
        binder.rules.checks_types = false;
        binder.without_columns(&value).map(|bound| bound.expression)
    })
}

#[cfg(test)]
mod tests;
