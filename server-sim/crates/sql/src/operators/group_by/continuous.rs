//! Groups an append-only input in a continuous pipeline.

use super::clock::Closing;
use super::flow_sink::{FlowKind, FlowSink, only, step_time};
use super::identity::IdentityOf;
use super::options::{KEEP_MS, describe_groups, describe_having, describe_time};
use super::state_schema::{GROUP, group_id};
use super::{Emit, GroupBy, Progress};
use crate::expressions::window::{Span, duration};
use crate::logical::operator_plans::{GroupSettings, Role};
use crate::logical::select::Select;
use crate::operators::flow::{END, Input};
use crate::operators::node::{MAX_OUTPUT_BYTES, Node, Outcome};
use crate::operators::view_rows::Source;
use crate::state::changes::Changes;
use crate::state::watermark::Watermark;
use hstream_query::engine::{IndexKey, Operator, Rows, ShardProgress, SqlError};
use hstream_query::part_of;

/// Runs [`GroupBy`] with a flow as its output.
pub(crate) struct ContinuousGroups {
    groups: GroupBy,
    settings: GroupSettings,
    kind: FlowKind,
    /// Whether a group has the same result after each of its rows.
    is_constant: bool,
    description: Vec<String>,
    /// The time of the last step's results.
    time_ms: i64,
    wait_ms: Option<u64>,
    is_busy: bool,
}

impl ContinuousGroups {
    pub(crate) fn new(mut select: Select, settings: GroupSettings, identity_of: IdentityOf) -> Self {
        let is_view = matches!(settings.role, Role::View | Role::ViewCopy);
        select.query.is_view = is_view;
        let grouping = select.grouping.get_or_insert_default();
        let is_windowed = grouping.window.is_some();
        let settings = GroupSettings { is_per_window: settings.is_per_window && !is_windowed, ..settings };
        grouping.is_final = match settings.role {
            _ if settings.is_per_window => !is_view,
            Role::Subquery => is_windowed,
            _ => grouping.is_final && is_windowed,
        };
        let mut description = describe_groups(grouping);
        if !settings.is_per_window {
            description.extend(describe_time(grouping, is_view));
        } else if is_view {
            let keep = grouping.keep.unwrap_or(KEEP_MS);
            description.push(format!("Evicts a group {} after its last change.", duration(keep)));
            grouping.ttl = Some(keep);
        } else {
            description.push("Removes a group when its input window is complete.".to_owned());
            // A group expires as soon as the watermark passes the time of its rows.
            grouping.ttl = Some(1);
        }
        description.extend(describe_having(grouping));
        let kind = match () {
            () if is_view => FlowKind::ViewRows,
            () if grouping.is_final => FlowKind::Final,
            () if grouping.is_distinct => FlowKind::AppendOnly,
            () => FlowKind::Updating,
        };
        let is_constant = grouping.is_distinct && !is_windowed;
        ContinuousGroups {
            groups: GroupBy::new(select, identity_of),
            settings,
            kind,
            is_constant,
            description,
            time_ms: 0,
            wait_ms: None,
            is_busy: false,
        }
    }

    pub(crate) fn is_updating(&self) -> bool {
        matches!(self.kind, FlowKind::Updating | FlowKind::ViewRows)
    }

    /// Whether groups expire by their TTL.
    fn has_ttl(&self) -> bool {
        !self.groups.windows.is_windowed() && self.kind != FlowKind::Final
    }

    /// Whether the output has a row even without input. The results of a query do not, as in a query over one stream.
    fn has_empty_row(&self) -> bool {
        self.groups.output.is_one_group() && matches!(self.settings.role, Role::Subquery | Role::ViewCopy)
    }

    /// Adds the rows of a step to their groups.
    fn add(&mut self, input: &Input<'_>, outcome: &mut Outcome) -> Result<Progress, SqlError> {
        let closes = self.kind == FlowKind::Final || input.watermark != END;
        let now = if closes { input.watermark } else { self.time_ms };
        let mut progress = if self.settings.is_per_window && self.kind == FlowKind::ViewRows {
            // KEEP is measured on the wall clock, whatever the age of the windows.
            let wall = self.time_ms.max((self.groups.wall_clock)());
            let time_ms = wall.try_into().unwrap_or(0);
            let batches: Vec<_> = input.batches.iter().map(|batch| Rows { time_ms, ..*batch }).collect();
            self.groups.add_rows(&batches, wall, &mut outcome.errors)?
        } else {
            self.groups.add_rows(input.batches, now, &mut outcome.errors)?
        };
        if self.has_ttl() {
            progress.age = self.groups.windows.last_scan(progress.age);
        } else if self.settings.is_per_window {
            progress.age = now;
        }
        if now == END {
            self.groups.windows.advance(END);
        }
        Ok(progress)
    }

