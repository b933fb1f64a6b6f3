//! The operator for grouped queries.

mod closed_windows;
mod output;
mod rows;
mod state_schema;
mod table;
mod view;
mod watermark;
mod window;

use crate::evaluator::MAX_CHUNK_ROWS;
use crate::parser::{self, Select};
use crate::record::Records;
use crate::results::{NO_ROW, Results, refused};
use crate::scan::Scan;
use crate::state_codec::{signed, write_signed};
use bytes::Bytes;
use closed_windows::ClosedWindows;
use hstream_query::engine::{self, Operator, Query, SqlError, Step};
use hstream_query::part_of;
use output::Output;
use rows::Rows;
use state_schema::{Changes, GROUP, StateSchema, TIME};
use std::time::Duration;
use table::Table;
use view::View;
use watermark::{Watermark, time_of};
use window::Windows;

/// Minimum interval between steps, because each step emits a result for every changed group.
const MIN_STEP_INTERVAL: Duration = Duration::from_millis(50);
/// Default grace period for late rows, in milliseconds.
pub(crate) const GRACE_MS: i64 = 60_000;
/// Default retention of a view's closed windows, in milliseconds.
pub(crate) const KEEP_MS: i64 = 24 * 3_600_000;
/// Maximum number of groups closed in one step, which bounds the size of a step.
const MAX_CLOSED: usize = if cfg!(test) { 100 } else { 64 << 10 };

/// Assigns rows to groups and windows, updates their aggregates, and emits the changed groups.
#[derive(Debug)]
pub(crate) struct GroupBy {
    /// Evaluates the `GROUP BY` expressions, then the aggregate arguments, then the event time.
    scan: Scan,
    /// Number of `GROUP BY` expressions.
    by: usize,
    schema: StateSchema,
    /// For event-time windows: the text of the time expression, and the watermark.
    time: Option<(String, Watermark)>,
    windows: Windows,
    is_final: bool,
    rows: Rows,
    table: Table,
    output: Output,
    /// Set if the query maintains a view, in which case it emits no results.
    view: Option<View>,
    /// Set for a windowed view.
    closed_windows: Option<ClosedWindows>,
}

impl GroupBy {
    /// Creates the operator. The query must have a grouping.
    pub(crate) fn new(mut select: Select) -> GroupBy {
        let grouping = select.grouping.take().unwrap_or_default();
        let arguments = grouping.aggregates.iter().map(|aggregate| &aggregate.argument);
        let expressions = grouping.by.iter().map(|(expression, _)| expression).chain(arguments);
        let expressions = expressions.chain(grouping.time.iter().map(|(expression, _)| expression));
        let filter = select.filter.map(|(condition, _)| condition);
        let (rows, schema) = (Rows::default(), StateSchema::new(&grouping));
        let mut table = Table::new(&grouping, rows.hasher().clone());
        table.begin_keys(schema.key(GROUP));
        let is_view = select.query.is_view;
        let having = || grouping.having.as_ref().map(|(condition, _)| condition.clone());
        GroupBy {
            view: is_view.then(|| View::new(having(), &select.items)),
            closed_windows: (is_view && grouping.window.is_some())
                .then(|| ClosedWindows::new(grouping.keep.unwrap_or(KEEP_MS))),
            scan: Scan::new(&select.columns, filter, expressions.cloned().collect()),
            by: grouping.by.len(),
            windows: Windows::new(grouping.window, grouping.grace.unwrap_or(GRACE_MS), grouping.ttl),
            schema,
            table,
            rows,
            output: Output::new(&grouping, select.items),
            is_final: grouping.is_final,
            time: grouping.time.map(|(_, text)| (text, Watermark::default())),
        }
    }

    /// Stores the time up to which windows are closed, if the query has windows.
    fn write_time(&self, changes: &mut Changes) {
        let Some(closed) = self.windows.closed() else { return };
        let behind = self.time.as_ref().and_then(|(_, watermark)| watermark.behind);
        let state = |out: &mut Vec<u8>| {
            write_signed(out, closed);
            behind.into_iter().for_each(|behind| write_signed(out, behind));
        };
        changes.set(|out| out.extend_from_slice(&self.schema.key(TIME)), state);
    }

