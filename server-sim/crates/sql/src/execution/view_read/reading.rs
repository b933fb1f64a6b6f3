//! The result of a view read. Over [`CurrentRows`], it is computed while the caller takes it.

use super::evaluation::Evaluation;
use super::lookups::{find_column, key_of};
use super::request::Request;
use crate::execution::strict;
use crate::expressions::Expression;
use crate::expressions::sort_key::SortKey;
use crate::operators::current_rows::{CurrentRows, Cursor, Layout};
use crate::values::Value;
use bytes::Bytes;
use hstream_query::engine::{RowSet, RowSnapshot, Schema, SqlError};
use std::ops::ControlFlow;
use std::sync::Arc;

/// The work for a row, in addition to its bytes.
const ROW_WORK_BYTES: usize = 64;

/// The rows that a read has yet to evaluate.
#[derive(Debug)]
pub(super) struct Unread {
    rows: Arc<CurrentRows>,
    cursor: Cursor,
    layout: Layout,
}

impl Unread {
    /// Chooses the path to the rows, and adapts the request to it.
    pub(super) fn new(
        request: &mut Request,
        rows: &CurrentRows,
        schema: Option<&Schema>,
    ) -> Result<Unread, SqlError> {
        let key = key_of(rows, schema).map(|key| key.columns).unwrap_or_default();
        if rows.rows.key_index().is_none() && request.grouping.is_none() {
            // The key of a table has no NULLs to place.
            let is_key = |sort: &&mut SortKey| {
                key.iter().any(|(column, _)| sort.expression == Expression::Column(*column))
            };
            request.order.iter_mut().filter(is_key).for_each(|sort| sort.nulls_first = sort.is_descending);
        }
        let mut search = request.search();
        let store = &rows.rows;
        // The view's own order decides ties.
        if !rows.order.is_empty() {
            search.order = &[];
        }
        let find = |name: &String| find_column(&rows.columns, schema, name);
        let path = search.choose(&key, |ranges, max| store.count(ranges, max), store.indexes(), find);
        request.follow(&path);
        let cursor = Cursor::new(rows, path)?;
        Ok(Unread { cursor, layout: Layout::of_needed(rows, &request.needed), rows: Arc::new(rows.clone()) })
    }
}

#[derive(Debug)]
pub(super) struct Reading {
    pub(super) request: Request,
    pub(super) evaluation: Evaluation,
    /// `None` once the evaluation is complete.
    pub(super) unread: Option<Unread>,
    pub(super) is_strict: bool,
}

impl Reading {
    fn evaluate(&mut self, mut work_bytes: usize, page_bytes: usize) -> Result<bool, SqlError> {
        let Reading { request, evaluation, unread: Some(Unread { rows, cursor, layout }), .. } = self else {
            return Ok(true);
        };
        // `DISTINCT` ends before the first page, so that no state grows while a client reads.
        let has_page = |evaluation: &Evaluation| {
            !request.is_distinct && evaluation.output.rows.row_bytes() >= page_bytes
        };
        if has_page(evaluation) {
            return Ok(true);
        }
        let mut values = vec![Value::Null; request.needed.len()];
        let mut is_complete = false;
        let flow = cursor.visit(rows, &mut |row| {
            layout.read(row, &mut values)?;
            is_complete = evaluation.add(request, &values)?.is_break();
            work_bytes = work_bytes.saturating_sub(row.packed_bytes() + ROW_WORK_BYTES);
            let pauses = is_complete || work_bytes == 0 || has_page(evaluation);
            Ok(if pauses { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
        })?;
        if flow.is_break() && !is_complete {
            return Ok(has_page(evaluation));
        }
        drop(values);
        self.unread = None;
        self.evaluation.finish(&self.request).map(|()| true)
    }
}

impl RowSet for Reading {
    fn columns(&self) -> &[String] {
        &self.request.names
    }

    fn advance(&mut self, work_bytes: usize, page_bytes: usize) -> Result<bool, SqlError> {
        let is_ready = self.evaluate(work_bytes, page_bytes)?;
        if self.is_strict {
            strict::check(&self.evaluation.failures)?;
        }
        Ok(is_ready)
    }

    fn unread_rows(&self) -> Option<Arc<dyn RowSnapshot>> {
        Some(self.unread.as_ref()?.rows.clone())
    }

    fn next_page(&mut self, max_bytes: usize) -> Vec<Bytes> {
        let Evaluation { output, failures, .. } = &mut self.evaluation;
        output.rows.take(&self.request.names, max_bytes, failures)
    }

    fn failures(&self) -> Vec<(&'static str, u64, String)> {
        self.evaluation.failures.counts.clone()
    }

    fn held_bytes(&self) -> usize {
        self.evaluation.held_bytes() + self.unread.as_ref().map_or(0, |unread| unread.cursor.held_bytes())
    }
}
