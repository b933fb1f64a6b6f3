//! The operator for grouped queries.

mod clock;
mod closed_windows;
mod continuous;
mod eviction;
mod finite;
mod flow_sink;
mod identity;
mod indexes;
mod input;
mod options;
mod output;
pub(crate) mod pipeline_node;
mod retracting;
mod rows;
mod state_schema;
mod table;
mod turns;
mod updating;
pub(crate) mod value_groups;
mod view;
mod window;

pub(crate) use finite::FEWER_GROUPS;
pub(crate) use identity::keeps_groups;
pub(crate) use options::{KEEP_MS, describe};

use crate::expressions::window::Span;
use crate::logical::select::Select;
use crate::operators::results::{Results, refused, unreadable_state};
use crate::operators::view_rows::ReadView;
use crate::state::changes::Changes;
use crate::values::struct_codec::varint;
use bytes::Bytes;
use clock::Clock;
use closed_windows::ClosedWindows;
use eviction::Retention;
use hstream_query::engine::{
    self, Cause, Context, IndexKey, Operator, Query, RowSet, ShardProgress, SqlError, Step,
};
use hstream_query::{StateLimit, part_of, scaled, split_state_prefix};
use identity::IdentityOf;
use indexes::ViewGroups;
use input::{Input, Target};
use options::{GRACE_MS, accepts_any_order};
use output::{Output, Sink};
use state_schema::{GROUP, SCHEMA, StateSchema, TIME, closed_at};
use std::time::Duration;
use table::Table;
use view::{View, ViewRows};
use window::Windows;

/// Minimum interval between steps, because each step emits a result for every changed group.
const MIN_STEP_INTERVAL: Duration = Duration::from_millis(50);
/// A step aims to keep its new groups, and its results, below this fraction of the memory limit.
const STEPS_PER_LIMIT: usize = 32;
/// Maximum number of groups that expire in one step, unless the step has changed more.
const MAX_EXPIRED: usize = if cfg!(test) { 100 } else { 64 << 10 };
/// Number of final results after which a step checks their size.
const FINAL_RESULTS_PER_CHECK: usize = 128;

/// The groups for which a query emits results.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Emit {
    Changed,
    Created,
    Closed,
    /// The query maintains a view.
    Never,
}

/// The state of a step after its rows have been added.
#[derive(Debug)]
struct Progress {
    /// All rows appended before this time have been read.
    now: i64,
    wall: i64,
    /// The time by which `TTL` and `KEEP` are measured.
    age: i64,
    has_rows: bool,
    /// Whether this is the first step over event time.
    is_first: bool,
    /// Whether the time entry is stored even if no group has changed.
    stores_time: bool,
    changed: Vec<u32>,
    created: Vec<u32>,
}

/// Assigns rows to groups and windows, updates their aggregates, and emits the changed groups.
#[derive(Debug)]
pub(crate) struct GroupBy {
    input: Input,
    schema: StateSchema,
    clock: Clock,
    windows: Windows,
    table: Table,
    emit: Emit,
    output: Output,
    view: Option<View>,
    read_view: Option<ReadView>,
    /// Set for a windowed view.
    closed_windows: Option<ClosedWindows>,
    /// Set for a view that accepts rows in any order.
    retention: Option<Retention>,
    /// Whether pages were restored. A stored group may then refer to them.
    has_pages: bool,
    /// See [`Rules::large_steps`](hstream_query::engine::Rules::large_steps).
    prefers_large_steps: bool,
    needs_time_order: bool,
    /// See [`Operator::due_ms`].
    due: Option<i64>,
    max_held_bytes: usize,
    /// Dates changes for `KEEP`. Append time cannot, because it lies in the past while a query reads a backlog.
    wall_clock: fn() -> i64,
}