    fn restore_time(&mut self, mut state: &[u8]) -> Option<()> {
        self.windows.restore_closed(signed(&mut state)?);
        if let (Some((_, watermark)), false) = (&mut self.time, state.is_empty()) {
            watermark.behind = Some(signed(&mut state)?);
        }
        Some(())
    }

    /// Restores a stored group. `key` is the part of the stored key after the generation.
    fn restore_group(&mut self, stored: &[u8], key: &[u8], state: &[u8]) -> Option<()> {
        if let Some(closed_windows) = &mut self.closed_windows {
            let span = self.table.stored_span(key, state)?;
            if self.windows.has_closed(span) {
                closed_windows.add(self.windows.end(span), stored, state);
                return Some(());
            }
        }
        let span = self.table.restore(key, self.by, state, &self.schema.aggregates)?;
        self.windows.restore(span);
        Some(())
    }

    /// Removes expired groups. A view retains those that had a window.
    fn close(&mut self, closed: &[u32]) -> Changes {
        let Some(closed_windows) = &mut self.closed_windows else {
            closed.iter().for_each(|group| self.table.remove(*group));
            return self.table.take_gone();
        };
        let mut changes = self.table.take_gone();
        for group in closed {
            self.table.finish(*group);
            self.table.write(*group, &self.schema.aggregates, &mut changes);
            if let Some((key, state)) = changes.last() {
                closed_windows.add(self.windows.end(self.table.span(*group)), key, state);
            }
            self.table.take_out(*group);
        }
        if let Some(closed) = self.windows.closed() {
            closed_windows.remove(closed, &mut changes);
        }
        changes
    }

    /// Adds rows to their groups.
    fn add(&mut self, batches: &[engine::Rows<'_>], results: &mut Results) -> Result<(), SqlError> {
        let records = Records::read(batches, Some(self.scan.named()), |place, why| {
            results.leave_out(NO_ROW, place, why)
        });
        let GroupBy { scan, by, schema, time, windows, rows, table, closed_windows, .. } = self;
        let closed_windows = closed_windows.as_ref().map_or(0, ClosedWindows::held_bytes);
        let aggregates = &schema.aggregates;
        let mut groups = Vec::new();
        scan.read(&records, results, |evaluated, results| {
            let place_of = |place: usize| records.place(evaluated.rows[place]);
            let appended = |place: usize| i64::try_from(records.time_ms(evaluated.rows[place])).unwrap_or(0);
            let time = |place| match time {
                None => Ok(appended(place)),
                Some((text, watermark)) => {
                    let value = evaluated.result(*by + aggregates.len(), place);
                    let time = time_of(&value).map_err(|why| ("no time", format!("{text}: {why}")))?;
                    watermark.note(place_of(place).0, appended(place), time);
                    Ok(time)
                }
            };
            rows.read(evaluated, *by, time, |place, (reason, why)| {
                results.leave_out(reason, place_of(place), why)
            });
            for back in 0..windows.per_row() {
                windows.assign(table, rows, back, &mut groups, |place| {
                    let why =
                        "its window has closed; WITH (GRACE = INTERVAL …) keeps windows open for longer";
                    results.leave_out("late", place_of(place), why.to_owned());
                });
                table.add(evaluated, *by, &groups, |place, aggregate, why| {
                    // Report the error once: the row's other windows reject the same value.
                    if let (0, Some((_, text))) = (back, aggregates.get(aggregate)) {
                        results.leave_out(
                            "left out of an aggregate",
                            place_of(place),
                            format!("{text}: {why}"),
                        );
                    }
                });
                table.check(closed_windows)?;
            }
            Ok(())
        })
    }
}

impl Operator for GroupBy {
    fn restore(&mut self, stored: &[u8], state: &[u8]) -> Result<bool, SqlError> {
        let is_taken = match stored {
            [state_schema::SCHEMA] => self.schema.restore(state).map(|()| {
                self.table.begin_keys(self.schema.key(GROUP));
                true
            }),
            _ => self.schema.has(stored).and_then(|(is_ours, first, key)| match first {
                _ if !is_ours => Some(false),
                TIME => self.restore_time(state).map(|()| true),
                GROUP => self.restore_group(stored, key, state).map(|()| true),
                _ => None,
            }),
        };
        is_taken.ok_or_else(|| {
            refused("a stored state of this query cannot be read: perhaps a later release has written it")
        })
    }