    /// Emits the changed and the expired groups, and removes the latter. Returns the state changes of the removals.
    fn emit(
        &mut self,
        progress: &Progress,
        mut expired: Vec<u32>,
        sink: &mut FlowSink<'_>,
    ) -> Result<Changes, SqlError> {
        let has_ttl = self.has_ttl();
        let has_empty_row = self.has_empty_row();
        let groups = &mut self.groups;
        let is_final =
            groups.emit == Emit::Closed || groups.view.as_ref().is_some_and(|view| view.is_final());

        // Merged sessions and evicted windows. A window that closes in this step is evicted in a later one.
        let mut changes = groups.table.take_deletions();
        let ages = (progress.age, groups.clock.oldest());
        groups.closed_windows.iter_mut().for_each(|closed| closed.remove(ages, &mut changes));
        changes.deleted().filter_map(group_id).for_each(|id| sink.delete(id));

        if is_final {
            expired.sort_by_key(|group| groups.table.span(*group).last);
            groups.emit_final(&mut expired, sink, *MAX_OUTPUT_BYTES)?;
        } else {
            let is_new_only = groups.emit == Emit::Created || self.is_constant;
            let mut shown = if is_new_only { &progress.created } else { &progress.changed }.clone();
            let GroupBy { table, windows, .. } = &*groups;
            shown.retain(|group| table.has(*group) && !windows.evicted.is_partial(table.span(*group).first));
            groups.output.write(table, &shown, sink)?;
        }
        if has_ttl {
            groups.windows.postpone(&groups.table, &mut expired, &progress.changed);
            let is_first = groups.schema.is_unstored() && self.settings.role == Role::Subquery;
            if has_empty_row && (!expired.is_empty() || is_first && groups.table.len() == 0) {
                sink.emit_empty(&groups.output, &groups.table)?;
                groups.schema.store(&mut changes);
            } else {
                expired.iter().for_each(|group| sink.remove(&groups.table, *group));
            }
        } else if self.kind == FlowKind::Updating {
            expired.iter().for_each(|group| sink.settle(&groups.table, *group));
        }
        changes.append(groups.retire(&expired, progress.wall));
        Ok(changes)
    }
}

impl Node for ContinuousGroups {
    fn step(&mut self, inputs: &[Input<'_>], outcome: &mut Outcome) -> Result<i64, SqlError> {
        let input = only(inputs)?;
        self.time_ms = step_time(input, self.time_ms);
        let closed_before = self.groups.windows.closed;
        let mut progress = self.add(input, outcome)?;
        let expired = self.groups.expire(&progress, &mut outcome.errors);
        let mut changes = match self.settings.role {
            Role::View => self.groups.retire_and_evict(&expired, &progress),
            _ => self.emit(&progress, expired, &mut FlowSink::new(self.kind, self.time_ms, outcome))?,
        };
        // The next operator relies on the watermark, so it must not go back after a restart.
        progress.stores_time |= self.settings.role == Role::Subquery
            && matches!(self.groups.clock.closing, Closing::EventTime(_))
            && self.groups.windows.closed > closed_before;
        self.is_busy = self.groups.store(&progress, &mut changes)?;
        outcome.changes.append(changes);

        let windows = &self.groups.windows;
        let due = self.groups.due.map(|due| if self.has_ttl() { windows.next_scan(due) } else { due });
        self.wait_ms = due.map(|due| due.saturating_sub(progress.now).try_into().unwrap_or(0));
        Ok(match self.kind {
            _ if input.watermark == END && !self.is_busy => END,
            FlowKind::Final => windows.first_open_end(self.groups.expiry(&progress)),
            _ if input.watermark == END => self.time_ms,
            _ => input.watermark,
        })
    }

    fn describe(&self) -> Vec<String> {
        self.description.clone()
    }

    fn restore(&mut self, key: &[u8], state: &[u8]) -> Result<bool, SqlError> {
        self.groups.restore(key, state)
    }

    fn part(&self, part: u32, each: &mut dyn FnMut(&[u8], &[u8])) {
        self.groups.part(part, each);
    }

    fn is_busy(&self) -> bool {
        self.is_busy
    }

    fn wait_ms(&self) -> Option<u64> {
        self.wait_ms
    }

    fn observe_shards(&mut self, shards: &[ShardProgress]) {
        self.groups.observe_shards(shards);
    }

    fn event_watermark(&mut self) -> Option<&mut Watermark> {
        self.groups.clock.watermark()
    }

    fn await_watermark(&mut self, time: i64) {
        let closing = self.groups.windows.end(Span::at(time.saturating_sub(1)));
        self.groups.clock.watermark().into_iter().for_each(|watermark| watermark.set_awaited(closing));
    }

    fn max_step_rows(&self) -> usize {
        self.groups.max_step_rows()
    }

    fn held_bytes(&self) -> usize {
        self.groups.used_bytes()
    }

    fn memory_advice(&self) -> String {
        match self.kind {
            FlowKind::ViewRows if self.settings.is_per_window => {
                "evict old windows sooner using WITH (KEEP = …)".to_owned()
            }
            _ if self.settings.is_per_window => "group by fewer distinct values".to_owned(),
            _ => self.groups.memory_advice(),
        }
    }

    fn build_indexes(&mut self, keys: &[IndexKey]) -> bool {
        self.groups.build_indexes(keys)
    }

    fn view_rows(&self) -> Option<Box<dyn Source + '_>> {
        Some(Box::new(self.groups.view_rows()?))
    }

    fn emit_current(&self, part: u32, time_ms: i64, outcome: &mut Outcome) -> Result<(), SqlError> {
        let Some(rows) = self.groups.view_rows() else { return Ok(()) };
        let GroupBy { table, output, schema, .. } = &self.groups;
        let sink = &mut FlowSink::new(FlowKind::ViewRows, time_ms, outcome);
        if output.is_one_group() && table.len() == 0 && part_of(&schema.key(GROUP)) == part {
            sink.emit_empty(output, table)?;
        }
        rows.emit_part(part, output, sink)
    }
}
