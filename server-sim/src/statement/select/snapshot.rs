//! A result on this node. The rows and groups that it holds are charged to the memory budget for snapshots.

use crate::error::{Code, Result, ServerError};
use crate::limits::Charge;
use crate::node_state::access::Access;
use crate::operations::query::queries;
use crate::query::ResultPage;
use crate::query::{Definition, PinnedRows, Pins, Tails, warnings};
use bytes::Bytes;
use hstream_query::engine::{Context, Query, RowSet, Warning};
use hstream_query::{Failure, advance_read};
use std::sync::LazyLock;
use tokio::sync::Semaphore;

/// Target size of a page.
const PAGE_BYTES: usize = 256 * 1024;
/// A result that holds no more does not queue behind large ones. Its pages are charged when they are sent.
const UNCHARGED_BYTES: usize = 2 * PAGE_BYTES;
/// A snapshot may have this size even if the budget is smaller. It is then served alone.
const MIN_SNAPSHOT_LIMIT: usize = 64 << 20;

/// Limits the statements without stored sources to one for each CPU. A join of series can take seconds.
static EVALUATIONS: LazyLock<Semaphore> =
    LazyLock::new(|| Semaphore::new(std::thread::available_parallelism().map_or(1, usize::from)));

/// The rows of a result that have not been sent yet.
#[derive(Debug)]
pub(super) struct Snapshot {
    /// `None` during a step, and after a failure.
    rows: Option<Box<dyn RowSet>>,
    /// Encoded ahead, so that the last page can be marked.
    next: Option<Vec<Bytes>>,
    columns: Vec<String>,
    view_warnings: Vec<Warning>,
    charges: Vec<Charge>,
}

impl Snapshot {
    /// Evaluates a `SELECT` without `FROM`.
    pub(super) async fn evaluate(node: &Access, select: &Query, context: &Context) -> Result<Snapshot> {
        let queries = queries(node)?;
        let engine = queries.context().engine.clone();
        let select = select.clone();
        let context = context.clone();
        // The semaphore is never closed. An evaluation keeps its permit even if the caller is cancelled.
        let permit = EVALUATIONS.acquire().await.ok();
        let evaluated = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            engine.evaluate(&select, &context)
        });
        let failed = |error| ServerError::plain(Code::Internal, format!("the engine has failed: {error}"));
        let rows = evaluated.await.map_err(failed)?.map_err(|error| queries.sql_error(&error))?;
        Ok(Snapshot::new(rows, Vec::new(), None))
    }

    /// Reads a view that this node serves, up to its first page unless it is held. Calls `on_wait` before it waits for
    /// memory.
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
            let max_bytes = budget.max(MIN_SNAPSHOT_LIMIT);
            let (read, warnings) =
                queries.read_available(node.caller(), view, (select, context), max_bytes, held_at).await?;
            let mut snapshot = Snapshot::new(read.rows, warnings, reserved.take());
            let needed = loop {
                let is_ready = held_at.is_some() || snapshot.advance(node).await?;
                let bytes = snapshot.held_bytes();
                let bytes = if bytes <= UNCHARGED_BYTES { 0 } else { bytes.min(budget) };
                match (snapshot.try_charge(node, bytes), is_ready) {
                    (true, true) => {
                        snapshot
                            .charges
                            .iter_mut()
                            .for_each(|charge| charge.shrink(bytes.min(charge.bytes())));
                        return Ok(snapshot);
                    }
                    (true, false) => {}
                    (false, true) => break bytes + bytes / 4,
                    (false, false) => break 4 * bytes,
                }
            };
            // Do not hold the rows while waiting; allow for growth and read again.
            drop(snapshot);
            on_wait();
            reserved = Some(node.snapshots.reserve(needed).await);
        }
    }

    fn new(rows: Box<dyn RowSet>, view_warnings: Vec<Warning>, charge: Option<Charge>) -> Snapshot {
        let columns = rows.columns().to_vec();
        let charges = Vec::from_iter(charge);
        Snapshot { rows: Some(rows), next: None, columns, view_warnings, charges }
    }

    /// Raises the charges to `bytes`, if the budget has room.
    fn try_charge(&mut self, node: &Access, bytes: usize) -> bool {
        let missing = bytes.saturating_sub(self.charges.iter().map(Charge::bytes).sum());
        missing == 0 || node.snapshots.try_reserve(missing).map(|charge| self.charges.push(charge)).is_some()
    }

    /// Runs a step, and returns whether a page is ready.
    async fn advance(&mut self, node: &Access) -> Result<bool> {
        let rows =
            self.rows.take().ok_or_else(|| ServerError::plain(Code::Internal, "the SELECT was cancelled"))?;
        let (rows, is_ready) = match advance_read(rows, PAGE_BYTES).await {
            Err(Failure::Engine(error)) => return Err(queries(node)?.sql_error(&error)),
            step => step.map_err(|failure| ServerError::plain(Code::Internal, failure.to_string()))?,
        };
        self.rows = Some(rows);
        Ok(is_ready)
    }

    async fn take_rows(&mut self, node: &Access) -> Result<Vec<Bytes>> {
        while !self.advance(node).await? {}
        Ok(self.rows.as_mut().map(|rows| rows.next_page(PAGE_BYTES)).unwrap_or_default())
    }

    /// The memory of the result, without that of the view.
    pub(super) fn held_bytes(&self) -> usize {
        self.rows.as_ref().map_or(0, |rows| rows.held_bytes())
    }

    /// All rows of the view, while the result is computed from them.
    pub(super) fn unread_rows(&self) -> Option<PinnedRows> {
        Some((self.rows.as_ref()?.unread_rows()?, self.view_warnings.clone()))
    }

    pub(super) fn pins(&self) -> Pins {
        Pins::of(&self.unread_rows().map(|(rows, _)| rows))
    }

    /// Takes the next page. The first one has the column names.
    ///
    /// # Errors
    /// The statement has failed.
    pub(super) async fn page(&mut self, node: &Access) -> Result<ResultPage> {
        let rows = match self.next.take() {
            Some(rows) => {
                // Encoding a page does not yield by itself.
                tokio::task::yield_now().await;
                rows
            }
            None => self.take_rows(node).await?,
        };
        let following = if rows.is_empty() { Vec::new() } else { self.take_rows(node).await? };
        let failed = self.rows.iter().flat_map(|rows| warnings::failed_expressions(&**rows));
        Ok(ResultPage {
            warnings: self.view_warnings.iter().cloned().chain(failed).collect(),
            end: self.next.insert(following).is_empty(),
            rows,
            columns: std::mem::take(&mut self.columns),
            ..ResultPage::default()
        })
    }
}