    fn step(&mut self, batches: &[engine::Rows<'_>], watermark_ms: u64) -> Result<Step, SqlError> {
        let mut results = Results::default();
        self.add(batches, &mut results)?;
        let changed = self.table.take_changed();
        if self.view.is_none() && !self.is_final {
            self.output.write(&self.table, &changed, &mut results)?;
        }
        let now = i64::try_from(watermark_ms).unwrap_or(i64::MAX);
        self.table.date(now);
        let now = self.time.as_mut().map_or(Some(now), |(_, watermark)| watermark.at(now));
        let closed = now.map(|now| self.windows.close(&self.table, now, MAX_CLOSED)).unwrap_or_default();
        if self.view.is_none() && self.is_final {
            self.output.write(&self.table, &closed, &mut results)?;
        }
        let mut changes = self.close(&closed);
        changed.into_iter().for_each(|group| self.table.write(group, &self.schema.aggregates, &mut changes));
        if !changes.is_empty() {
            self.write_time(&mut changes);
            self.schema.store(&mut changes);
        }
        Ok(results.into_step(changes.finish()))
    }

    fn part(&self, part: u32, each: &mut dyn FnMut(&[u8], &[u8])) {
        let mut states = Changes::default();
        states.set(|out| out.push(state_schema::SCHEMA), |out| self.schema.write(out));
        self.write_time(&mut states);
        let is_here = |(key, _): &(Bytes, _)| part_of(key) == part;
        let of_all = states.finish().into_iter().filter(is_here);
        let mut states = Changes::default();
        self.table.part(part).for_each(|group| self.table.write(group, &self.schema.aggregates, &mut states));
        let states = of_all.chain(states.finish());
        states.for_each(|(key, state)| each(&key, &state.unwrap_or_default()));
        let closed_windows = self.closed_windows.iter().flat_map(ClosedWindows::iter);
        closed_windows.filter(|(key, _)| part_of(key) == part).for_each(|(key, state)| each(key, state));
    }

    fn select(&self, select: &Query) -> Result<Vec<Bytes>, SqlError> {
        let view =
            self.view.as_ref().ok_or_else(|| refused("only a view can be read without EMIT CHANGES"))?;
        let request = view.request(parser::select(select)?)?;
        let wanted = request.key(self.by);
        let output = self.output.for_request(request);
        let mut results = Results::default();
        if !self.is_final {
            output.write(&self.table, &self.table.with_key(wanted.as_deref()), &mut results)?;
        }
        let mut table = self.table.another();
        for (key, state) in self.closed_windows.iter().flat_map(ClosedWindows::iter) {
            let Some((_, _, key)) = self.schema.has(key) else { continue };
            let values = table.take_apart(key).map(|(_, values)| values);
            if wanted.is_none() || wanted.as_deref() == values {
                table.restore(key, self.by, state, &self.schema.aggregates);
            }
            if table.len() == MAX_CHUNK_ROWS {
                output.write(&table, &table.with_key(None), &mut results)?;
                table = self.table.another();
            }
        }
        output.write(&table, &table.with_key(None), &mut results)?;
        Ok(results.into_structs())
    }

    fn due_ms(&self) -> Option<u64> {
        let behind = self.time.as_ref().map_or(Some(0), |(_, watermark)| watermark.behind);
        let closed_windows = self.closed_windows.as_ref().and_then(ClosedWindows::next);
        let next = self.windows.next().into_iter().chain(closed_windows).min()?;
        Some(next.saturating_add(behind?).try_into().unwrap_or(0))
    }

    fn pace(&self) -> Duration {
        MIN_STEP_INTERVAL
    }

    fn held_bytes(&self) -> usize {
        self.table.held_bytes() + self.closed_windows.as_ref().map_or(0, ClosedWindows::held_bytes)
    }
}

#[cfg(test)]
mod tests;