impl GroupBy {
    /// Creates the operator. The query must have a grouping.
    pub(crate) fn new(mut select: Select, identity_of: IdentityOf) -> GroupBy {
        let grouping = select.grouping.take().unwrap_or_default();
        let is_view = select.query.is_view;
        let shape = grouping.window.as_ref().map(|window| window.shape);
        let input = Input::new(&select, &grouping);
        let schema = StateSchema::new(&grouping, select.rules.state_format, identity_of);
        let mut windows = Windows::new(shape, grouping.grace.unwrap_or(GRACE_MS), grouping.ttl);
        windows.retains_closed = is_view;
        let keep = grouping.keep.unwrap_or(KEEP_MS);
        let retention = shape.filter(|_| accepts_any_order(&grouping, is_view));
        let retention = retention.map(|shape| Retention::new(shape, keep, windows.end(Span::at(0))));
        let mut table = Table::new(&grouping, select.rules.state_format, retention.is_some(), input.hasher());
        table.set_prefix(schema.key(GROUP));
        GroupBy {
            input,
            schema,
            clock: Clock::new(&grouping, is_view),
            windows,
            table,
            emit: match () {
                () if is_view => Emit::Never,
                () if grouping.is_final => Emit::Closed,
                () if grouping.is_distinct => Emit::Created,
                () => Emit::Changed,
            },
            view: is_view.then(|| View::new(&grouping, &select.items, select.rules.strict)),
            output: Output::new(&grouping, select.items),
            read_view: None,
            closed_windows: (is_view && shape.is_some()).then(|| ClosedWindows::new(keep)),
            retention,
            has_pages: false,
            prefers_large_steps: select.rules.large_steps && !grouping.is_distinct && !grouping.is_final,
            needs_time_order: grouping.needs_time_order(),
            due: None,
            max_held_bytes: StateLimit::current().0,
            wall_clock,
        }
    }

    /// Enables reads of the view.
    pub(crate) fn with_reader(self, read_view: ReadView) -> GroupBy {
        GroupBy { read_view: Some(read_view), ..self }
    }

    fn write_time(&self, changes: &mut Changes) {
        if self.windows.is_windowed() {
            let key = self.schema.key(TIME);
            changes.set(|out| out.extend_from_slice(&key), |out| self.clock.write(&self.windows, out));
        }
    }

    /// Returns whether an entry is still needed, or `None` if it cannot be decoded.
    fn restore_entry(&mut self, stored: &[u8], state: &[u8]) -> Option<bool> {
        // A replaced statement with several operators has stored this entry.
        if split_state_prefix(stored).is_some() {
            return Some(false);
        }
        if stored == [SCHEMA] {
            self.schema.restore(state)?;
            self.table.set_prefix(self.schema.key(GROUP));
            return Some(true);
        }
        match self.schema.split(stored)? {
            (false, ..) => return Some(false),
            (_, TIME, []) => self.clock.restore(&mut self.windows, state)?,
            (_, TIME, mut key) => {
                let Some(aggregate) = self.schema.position(varint(&mut key)?, 0) else { return Some(false) };
                self.has_pages = true;
                self.table.restore_page(aggregate, key, state)?;
            }
            (_, GROUP, key) => self.restore_group(stored, key, state)?,
            _ => return None,
        }
        Some(true)
    }

    /// Restores a stored group. `key` is the part of the stored key after the generation.
    fn restore_group(&mut self, stored: &[u8], key: &[u8], state: &[u8]) -> Option<()> {
        if let Some(closed_windows) = &mut self.closed_windows {
            // The first step finds out when the restored groups expire.
            self.due = Some(0);
            let span = self.table.stored_span(key, state)?;
            let unmarked = if self.clock.is_append_time() { self.windows.end(span) } else { 0 };
            let is_final = self.windows.has_closed(span) && !self.has_pages;
            if let Some(time) = closed_at(state).or(is_final.then_some(unmarked)) {
                closed_windows.add(time, stored, state);
                return Some(());
            }
        }
        let span = self.table.restore(key, state, &self.schema)?;
        self.windows.expect(span);
        self.due = self.windows.next().map(|_| 0);
        Some(())
    }

    fn used_bytes(&self) -> usize {
        self.held_bytes().saturating_sub(self.table.free_bytes())
    }

    fn step_bytes(&self) -> usize {
        scaled(self.max_held_bytes.min(StateLimit::DEFAULT.0) / STEPS_PER_LIMIT)
    }

