//! Runs a `SELECT` over a finite source, such as a view, and returns a snapshot of its result.

mod lookups;
mod output;
mod request;
mod snapshot;

pub(crate) use lookups::column_types;
pub(crate) use output::memory_error;

use super::field_watch::missing_in_view;
use super::surprises::with_surprises;
use crate::binding::{self, Purpose};
use crate::logical::select::Select;
use crate::operators::failures::Failures;
use crate::operators::group_by::FEWER_GROUPS;
use crate::operators::group_by::value_groups::ValueGroups;
use crate::operators::results::{WHERE_FAILED, refused};
use crate::operators::view_rows::{RowVisitor, Source};
use crate::values::Value;
use crate::values::record::Column;
use hstream_query::engine::{Context, Query, RowSet, SqlError};
use hstream_query::internal::{Cause, Schema};
use lookups::Lookups;
use output::{Output, check_memory};
use request::{Request, resolve_aliases};
use std::ops::ControlFlow;

/// The source of a `SELECT` without `FROM`.
struct OneRow;

impl Source for OneRow {
    fn columns(&self) -> Vec<&str> {
        Vec::new()
    }

    fn scan(
        &self,
        _: &[bool],
        _: &[Option<&Value<'static>>],
        each: &mut RowVisitor<'_>,
    ) -> Result<(), SqlError> {
        let _ = each(&[]);
        Ok(())
    }
}

/// Runs a `SELECT` over the rows of a view.
pub(crate) fn read(
    query: &Query,
    context: &Context,
    rows: &dyn Source,
    max_bytes: usize,
) -> Result<Box<dyn RowSet>, SqlError> {
    let blocks = binding::blocks(query, context, Purpose::Read)?;
    let select = blocks.root.select;
    match select.grouping.as_ref().and_then(|grouping| grouping.window.as_ref()) {
        Some(_) => Err(refused("a view read cannot use TUMBLE, HOP or SESSION: use GROUP BY DATE_TRUNC(…)")),
        None => {
            let schema = query.sources.first().and_then(|name| context.schemas.get(name));
            let result = run_over(select, Some(rows), schema.map(|schema| &**schema), max_bytes)?;
            Ok(with_surprises(result, &blocks.surprises))
        }
    }
}

/// Runs a `SELECT`. Without a source, it reads one row that has no columns.
///
/// # Errors
/// A column is unknown, or the result needs more than `max_bytes` of memory. Without a source, also if an expression fails.
pub(crate) fn run(
    select: Select,
    source: Option<&dyn Source>,
    max_bytes: usize,
) -> Result<Box<dyn RowSet>, SqlError> {
    run_over(select, source, None, max_bytes)
}

fn run_over(
    mut select: Select,
    source: Option<&dyn Source>,
    schema: Option<&Schema>,
    max_bytes: usize,
) -> Result<Box<dyn RowSet>, SqlError> {
    let rows = source.unwrap_or(&OneRow);
    let named = if rows.has_any_column() { select.columns.clone() } else { Vec::new() };
    let mut columns = rows.columns();
    if let Some((condition, _)) = &mut select.filter {
        resolve_aliases(condition, &select.columns, &columns);
    }
    let (query, listed) = (select.query.clone(), columns.len());
    for column in &named {
        if matches!(column, Column::Field(name) if !columns.contains(&name.as_str())) {
            columns.push(column.name());
        }
    }
    let request = Request::new(select, &columns)?;
    let missing = missing_in_view(&query, rows, (&columns, listed), (&request.needed, &request.names));
    let lookups = Lookups::new(&request, rows, schema);
    let rows = (rows, lookups.as_ref());
    let (mut output, mut failures) = (Output::new(&request, max_bytes), Failures::default());
    failures.counts.extend(missing);
    match &request.grouping {
        _ if request.limit == Some(0) => {}
        None => scan(&request, rows, &mut failures, |row, failures| output.add(row, 0, failures))?,
        Some(grouping) => {
            let mut groups = ValueGroups::new(grouping);
            scan(&request, rows, &mut failures, |row, failures| {
                groups.add(row, failures);
                check_memory(groups.held_bytes(), max_bytes, FEWER_GROUPS).map(ControlFlow::Continue)
            })?;
            let held_bytes = groups.held_bytes();
            groups.emit(&mut failures, |row, failures| output.add(row, held_bytes, failures))?;
        }
    }
    match failures.first() {
        Some(why) if source.is_none() => Err(Cause::Evaluation.error(why)),
        _ => Ok(Box::new(output.finish(failures))),
    }
}

/// Passes the rows that satisfy `WHERE` to `each`, until it breaks or fails.
fn scan(
    request: &Request,
    (source, lookups): (&dyn Source, Option<&Lookups>),
    failures: &mut Failures,
    mut each: impl FnMut(&[Value<'_>], &mut Failures) -> Result<ControlFlow<()>, SqlError>,
) -> Result<(), SqlError> {
    // Returns `None` if there was no row.
    let mut visit = |equal: &[Option<&Value<'static>>]| {
        let mut result = Ok(None);
        source.scan(&request.needed, equal, &mut |row| {
            result = match failures.holds(request.filter.as_ref(), row, WHERE_FAILED) {
                true => each(row, failures).map(Some),
                false => Ok(Some(ControlFlow::Continue(()))),
            };
            if let Ok(Some(flow)) = result { flow } else { ControlFlow::Break(()) }
        })?;
        result
    };
    if let Some(lookups) = lookups {
        let mut has_rows = false;
        for equal in lookups.each(request) {
            match visit(&equal)? {
                Some(ControlFlow::Break(())) => return Ok(()),
                flow => has_rows |= flow.is_some(),
            }
        }
        if has_rows || !lookups.may_have_missed(request, source)? {
            return Ok(());
        }
    }
    visit(&vec![None; request.needed.len()]).map(drop)
}

#[cfg(test)]
mod lookup_tests;
#[cfg(test)]
mod tests;
