//! Runs a `SELECT` over a finite source, such as a view.

mod evaluation;
mod lookups;
mod output;
mod reading;
mod request;
mod result_rows;
mod row_snapshot;

pub(crate) use lookups::{column_types, find_column, key_of};
pub(crate) use output::memory_error;
pub(crate) use request::{Request, resolve_aliases};

use super::field_watch::missing_in_view;
use super::surprises::with_surprises;
use crate::binding;
use crate::logical::access_path::AccessPath;
use crate::logical::select::Select;
use crate::operators::results::refused;
use crate::operators::view_rows::{RowVisitor, Source};
use crate::values::Value;
use crate::values::record::Column;
use evaluation::Evaluation;
use hstream_query::engine::{Cause, Context, Query, RowSet, Schema, SqlError};
use lookups::Lookups;
use reading::{Reading, Unread};
use std::cell::RefCell;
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
    let (select, surprises) = binding::view_read(query, context)?;
    match select.grouping.as_ref().and_then(|grouping| grouping.window.as_ref()) {
        Some(_) => Err(refused("a view read cannot use TUMBLE, HOP or SESSION: use GROUP BY DATE_TRUNC(…)")),
        None => {
            let schema = query.sources.first().and_then(|name| context.schemas.get(name));
            let result = run_over(
                select,
                Some(rows),
                schema.map(|schema| &**schema),
                max_bytes,
                context.skips_errors(),
                context.streams_rows,
            )?;
            let result = if context.streams_rows { result } else { completed(result)? };
            Ok(with_surprises(result, &surprises))
        }
    }
}

/// Runs a `SELECT`. Without a source, it reads one row that has no columns.
///
/// # Errors
/// A column is unknown, or the result needs more than `max_bytes` of memory. Without a source, also if an expression
/// fails.
pub(crate) fn run(
    select: Select,
    source: Option<&dyn Source>,
    max_bytes: usize,
) -> Result<Box<dyn RowSet>, SqlError> {
    completed(run_over(select, source, None, max_bytes, false, false)?)
}

fn run_over(
    mut select: Select,
    source: Option<&dyn Source>,
    schema: Option<&Schema>,
    max_bytes: usize,
    skips_errors: bool,
    streams_rows: bool,
) -> Result<Box<dyn RowSet>, SqlError> {
    let skipped = RefCell::default();
    let skipping = source.filter(|_| skips_errors).and_then(|rows| rows.skipping_failures(&skipped));
    let rows = skipping.as_deref().or(source).unwrap_or(&OneRow);
    let named = if rows.has_any_column() { select.columns.clone() } else { Vec::new() };
    let mut columns = rows.columns();
    if let Some((condition, _)) = &mut select.filter {
        resolve_aliases(condition, &select.columns, &columns);
    }
    let query = select.query.clone();
    let listed = columns.len();
    let is_strict = select.rules.strict && !skips_errors;
    for column in &named {
        if matches!(column, Column::Field(name) if !columns.contains(&name.as_str())) {
            columns.push(column.name());
        }
    }
    let mut request = Request::new(select, &columns)?;
    let missing = missing_in_view(&query, rows, (&columns, listed), (&request.needed, &request.names));
    let unread = rows.current_rows().map(|rows| Unread::new(&mut request, rows, schema)).transpose()?;
    let lookups = unread.is_none().then(|| Lookups::new(&request, rows, schema)).flatten();
    let path = index_path(&request, rows, schema, lookups.is_some());
    path.iter().for_each(|path| request.follow(path));
    let mut evaluation = Evaluation::new(&request, max_bytes);
    // Such a read holds only one page, so a compact encoding would save nothing.
    evaluation.output.rows.has_structs = streams_rows
        && unread.is_some()
        && request.grouping.is_none()
        && request.order.is_empty()
        && !request.is_distinct;
    evaluation.failures.counts.extend(missing);
    if unread.is_none() {
        if request.limit != Some(0) {
            // The search for missing columns has visited rows too.
            skipped.take();
            scan(&request, rows, lookups.filter(|_| path.is_none()), path.as_ref(), &mut evaluation)?;
            evaluation.failures.counts.extend(skipped.take().counts);
        }
        evaluation.finish(&request)?;
    }
    match evaluation.failures.first() {
        Some(why) if source.is_none() => Err(Cause::Evaluation.error(why)),
        _ => Ok(Box::new(Reading { request, evaluation, unread, is_strict })),
    }
}

fn completed(mut rows: Box<dyn RowSet>) -> Result<Box<dyn RowSet>, SqlError> {
    rows.advance(usize::MAX, usize::MAX).map(|_| rows)
}

/// Chooses an index of a grouped view. Lookups of its key are better, unless each passes over closed windows.
fn index_path(
    request: &Request,
    source: &dyn Source,
    schema: Option<&Schema>,
    has_lookups: bool,
) -> Option<AccessPath> {
    if source.indexes().is_empty() || (has_lookups && source.key()?.max_lookups == usize::MAX) {
        return None;
    }
    let columns = source.columns();
    let path = request.search().choose(
        &[],
        |_, max| max,
        source.indexes(),
        |name| find_column(&columns, schema, name),
    );
    (path.index.is_some() && (path.is_narrow || !has_lookups)).then_some(path)
}

/// Evaluates the rows of a source that changes after this call, until the result is complete.
fn scan(
    request: &Request,
    source: &dyn Source,
    lookups: Option<Lookups>,
    path: Option<&AccessPath>,
    evaluation: &mut Evaluation,
) -> Result<(), SqlError> {
    // Returns `None` if there was no row.
    let mut visit = |equal: &[Option<&Value<'static>>]| {
        let mut result = Ok(None);
        let each: &mut RowVisitor<'_> = &mut |row| {
            result = evaluation.add(request, row).map(Some);
            if let Ok(Some(flow)) = result { flow } else { ControlFlow::Break(()) }
        };
        match path {
            Some(path) => source.scan_index(&request.needed, path, each)?,
            None => source.scan(&request.needed, equal, each)?,
        }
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
pub(super) mod lookup_tests;
#[cfg(test)]
mod tests;