    fn memory_error(&self) -> SqlError {
        let limit = StateLimit(self.max_held_bytes).with_advice(&self.memory_advice());
        Cause::Limit.error(format!("the groups of this query take more than {limit}"))
    }

    fn memory_advice(&self) -> String {
        let advice = match (self.windows.is_windowed(), &self.view) {
            (false, _) => "expire old groups using WITH (TTL = …)",
            (true, Some(_)) => "evict old windows sooner using WITH (KEEP = …)",
            (true, None) => "close windows sooner using WITH (GRACE = …, IDLE_TIMEOUT = …)",
        };
        format!("{advice}, or group by fewer distinct values")
    }

    /// Adds rows to their groups. They may exceed the memory limit by a quarter, until expired groups are removed.
    fn add(&mut self, batches: &[engine::Rows<'_>], results: &mut Results) -> Result<(), SqlError> {
        let closed_bytes = self.closed_windows.as_ref().map_or(0, ClosedWindows::held_bytes);
        // Restored groups can be above the limit already, because a new TTL makes each of them larger.
        let limit = self.max_held_bytes.max(self.used_bytes()) + self.max_held_bytes / 4;
        let limit = limit.saturating_sub(closed_bytes);
        let error = self.memory_error();
        let check = |table: &Table| match table.held_bytes().saturating_sub(table.free_bytes()) <= limit {
            true => Ok(()),
            false => Err(error.clone()),
        };
        let GroupBy { input, table, windows, clock, .. } = self;
        input.add(batches, Target { table, windows, watermark: clock.watermark() }, results, check)
    }

    /// Begins a step by adding its rows.
    fn add_rows(
        &mut self,
        batches: &[engine::Rows<'_>],
        now: i64,
        results: &mut Results,
    ) -> Result<Progress, SqlError> {
        let wall = now.max((self.wall_clock)());
        let is_first = self.clock.start(wall);
        // A retry after a failure has the same rows, so it gives restored groups the same age.
        self.table.date(batches.iter().map(|batch| millis(batch.time_ms)).fold(now, i64::min));
        self.output.refresh_now();
        self.add(batches, results)?;
        let (changed, created) = self.table.take_changed();
        // At the memory limit, TTL and KEEP do not wait for the backlog.
        let age = if self.used_bytes() > self.max_held_bytes { wall } else { now };
        let has_rows = !batches.is_empty();
        let stores_time = has_rows && self.clock.watermark().is_some();
        Ok(Progress { now, wall, age, has_rows, is_first, stores_time, changed, created })
    }

    /// The time up to which groups have expired.
    fn expiry(&self, progress: &Progress) -> i64 {
        if self.windows.is_windowed() { self.windows.closed } else { progress.age }
    }

    /// Evicts open windows and advances the clock. Returns the groups that have expired.
    fn expire(&mut self, progress: &Progress, results: &mut Results) -> Vec<u32> {
        let Progress { now, wall, age, .. } = *progress;
        let mut budget = MAX_EXPIRED.max(progress.changed.len());
        self.windows.evicted.continue_removal(&mut self.table, &mut budget);
        if let Some(retention) = &mut self.retention {
            retention.note(&mut self.table, &progress.changed, wall);
            let ages = (age, self.clock.oldest());
            retention.evict((&mut self.table, &mut self.windows.evicted), ages, &mut budget);
        }
        self.clock.advance(&mut self.windows, &self.table, now);
        let expired = self.windows.expired(&self.table, self.expiry(progress), budget);
        if !self.windows.is_windowed() && age > now {
            let early =
                expired.iter().filter(|group| self.windows.end(self.table.span(**group)) > now).count();
            if early > 0 {
                let why =
                    format!("{early} groups expired by the wall clock before the query had read its backlog");
                results.leave_out_group("expired at the memory limit", why.into());
            }
        }
        expired
    }

    /// Emits the final results of closed groups up to about `max_bytes`, and postpones the others.
    fn emit_final(
        &mut self,
        closed: &mut Vec<u32>,
        sink: &mut impl Sink,
        max_bytes: usize,
    ) -> Result<(), SqlError> {
        let mut count = 0;
        for groups in closed.chunks(FINAL_RESULTS_PER_CHECK) {
            if sink.result_bytes() > max_bytes {
                break;
            }
            self.output.write(&self.table, groups, sink)?;
            count += groups.len();
        }
        closed.drain(count..).for_each(|group| self.windows.expect(self.table.span(group)));
        Ok(())
    }

    /// Removes expired groups from the table. A view retains those that had a window.
    fn retire(&mut self, expired: &[u32], wall: i64) -> Changes {
        match self.closed_windows {
            Some(_) => expired.iter().for_each(|group| self.table.finish(*group)),
            None => expired.iter().for_each(|group| self.table.remove(*group)),
        }
        let mut changes = self.table.take_deletions();
        self.table.take_pages(&self.schema, &mut changes);
        let Some(closed_windows) = &mut self.closed_windows else { return changes };
        for group in expired {
            let time =
                if self.clock.is_append_time() { self.windows.end(self.table.span(*group)) } else { wall };
            let before = changes.len();
            self.table.write(*group, &self.schema, Some(time), &mut changes);
            if let Some((key, state)) = changes.last().filter(|_| changes.len() > before) {
                closed_windows.add(time, key, state);
            }
            self.table.take_out(*group);
        }
        changes
    }

    /// Like [`GroupBy::retire`], and evicts the closed windows that are due.
    fn retire_and_evict(&mut self, expired: &[u32], progress: &Progress) -> Changes {
        let mut changes = self.retire(expired, progress.wall);
        let ages = (progress.age, self.clock.oldest());
        self.closed_windows.iter_mut().for_each(|closed| closed.remove(ages, &mut changes));
        changes
    }

    /// Ends a step by storing the changed groups. Returns whether more groups are due for removal.
    fn store(&mut self, progress: &Progress, changes: &mut Changes) -> Result<bool, SqlError> {
        let next_eviction = self.next_eviction();
        let will_shrink = self.windows.next().is_some_and(|next| next <= self.expiry(progress))
            || next_eviction.is_some_and(|next| next <= progress.age);
        if progress.has_rows && !will_shrink && self.used_bytes() > self.max_held_bytes {
            return Err(self.memory_error());
        }
        self.due = self.clock.due(&self.windows, progress.now).into_iter().chain(next_eviction).min();

        progress.changed.iter().for_each(|group| self.table.write(*group, &self.schema, None, changes));
        let has_dated_groups = progress.is_first && self.due.is_some();
        if !changes.is_empty() || has_dated_groups || progress.stores_time || self.schema.is_outdated() {
            self.write_time(changes);
            self.schema.store(changes);
        }
        self.view_groups().into_iter().for_each(|(view, groups)| view.indexes.follow(groups));
        Ok(will_shrink)
    }

    /// Returns the wall-clock time of the next eviction from a view.
    fn next_eviction(&self) -> Option<i64> {
        let closed = self.closed_windows.as_ref().and_then(|closed| closed.next(self.clock.oldest()));
        let open = self.retention.as_ref().and_then(Retention::next);
        [closed, open, self.windows.evicted.has_partial().then_some(0)].into_iter().flatten().min()
    }

    fn view_groups(&mut self) -> Option<(&mut View, ViewGroups<'_>)> {
        let groups =
            ViewGroups { table: &mut self.table, closed: self.closed_windows.as_mut(), schema: &self.schema };
        Some((self.view.as_mut()?, groups))
    }

    fn view_rows(&self) -> Option<ViewRows<'_>> {
        let GroupBy { table, schema, windows, .. } = self;
        let view = self.view.as_ref()?;
        let closed_windows = self.closed_windows.as_ref();
        Some(ViewRows { view, table, evicted: &windows.evicted, closed_windows, schema, skipped: None })
    }
}

/// The time by which `KEEP` is measured, unless the watermark is later.
pub(crate) fn wall_clock() -> i64 {
    if cfg!(test) { 0 } else { chrono::Utc::now().timestamp_millis() }
}

fn millis(time: u64) -> i64 {
    i64::try_from(time).unwrap_or(i64::MAX)
}

impl Operator for GroupBy {
    fn restore(&mut self, stored: &[u8], state: &[u8]) -> Result<bool, SqlError> {
        self.restore_entry(stored, state).ok_or_else(|| {
            let shortage = self.table.columns_mut().iter_mut().find_map(|column| column.take_shortage());
            shortage.unwrap_or_else(unreadable_state)
        })
    }

