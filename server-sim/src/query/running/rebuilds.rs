//! Decides which views can be computed again from the current rows of their sources. Decision 0110 has the reasons.

use super::context::QueryContext;
use super::manager::Queries;
use crate::error::Result;
use crate::query::definitions::definition::Definition;
use crate::query::definitions::report::Report;
use crate::query::definitions::shortage::Rebuild;
use hstream_query::Positions;
use hstream_query::engine::{ViewTraits, quoted_name};

/// The least size that a first failure assumes for the sources. Their reports can be older than a quick load, and a
/// size near zero could never halve.
const MIN_SOURCE_BYTES: u64 = 64 * 1024;

fn rebuild_in(report: &Report, view: &Definition) -> Option<Rebuild> {
    report.rebuild.filter(|rebuild| rebuild.journal == view.journal)
}

/// Returns the advice for a query that is not rebuilt, so that it reaches its limit again after its sources shrink.
pub(super) fn discard_advice(query: &Definition) -> Option<String> {
    let can_refresh = query.rules().knows_columns && !query.is_push() && !query.is_feed();
    (can_refresh && query.copies().next().is_some()).then(|| {
        format!("after deleting rows, run REFRESH QUERY {} WITH (STATE = DISCARD)", quoted_name(&query.id))
    })
}

impl QueryContext {
    /// Returns the traits of a stored view. One that this node cannot plan counts as keeping history.
    pub(in crate::query) fn traits_of<'d>(&self, view: &'d Definition) -> &'d ViewTraits {
        let bound = || {
            let engine = self.engine();
            engine.bind(&view.parse(engine).ok()?.0, &view.plan_context(engine).ok()?).ok()
        };
        let unknown = ViewTraits { keeps_history: true, ..ViewTraits::default() };
        view.result_schema.2.get_or_init(|| bound().map_or(unknown, |bound| bound.traits))
    }

    /// Whether the current rows of the tables that a view follows determine its state.
    pub(in crate::query) fn is_recomputable(&self, view: &Definition) -> bool {
        let has_history = |traits: &ViewTraits| traits.keeps_history || traits.copies_history;
        !view.is_table
            && view.reads_only_tables()
            && !view.copies_tables()
            && !has_history(self.traits_of(view))
    }

    /// Returns `None` if a query that has grown too large must later continue from its journal.
    pub(super) fn plan_rebuild(&self, query: &Definition, failed: Option<Rebuild>) -> Option<Rebuild> {
        let can_rebuild = query.is_view
            && query.dead_letters.is_none()
            && query.named_sources().iter().all(|(_, is_view)| *is_view)
            && !query.copies_tables()
            && !self.traits_of(query).keeps_history;
        can_rebuild.then(|| Rebuild {
            journal: query.journal,
            is_from_tables: self.is_recomputable(query),
            // The sources may have shrunk further during the failed rebuild.
            source_bytes: self
                .source_bytes(query)
                .max(failed.map_or(MIN_SOURCE_BYTES, |failed| failed.source_bytes / 2)),
        })
    }

    fn source_bytes(&self, view: &Definition) -> u64 {
        let catalog = self.catalog.read();
        view.copies().filter_map(|copy| Some(catalog.report(&catalog.view(&copy.name)?.id)?.held_bytes)).sum()
    }

    /// Returns the ends of the logs that a view no longer needs. It uses the stored report, which outlasts a crash.
    pub(super) fn released_logs(&self, view: &Definition) -> Option<Positions> {
        let report = self.catalog.read().report(&view.id).cloned()?;
        rebuild_in(&report, view).filter(|rebuild| rebuild.is_from_tables)?;
        let end = |shard| Some((shard, (self.journals.tail(shard).ok()?.saturating_add(1), 0)));
        view.followed().map(|(_, log)| end(log.shard)).collect()
    }
}

impl Queries {
    /// Returns the rebuild that must precede the next run of a view. A pause does not cancel it.
    pub(in crate::query) fn due_rebuild(&self, view: &Definition) -> Option<Rebuild> {
        rebuild_in(&self.report_of(&view.id), view)
    }

    /// Whether a due rebuild should wait, because it would read a table as it was before an unfinished commit. A
    /// truncation frees memory long before it ends.
    pub(in crate::query) async fn rebuild_awaits_commit(&self, view: &Definition) -> Result<bool> {
        if self.due_rebuild(view).is_some() {
            for log in self.context.tables_of(view).into_keys() {
                let tail = self.context.journals.tail(log)?;
                if self.context.last_commit(log).await?.is_some_and(|last| last.next <= tail) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// Whether the sources of a view that awaits its rebuild have halved. It may then fit in the same room.
    pub(super) fn has_smaller_sources(&self, view: &Definition) -> bool {
        self.due_rebuild(view)
            .is_some_and(|rebuild| self.context.source_bytes(view) < rebuild.source_bytes / 2)
    }
}
