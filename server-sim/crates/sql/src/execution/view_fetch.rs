//! Finds the rows and columns that a stored `SELECT` needs from each view.

use super::view_read::column_types;
use crate::binding::{self, Purpose};
use crate::logical::equalities::{candidates, stored_form};
use crate::planning::{self, ReadColumns, SourceFilter};
use crate::values::Value;
use crate::values::record::HIDDEN;
use hstream_query::engine::{Context, Query, Source, SqlError};
use hstream_query::internal::{Schema, ViewFetch};
use std::collections::BTreeSet;

/// Maximum size of the constants for one view, which stays below the limit for parameters.
const MAX_PARAMETER_BYTES: usize = 1 << 20;

/// Returns one entry for each source. The view read that it describes gives a superset of the needed rows.
pub(crate) fn fetches(select: &Query, context: &Context) -> Result<Vec<ViewFetch>, SqlError> {
    if !context.sources.iter().any(|source| matches!(source, Source::ViewRows { .. })) {
        return Ok(vec![ViewFetch::default(); context.sources.len()]);
    }
    let read = planning::read_columns(&mut binding::blocks(select, context, Purpose::Read)?);
    let filters = planning::finite(select, context)?.filters;
    let fetch = |((source, name), read): ((&Source, &String), ReadColumns)| {
        let Source::ViewRows { index, columns } = source else { return ViewFetch::default() };
        let uses: Vec<&SourceFilter> = filters.iter().filter(|filter| filter.source == *index).collect();
        let is_column = |name: &&String| {
            !name.starts_with(HIDDEN) && columns.iter().any(|column| column == *name || column == "*")
        };
        let (filter, parameters) =
            condition(&uses, context.schemas.get(name).map(|schema| &**schema), is_column);
        let items = match read
            .map(|read| read.iter().filter(is_column).map(|name| selected(name)).collect::<Vec<_>>())
        {
            None => "*".to_owned(),
            Some(items) if items.is_empty() => "TRUE AS \"row\"".to_owned(),
            Some(items) => items.join(", "),
        };
        ViewFetch { items, filter, parameters }
    };
    Ok(context.sources.iter().zip(&select.sources).zip(read).map(fetch).collect())
}

/// The `WHERE` clause for the columns that every use of a view compares with constants, and its parameters.
fn condition(
    uses: &[&SourceFilter],
    schema: Option<&Schema>,
    is_column: impl Fn(&&String) -> bool,
) -> (String, String) {
    let tested = |filter: &SourceFilter| {
        let columns = filter.condition.iter().flat_map(|condition| condition.columns());
        columns.filter_map(|column| filter.columns.get(column)?.field()).collect::<BTreeSet<String>>()
    };
    let (mut tests, mut lists, mut bytes) = (Vec::new(), Vec::new(), 0);
    for name in uses.first().map(|filter| tested(filter)).iter().flatten().filter(is_column) {
        let Some(list) = constants(uses, name, schema) else { continue };
        bytes += list.len();
        if bytes <= MAX_PARAMETER_BYTES {
            lists.push(list);
            tests.push(format!("{} = ANY(${})", quoted(name), lists.len()));
        }
    }
    match tests.is_empty() {
        true => Default::default(),
        false => (format!(" WHERE {}", tests.join(" AND ")), Value::array(lists).to_json()),
    }
}

/// The values that a column can have in a needed row, as a JSON array.
fn constants(uses: &[&SourceFilter], name: &str, schema: Option<&Schema>) -> Option<String> {
    let (types, mut values) = (column_types(schema, name), BTreeSet::new());
    for SourceFilter { columns, condition, .. } in uses {
        let column = columns.iter().position(|column| column.field().as_deref() == Some(name))?;
        for constant in candidates(&condition.clone()?.folded(), &[column])?.iter().flatten() {
            values.insert(stored_form(constant, types)?.to_json());
        }
    }
    Some(Value::array(values).to_json())
}

fn selected(name: &str) -> String {
    format!("{0} AS {0}", quoted(name))
}

fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}