    fn observe_shards(&mut self, shards: &[ShardProgress]) {
        self.clock.watermark().into_iter().for_each(|watermark| watermark.observe(shards));
    }

    fn holdup(&mut self) -> Option<hstream_query::engine::Holdup> {
        self.clock.watermark()?.holdup(false)
    }

    fn needs_time_order(&self) -> bool {
        self.needs_time_order
    }

    fn prefers_large_steps(&self) -> bool {
        self.prefers_large_steps
    }

    fn max_step_rows(&self) -> usize {
        let group_bytes = self.table.slot_bytes().max(self.output.result_bytes());
        (self.step_bytes() / group_bytes / self.windows.per_row() as usize).max(1)
    }

    fn step(&mut self, batches: &[engine::Rows<'_>], watermark_ms: u64) -> Result<Step, SqlError> {
        let mut results = Results::default();
        let progress = self.add_rows(batches, millis(watermark_ms), &mut results)?;
        match self.emit {
            Emit::Changed => self.output.write(&self.table, &progress.changed, &mut results)?,
            Emit::Created => self.output.write(&self.table, &progress.created, &mut results)?,
            Emit::Closed | Emit::Never => {}
        }
        let mut expired = self.expire(&progress, &mut results);
        if self.emit == Emit::Closed {
            self.emit_final(&mut expired, &mut results, self.step_bytes())?;
        }
        let mut changes = self.retire_and_evict(&expired, &progress);
        self.store(&progress, &mut changes)?;
        Ok(results.into_step(changes.finish()))
    }

    fn part(&self, part: u32, each: &mut dyn FnMut(&[u8], &[u8])) {
        let mut one = Changes::default();
        for group in self.table.part(part) {
            one.clear();
            self.table.write(group, &self.schema, None, &mut one);
            one.last().into_iter().for_each(|(key, state)| each(key, state));
        }
        let mut if_in_part = |key: &[u8], state: &[u8]| {
            if part_of(key) == part {
                each(key, state);
            }
        };
        let mut states = Changes::default();
        states.set(|out| out.push(SCHEMA), |out| self.schema.write(out));
        self.write_time(&mut states);
        states.finish().into_iter().for_each(|(key, state)| if_in_part(&key, &state.unwrap_or_default()));
        self.table.pages(&self.schema, &mut if_in_part);
        self.closed_windows
            .iter()
            .flat_map(ClosedWindows::iter)
            .for_each(|(key, state)| if_in_part(key, state));
    }

    fn select(&self, select: &Query) -> Result<Vec<Bytes>, SqlError> {
        let mut snapshot = self.snapshot(select, &Context::latest(), self.max_held_bytes)?;
        let pages = std::iter::from_fn(|| Some(snapshot.next_page(1 << 20)).filter(|page| !page.is_empty()));
        Ok(pages.flatten().collect())
    }

    fn snapshot(
        &self,
        select: &Query,
        context: &Context,
        max_bytes: usize,
    ) -> Result<Box<dyn RowSet>, SqlError> {
        let (rows, read_view) = (self.view_rows().zip(self.read_view))
            .ok_or_else(|| refused("only a view can be read without EMIT CHANGES"))?;
        read_view(select, context, &rows, max_bytes)
    }

    fn build_indexes(&mut self, keys: &[IndexKey]) -> bool {
        self.view_groups().is_none_or(|(view, groups)| view.build_indexes(keys, groups))
    }

    fn due_ms(&self) -> Option<u64> {
        self.due.map(|due| due.try_into().unwrap_or(0))
    }

    fn pace(&self) -> Duration {
        MIN_STEP_INTERVAL
    }

    fn held_bytes(&self) -> usize {
        self.table.held_bytes()
            + self.closed_windows.as_ref().map_or(0, ClosedWindows::held_bytes)
            + self.view.as_ref().map_or(0, View::index_bytes)
    }
}

#[cfg(test)]
mod tests;
