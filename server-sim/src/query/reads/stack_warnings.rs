//! Finds the warnings that a view has because of the views and streams behind it.

use crate::query::definitions::definition::Definition;
use crate::query::definitions::report::{Dropped, GONE, Report};
use crate::query::running::manager::Queries;
use hstream_query::engine::Warning;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Turns the counters of a view into the failures that affect its rows. Only a follower of a table tracks them all.
pub(super) fn keep_current(
    view: &Definition,
    dropped: &mut BTreeMap<String, Dropped>,
    failing: BTreeMap<String, Dropped>,
) {
    if view.followed().next().is_some() {
        // These records have never reached an operator.
        dropped.retain(|reason, _| [GONE, "unreadable"].contains(&reason.as_str()));
    }
    for (reason, rows) in failing {
        dropped.entry(reason).or_insert(rows);
    }
}

impl Queries {
    /// Lists the views behind a view that have warnings, or failures that their copies may not have seen.
    pub(super) fn troubled_views(&self, view: &Definition) -> Vec<(Arc<Definition>, Report)> {
        let copies = view.all_copies().filter(|copy| !copy.is_table).map(|copy| (&copy.name, copy));
        let troubled = BTreeMap::from_iter(copies).into_values().filter_map(|copy| {
            let lower = self.context.original_of(copy)?;
            if view.inherits_failures() && self.context.is_recomputable(&lower) {
                return None;
            }
            let mut report = self.report_of(&lower.id);
            keep_current(&lower, &mut report.dropped, std::mem::take(&mut report.failing));
            // Removed records have a warning of their own.
            report.dropped.remove(GONE);
            let is_troubled = !(report.dropped.is_empty() && report.warnings.is_empty());
            // A replaced view can quote streams that the reader has no right to.
            (is_troubled && self.context.change_of(copy).is_none()).then_some((lower, report))
        });
        troubled.collect()
    }

    /// Returns the warning for a view that can differ from its `SELECT`, because some of its streams pose as tables.
    pub(crate) fn missing_keys(
        &self,
        view: &Definition,
        is_keyless: impl Fn(&str) -> bool,
    ) -> Option<Warning> {
        let streams = view.sources.iter().filter(|source| !view.is_table && !source.start.is_empty());
        let names =
            Vec::from_iter(streams.map(|source| source.name.as_str()).filter(|name| is_keyless(name)));
        (!names.is_empty() && self.context.traits_of(view).needs_tables).then(|| {
            let message = format!(
                "{} can differ from its SELECT, because it reads each row of a table without a primary key only once, \
                 as it arrives; create {} with a PRIMARY KEY, and then the view",
                view.reader_id(),
                names.join(" and ")
            );
            Warning::new("no primary key", message).about(&view.result.name)
        })
    }

    /// Returns the warning of `CREATE` for a view whose copies can order concurrent appends differently. Only the
    /// embedded store knows all batches that are being stored.
    pub(in crate::query) fn unordered_copies(&self, view: &Definition) -> Option<String> {
        let mut streams = view.all_copies().filter(|copy| !copy.is_table).flat_map(|copy| copy.streams());
        let name = &streams.find(|stream| stream.start.len() > 1)?.name;
        let is_shared = !self.context.ownership.session().is_exclusive();
        (view.is_view && is_shared && self.context.traits_of(view).copies_arrival_order).then(|| {
            format!(
                "a view that this view reads has an aggregate that depends on the order of arrival, and its copy can \
                 order concurrent appends to different shards of {name} differently: give the records of a group one \
                 key, or add ORDER BY to the aggregate"
            )
        })
    }
}
