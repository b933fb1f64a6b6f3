//! Finds the rows and columns that a stored `SELECT` needs from each view.

use super::view_read::column_types;
use crate::binding::{self, Purpose};
use crate::logical::equalities::{candidates, stored_form};
use crate::logical::key_ranges::bounds;
use crate::planning::{self, ReadColumns, SourceFilter};
use crate::values::record::HIDDEN;
use crate::values::{Type, Types, Value};
use hstream_query::engine::{Context, Query, Schema, Source, SqlError, ViewFetch};
use std::collections::BTreeSet;

/// Maximum size of the constants for one view, which stays below the limit for parameters.
const MAX_PARAMETER_BYTES: usize = 1 << 20;

/// Returns one entry for each source. The view read that it describes gives a superset of the needed rows.
pub(crate) fn fetches(select: &Query, context: &Context) -> Result<Vec<ViewFetch>, SqlError> {
    if !context.sources.iter().any(|source| matches!(source, Source::ViewRows { .. })) {
        return Ok(vec![ViewFetch::default(); context.sources.len()]);
    }
    let read = planning::read_columns(&mut binding::blocks(select, context, Purpose::Read)?);
    // One fetch serves all uses of a view.
    let mut shared = context.clone();
    shared.streams_rows = false;
    let filters = planning::finite(select, &shared)?.filters;
    let of_source = |((source, name), read): ((&Source, &String), ReadColumns)| {
        let Source::ViewRows { index, columns } = source else { return ViewFetch::default() };
        let uses: Vec<&SourceFilter> = filters.iter().filter(|filter| filter.source == *index).collect();
        fetch(columns, &read, &uses, context.schemas.get(name).map(|schema| &**schema))
    };
    Ok(context.sources.iter().zip(&select.sources).zip(read).map(of_source).collect())
}

/// Describes the read of a view with these columns.
pub(super) fn fetch(
    columns: &[String],
    read: &ReadColumns,
    uses: &[&SourceFilter],
    schema: Option<&Schema>,
) -> ViewFetch {
    let (filter, parameters) = condition(uses, schema, columns);
    let items = match selected_columns(columns, read) {
        None => "*".to_owned(),
        Some(names) if names.is_empty() => "TRUE AS \"row\"".to_owned(),
        Some(names) => Vec::from_iter(names.iter().map(|name| selected(name))).join(", "),
    };
    ViewFetch { items, filter, parameters }
}

/// Those of a view's columns that a query reads. `None` stands for all.
pub(super) fn selected_columns(columns: &[String], read: &ReadColumns) -> Option<Vec<String>> {
    Some(read.as_ref()?.iter().filter(|name| is_column(columns, name)).cloned().collect())
}

fn is_column(columns: &[String], name: &str) -> bool {
    !name.starts_with(HIDDEN) && columns.iter().any(|column| column == name || column == "*")
}

/// The `WHERE` clause for the columns that every use of a view compares with constants, and its parameters.
fn condition(uses: &[&SourceFilter], schema: Option<&Schema>, columns: &[String]) -> (String, String) {
    let tested = |filter: &SourceFilter| {
        let columns = filter.condition.iter().flat_map(|condition| condition.columns());
        columns.filter_map(|column| filter.columns.get(column)?.field()).collect::<BTreeSet<String>>()
    };
    let mut tests = Vec::new();
    let mut lists = Vec::new();
    let mut bytes = 0;
    for name in
        uses.first().map(|filter| tested(filter)).iter().flatten().filter(|name| is_column(columns, name))
    {
        let [low, high] = range(uses, name, schema).unwrap_or_default();
        for (operator, parameter) in [("= ANY", constants(uses, name, schema)), (">= ", low), ("<= ", high)] {
            bytes += parameter.as_ref().map_or(0, String::len);
            if let Some(parameter) = parameter.filter(|_| bytes <= MAX_PARAMETER_BYTES) {
                lists.push(parameter);
                tests.push(format!("{} {operator}(${})", quoted(name), lists.len()));
            }
        }
    }
    match tests.is_empty() {
        true => Default::default(),
        false => (format!(" WHERE {}", tests.join(" AND ")), Value::array(lists).to_json()),
    }
}

/// The values that a column can have in a needed row, as a JSON array.
fn constants(uses: &[&SourceFilter], name: &str, schema: Option<&Schema>) -> Option<String> {
    let types = column_types(schema, name);
    let mut values = BTreeSet::new();
    for SourceFilter { columns, condition, .. } in uses {
        let column = columns.iter().position(|column| column.field().as_deref() == Some(name))?;
        for constant in candidates(&condition.clone()?.folded(), &[column])?.iter().flatten() {
            values.extend(parameter(&stored_form(constant, types)?, types));
        }
    }
    Some(Value::array(values).to_json())
}

/// The bounds of a declared key column as JSON, if the view has one use.
fn range(uses: &[&SourceFilter], name: &String, schema: Option<&Schema>) -> Option<[Option<String>; 2]> {
    let [SourceFilter { columns, condition: Some(condition), .. }] = uses else { return None };
    schema.filter(|schema| schema.is_declared() && schema.primary_key.contains(name))?;
    let column = columns.iter().position(|column| column.field().as_ref() == Some(name))?;
    let types = column_types(schema, name);
    Some(bounds(&condition.clone().folded(), column, types).map(|bound| parameter(&bound?, types)))
}

/// A constant as JSON. `None` for a string that the column cannot have, and that the fetch would therefore refuse or
/// change.
fn parameter(constant: &Value<'static>, types: Types) -> Option<String> {
    let declared = types.declared().filter(|_| types.only() == Some(Type::Text));
    let fits = declared.is_none_or(|declared| declared.convert(constant.clone()).as_ref() == Ok(constant));
    fits.then(|| constant.to_json())
}

fn selected(name: &str) -> String {
    format!("{0} AS {0}", quoted(name))
}

fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}
