//! A result on this node, charged to the memory budget for snapshots.

use crate::error::Result;
use crate::limits::Charge;
use crate::node_state::access::Access;
use crate::query::{Definition, Tails, warnings};
use bytes::Bytes;
use hstream_query::engine::{Context, Query, RowSet};
use hstreamdb_proto::extension::{QueryWarning, SelectResponse};

/// Target size of a page.
const PAGE_BYTES: usize = 256 * 1024;
/// A snapshot may have this size even if the budget is smaller. It is then served alone.
const MIN_SNAPSHOT_LIMIT: usize = 64 << 20;

/// The rows of a result that have not been sent yet.
#[derive(Debug)]
pub(super) struct Snapshot {
    rows: Box<dyn RowSet>,
    /// Encoded ahead, so that the last page can be marked.
    next: Vec<Bytes>,
    columns: Vec<String>,
    view_warnings: Vec<QueryWarning>,
    _charge: Option<Charge>,
}

impl Snapshot {
    /// Evaluates a `SELECT` without `FROM`.
    pub(super) fn evaluate(node: &Access, select: &Query, context: &Context) -> Result<Snapshot> {
        let queries = &node.cluster()?.as_server().queries;
        let rows = queries
            .context()
            .engine()?
            .evaluate(select, context)
            .map_err(|error| queries.sql_error(&error))?;
        Ok(Snapshot::new(rows, Vec::new(), None))
    }

    /// Reads a view that this node serves. Calls `on_wait` before it waits for memory.
    pub(super) async fn of_view(
        node: &Access,
        view: &Definition,
        select: &Query,
        context: &Context,
        held_at: Option<&Tails>,
        mut on_wait: impl FnMut(),
    ) -> Result<Snapshot> {
        let queries = node.view_rows(&view.id).await?;
        let budget = node.config.limits.response_memory;
        let mut reserved: Option<Charge> = None;
        loop {
            let read = queries
                .read_view(&view.result.name, select, context, budget.max(MIN_SNAPSHOT_LIMIT), held_at)
                .await?;
            let bytes = read.rows.held_bytes().min(budget);
            let mut charge = reserved.take().filter(|charge| charge.bytes() >= bytes);
            // A small result does not queue behind large ones. Its page is charged when it is sent.
            let is_small = read.rows.held_bytes() <= PAGE_BYTES;
            if !is_small {
                charge = charge.or_else(|| node.snapshots.try_reserve(bytes));
            }
            if is_small || charge.is_some() {
                charge.iter_mut().for_each(|charge| charge.shrink(bytes));
                let warnings = queries.view_warnings(view, &read);
                return Ok(Snapshot::new(read.rows, warnings, charge));
            }
            // The size is known only now. Do not hold the rows while waiting; allow for growth and read again.
            drop(read);
            on_wait();
            reserved = Some(node.snapshots.reserve(bytes + bytes / 4).await);
        }
    }

    fn new(mut rows: Box<dyn RowSet>, view_warnings: Vec<QueryWarning>, charge: Option<Charge>) -> Snapshot {
        let (columns, next) = (rows.columns().to_vec(), rows.next_page(PAGE_BYTES));
        Snapshot { rows, next, columns, view_warnings, _charge: charge }
    }

    /// The size of the rows that have not been sent yet.
    pub(super) fn held_bytes(&self) -> usize {
        self.rows.held_bytes() + self.next.iter().map(Bytes::len).sum::<usize>()
    }

    /// Takes the next page. The first one has the column names.
    pub(super) fn page(&mut self) -> SelectResponse {
        let following = if self.next.is_empty() { Vec::new() } else { self.rows.next_page(PAGE_BYTES) };
        SelectResponse {
            end: following.is_empty(),
            rows: std::mem::replace(&mut self.next, following),
            columns: std::mem::take(&mut self.columns),
            warnings: self
                .view_warnings
                .iter()
                .cloned()
                .chain(warnings::failed_expressions(&*self.rows))
                .collect(),
            ..SelectResponse::default()
        }
    }
}
