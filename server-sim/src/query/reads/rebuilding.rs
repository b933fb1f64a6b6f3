//! Answers reads from the previous rows of a view that is being rebuilt.

use super::held_views::Tails;
use super::page::ResultPage;
use super::views::ViewRows;
use crate::auth::Principal;
use crate::error::{Code, Result, ServerError};
use crate::query::definitions::definition::Definition;
use crate::query::definitions::report::dropped_rows;
use crate::query::running::manager::Queries;
use crate::query::running::previous_rows::{FrozenView, PreviousRows, PreviousSlot};
use hstream_query::Failure;
use hstream_query::engine::{Attachment, Context, Effect, Query, Warning};
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// Reads wait for the new rows until this long after the view has stopped, so a small view is never out of date.
const SHORT_REBUILD: Duration = Duration::from_millis(500);

impl ResultPage {
    /// Whether a view of the result is being rebuilt.
    pub(crate) fn has_previous_rows(&self) -> bool {
        self.warnings.iter().any(|warning| warning.effect() == Effect::Previous)
    }
}

impl Queries {
    /// Like [`Queries::read_view`], with the warnings. Unless the view is held, it can return the previous rows.
    ///
    /// # Errors
    /// As [`Queries::read_view`].
    pub(crate) async fn read_available(
        &self,
        caller: &Principal,
        view: &Definition,
        (select, context): (&Query, &Context),
        max_bytes: usize,
        held_at: Option<&Tails>,
    ) -> Result<(ViewRows, Vec<Warning>)> {
        let current = async {
            let rows = self.read_view(&view.result.name, select, context, max_bytes, held_at).await?;
            let warnings = self.view_warnings(view, &rows);
            Ok((rows, warnings))
        };
        let query = (!view.is_table && held_at.is_none()).then(|| self.manager.known(&view.id)).flatten();
        let Some(slot) = query.map(|query| query.previous.clone()) else { return current.await };
        let earlier = slot.get().as_ref().map(Arc::downgrade);
        let is_usable = |rows: &PreviousRows| {
            let before = &rows.view.definition;
            before.created_ms == view.created_ms
                && before.check_select(caller).is_ok()
                && self.fits(rows, select)
        };
        let previous = tokio::select! {
            biased;
            previous = usable_rows(&slot, is_usable) => previous,
            // No later read may return older rows than this one.
            read = current => return read.inspect(|_| earlier.iter().for_each(|rows| slot.release(rows))),
        };
        let rows = Box::pin(self.read_frozen(&previous.view, select, context, max_bytes)).await?;
        let mut warnings = self.view_warnings(view, &rows);
        warnings.insert(0, rebuilding(&view.reader_id().to_string(), &previous));
        Ok((rows, warnings))
    }

    /// Returns the warning for a statement that has not waited for the end of a rebuild. A cascade adds the name.
    pub(crate) fn rebuild_warning(&self, id: &str) -> Option<String> {
        Some(rebuilding("the view", &*self.manager.known(id)?.previous.get()?).message)
    }

    /// Whether the rows have the columns that a statement names, with the types that it expects.
    fn fits(&self, rows: &PreviousRows, select: &Query) -> bool {
        let engine = self.context.engine();
        let words = engine.words(&select.text);
        !rows.added.iter().any(|name| name == "*" || words.has(name))
            && !rows.retyped.iter().any(|name| words.reads_all_columns || words.has(name))
    }

    async fn read_frozen(
        &self,
        FrozenView { definition, rows: view, .. }: &FrozenView,
        select: &Query,
        context: &Context,
        max_bytes: usize,
    ) -> Result<ViewRows> {
        let mut context = context.clone();
        (context.streams_rows, context.attachment) = (true, Attachment::default());
        if let Some((name, _)) = select.sources.first().and_then(|name| context.schemas.remove_entry(name)) {
            context.schemas.extend(self.schema_of(definition)?.map(|schema| (name, schema)));
        }
        let max_bytes = max_bytes.max(view.status().held_bytes.saturating_mul(2));
        let rows =
            view.snapshot(select.clone(), context.clone(), max_bytes).await.map_err(
                |failure| match failure {
                    Failure::Engine(error) => self.sql_error(&error),
                    _ => ServerError::plain(Code::Internal, failure.to_string()),
                },
            )?;
        let notices = rows.notices().to_vec();
        let dropped = dropped_rows(view.status());
        self.finish_read(
            definition,
            &context,
            ViewRows {
                rows,
                dropped,
                state: None,
                trouble: None,
                stopped_at_row: false,
                notices,
                stopped_tables: Vec::new(),
            },
        )
        .await
    }
}

/// Resolves once a read should use previous rows. It holds none while it waits.
async fn usable_rows(slot: &PreviousSlot, is_usable: impl Fn(&PreviousRows) -> bool) -> Arc<PreviousRows> {
    let mut changes = slot.watch();
    loop {
        let due = match slot.get().filter(|rows| is_usable(rows)) {
            Some(rows) if rows.view.since + SHORT_REBUILD <= Instant::now() => return rows,
            rows => rows.map(|rows| rows.view.since + SHORT_REBUILD),
        };
        match due {
            Some(due) => drop(timeout_at(due, changes.changed()).await),
            None if changes.changed().await.is_err() => pending().await,
            None => {}
        }
    }
}

fn rebuilding(subject: &str, PreviousRows { view, added, .. }: &PreviousRows) -> Warning {
    let lacking = if added.is_empty() {
        String::new()
    } else {
        format!(" and have no values for {}", added.join(", "))
    };
    let message = format!(
        "{subject} is being rebuilt; until that ends, reads get its previous rows, which are {} s old{lacking}",
        view.since.elapsed().as_secs().max(1)
    );
    Warning::new("rebuilding", message).about(&view.definition.result.name).with_effect(Effect::Previous)
}
