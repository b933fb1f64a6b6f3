//! Runs a `SELECT` over a finite source, such as a view, and returns a snapshot of its result.

mod output;
mod request;
mod snapshot;

pub(crate) use output::memory_error;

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
    let select = binding::select(query, context, Purpose::Read)?;
    match select.grouping.as_ref().and_then(|grouping| grouping.window.as_ref()) {
        Some(_) => Err(refused("a view read cannot use TUMBLE, HOP or SESSION: use GROUP BY DATE_TRUNC(…)")),
        None => run(select, Some(rows), max_bytes),
    }
}

/// Runs a `SELECT`. Without a source, it reads one row that has no columns.
///
/// # Errors
/// A column is unknown, or the result needs more than `max_bytes` of memory. Without a source, also if an expression fails.
pub(crate) fn run(
    mut select: Select,
    source: Option<&dyn Source>,
    max_bytes: usize,
) -> Result<Box<dyn RowSet>, SqlError> {
    let rows = source.unwrap_or(&OneRow);
    let named = if rows.has_any_column() { select.columns.clone() } else { Vec::new() };
    let mut columns = rows.columns();
    if let Some((condition, _)) = &mut select.filter {
        resolve_aliases(condition, &select.columns, &columns);
    }
    for column in &named {
        if matches!(column, Column::Field(name) if !columns.contains(&name.as_str())) {
            columns.push(column.name());
        }
    }
    let request = Request::new(select, &columns)?;
    let (mut output, mut failures) = (Output::new(&request, max_bytes), Failures::default());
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
        Some(why) if source.is_none() => Err(refused(why)),
        _ => Ok(Box::new(output.finish(failures))),
    }
}

/// Passes the rows that satisfy `WHERE` to `each`, until it breaks or fails.
fn scan(
    request: &Request,
    source: &dyn Source,
    failures: &mut Failures,
    mut each: impl FnMut(&[Value<'_>], &mut Failures) -> Result<ControlFlow<()>, SqlError>,
) -> Result<(), SqlError> {
    let (needed, equal) = (&request.needed, request.equal());
    let mut visit = |equal: &[Option<&Value<'static>>]| {
        let (mut result, mut has_rows) = (Ok(()), false);
        source.scan(needed, equal, &mut |row| {
            has_rows = true;
            if !failures.holds(request.filter.as_ref(), row, WHERE_FAILED) {
                return ControlFlow::Continue(());
            }
            each(row, failures).unwrap_or_else(|error| {
                result = Err(error);
                ControlFlow::Break(())
            })
        })?;
        result.map(|()| has_rows)
    };
    if visit(&equal)? || equal.iter().all(Option::is_none) {
        return Ok(());
    }
    // A lookup finds no row if the constant has another type. One row reveals that, and a full scan then converts the values or
    // counts the failures.
    let (unrestricted, mut needs_scan) = (vec![None; equal.len()], false);
    let differ = |(value, constant): (&Value<'_>, &Option<&Value<'static>>)| {
        let is_like =
            |other: &Value<'_>| other.kind() == value.kind() || other.is_number() && value.is_number();
        !value.is_null() && !constant.is_none_or(is_like)
    };
    source.scan(needed, &unrestricted, &mut |row| {
        needs_scan = row.iter().zip(&equal).any(differ)
            || request.filter.as_ref().is_some_and(|filter| filter.holds(row).is_err());
        ControlFlow::Break(())
    })?;
    if needs_scan { visit(&unrestricted).map(drop) } else { Ok(()) }
}

#[cfg(test)]
mod tests;
