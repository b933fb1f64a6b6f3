//! The option `ONLINE` on the owner of a view: freezes its rows, and releases them at the end of the rebuild.

use crate::auth::Principal;
use crate::error::Code;
use crate::query::definitions::definition::Definition;
use crate::query::running::handle::QueryHandle;
use crate::query::running::manager::{Queries, STOP_GRACE};
use crate::query::running::previous_rows::{FrozenView, PreviousRows};
use crate::store::background;
use crate::task::TaskHandle as _;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// Maximum wait for a view to process earlier appends before it is frozen.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a statement waits for the new rows of one view.
const REBUILD_WAIT: Duration = Duration::from_secs(2);
const RETRY_DELAY: Duration = Duration::from_millis(100);

impl Queries {
    /// Ends the run of a query that is being replaced. With `is_online`, a view keeps its rows for reads, and the
    /// statement must call [`Queries::await_rebuild`] whatever its outcome is.
    pub(super) async fn end_replaced(
        &self,
        query: &QueryHandle,
        (before, after): (&Arc<Definition>, &Definition),
        is_online: bool,
    ) {
        // The rows of an unfinished rebuild are incomplete, so those from before it remain.
        let earlier = query.previous.get().filter(|_| is_online).map(|rows| rows.view.clone());
        let freezes = is_online && earlier.is_none() && self.has_complete_rows(before).await;
        let last_state = freezes.then(|| query.last_state.request());
        query.end(STOP_GRACE).await;
        let frozen = last_state.and_then(|mut state| state.try_recv().ok()).map(|rows| FrozenView {
            definition: before.clone(),
            rows: Arc::new(rows),
            since: Instant::now(),
        });
        query.previous.set(earlier.or(frozen).and_then(|view| self.previous_rows(view, after)));
    }

    /// A view over tables is complete after each commit. A view over a stream may be within its first pass.
    async fn has_complete_rows(&self, view: &Definition) -> bool {
        let report = self.report_of(&view.id);
        if !view.is_view || !self.runs_here(view) || report.build.is_some() || report.trouble().is_some() {
            return false;
        }
        timeout(CATCH_UP_TIMEOUT, self.await_answer(&view.result.name)).await.is_ok()
            || view.reads_only_tables()
    }

    /// Resolves once reads of a view no longer wait, because they succeed or fail.
    async fn await_answer(&self, view: &str) {
        let server = Principal::anonymous();
        while Box::pin(self.await_view(&server, view))
            .await
            .is_err_and(|error| error.code() == Code::Unavailable)
        {
            sleep(RETRY_DELAY).await;
        }
    }

    fn previous_rows(&self, view: FrozenView, after: &Definition) -> Option<PreviousRows> {
        // The definition is not final yet, so it must not cache its columns.
        let (old, new) = (self.column_types(&view.definition)?, self.column_types(&after.clone())?);
        let changed = new.into_iter().filter(|(name, data_type)| old.get(name) != Some(data_type));
        let (retyped, added) = changed.map(|(name, _)| name).partition(|name| old.contains_key(name));
        Some(PreviousRows { view, added, retyped, is_watched: false.into() })
    }

    /// Returns the type of each column by its name. An unknown type is empty.
    fn column_types(&self, view: &Definition) -> Option<BTreeMap<String, String>> {
        Some(match self.schema_of(view).ok()? {
            Some(schema) => {
                schema.columns.iter().map(|one| (one.name.clone(), one.data_type.clone())).collect()
            }
            None => self.columns_of(view).ok()?.into_iter().map(|(name, _)| (name, String::new())).collect(),
        })
    }

    /// Releases the previous rows of a query once it answers reads itself, and waits briefly for that.
    pub(crate) async fn await_rebuild(self: &Arc<Self>, id: &str) {
        let Some(slot) = self.manager.known(id).map(|query| query.previous.clone()) else { return };
        let unwatched = slot.get().filter(|rows| !rows.is_watched.swap(true, Ordering::Relaxed));
        let Some((name, rows)) =
            unwatched.map(|rows| (rows.view.definition.result.name.clone(), Arc::downgrade(&rows)))
        else {
            return;
        };
        let queries = self.clone();
        let closed = self.manager.closed().clone();
        let rebuild = background::spawn(async move {
            slot.keep_until(&rows, closed.run_until_cancelled(queries.await_answer(&name))).await;
        });
        let _ = timeout(REBUILD_WAIT, rebuild).await;
    }
}
