//! A query with groups at work.

mod clock;
mod kept;
mod layout;
mod output;
mod rows;
mod table;
mod view;
mod window;

use crate::evaluator::MAX_CHUNK_ROWS;
use crate::intake::Intake;
use crate::parser::{self, Select};
use crate::record::Records;
use crate::results::{NO_ROW, Results, refused};
use crate::stored::{signed, write_signed};
use bytes::Bytes;
use clock::{Clock, time_of};
use hstream_query::engine::{self, Query, SqlError, Step, Work};
use hstream_query::part_of;
use kept::Kept;
use layout::{Changes, GROUP, Layout, TIME};
use output::Output;
use rows::Rows;
use std::time::Duration;
use table::Table;
use view::View;
use window::Windows;

/// Least time between two steps: each gives a result for every group that has changed.
const PACE: Duration = Duration::from_millis(50);
/// How long windows take late rows, in milliseconds, unless the query says it.
pub(crate) const GRACE_MS: i64 = 60_000;
/// How long groups of a view stay after their window has closed, in milliseconds, unless the query says it.
pub(crate) const KEEP_MS: i64 = 24 * 3_600_000;
/// Most groups that go in one step, so that it stays small.
const MAX_CLOSED: usize = if cfg!(test) { 100 } else { 64 << 10 };

/// See the module.
#[derive(Debug)]
pub(crate) struct Groups {
    /// Its expressions are those of `GROUP BY`, then the arguments of the aggregates, then the time of a row.
    intake: Intake,
    /// How many values `GROUP BY` names.
    by: usize,
    layout: Layout,
    /// For windows by a column of the rows: the text of that.
    time: Option<(String, Clock)>,
    windows: Windows,
    is_final: bool,
    rows: Rows,
    table: Table,
    output: Output,
    /// For the query of a view, which gives no results.
    view: Option<View>,
    /// For one with windows.
    kept: Option<Kept>,
}

impl Groups {
    /// For a query that has groups.
    pub(crate) fn new(mut select: Select) -> Groups {
        let grouping = select.grouping.take().unwrap_or_default();
        let arguments = grouping.aggregates.iter().map(|aggregate| &aggregate.argument);
        let expressions = grouping.by.iter().map(|(expression, _)| expression).chain(arguments);
        let expressions = expressions.chain(grouping.time.iter().map(|(expression, _)| expression));
        let filter = select.filter.map(|(condition, _)| condition);
        let (rows, layout) = (Rows::default(), Layout::new(&grouping));
        let mut table = Table::new(&grouping, rows.hasher().clone());
        table.begin_keys(layout.key(GROUP));
        let is_view = select.query.is_view;
        let having = || grouping.having.as_ref().map(|(condition, _)| condition.clone());
        Groups {
            view: is_view.then(|| View::new(having(), &select.items)),
            kept: (is_view && grouping.window.is_some()).then(|| Kept::new(grouping.keep.unwrap_or(KEEP_MS))),
            intake: Intake::new(&select.columns, filter, expressions.cloned().collect()),
            by: grouping.by.len(),
            windows: Windows::new(grouping.window, grouping.grace.unwrap_or(GRACE_MS), grouping.ttl),
            layout,
            table,
            rows,
            output: Output::new(&grouping, select.items),
            is_final: grouping.is_final,
            time: grouping.time.map(|(_, text)| (text, Clock::default())),
        }
    }

    /// Writes up to when windows have closed, if there are some.
    fn write_time(&self, changes: &mut Changes) {
        let Some(closed) = self.windows.closed() else { return };
        let behind = self.time.as_ref().and_then(|(_, clock)| clock.behind);
        let state = |out: &mut Vec<u8>| {
            write_signed(out, closed);
            behind.into_iter().for_each(|behind| write_signed(out, behind));
        };
        changes.set(|out| out.extend_from_slice(&self.layout.key(TIME)), state);
    }

    fn restore_time(&mut self, mut state: &[u8]) -> Option<()> {
        self.windows.restore_closed(signed(&mut state)?);
        if let (Some((_, clock)), false) = (&mut self.time, state.is_empty()) {
            clock.behind = Some(signed(&mut state)?);
        }
        Some(())
    }

    /// Takes back the group that is stored under a key, of which `key` is the part behind the generation.
    fn restore_group(&mut self, stored: &[u8], key: &[u8], state: &[u8]) -> Option<()> {
        if let Some(kept) = &mut self.kept {
            let span = self.table.stored_span(key, state)?;
            if self.windows.has_closed(span) {
                kept.add(self.windows.end(span), stored, state);
                return Some(());
            }
        }
        let span = self.table.restore(key, self.by, state, &self.layout.aggregates)?;
        self.windows.restore(span);
        Some(())
    }

    /// Removes groups whose time has come. Those of a view stay for a while if they had a window.
    fn close(&mut self, closed: &[u32]) -> Changes {
        let Some(kept) = &mut self.kept else {
            closed.iter().for_each(|group| self.table.remove(*group));
            return self.table.take_gone();
        };
        let mut changes = self.table.take_gone();
        for group in closed {
            self.table.finish(*group);
            self.table.write(*group, &self.layout.aggregates, &mut changes);
            if let Some((key, state)) = changes.last() {
                kept.add(self.windows.end(self.table.span(*group)), key, state);
            }
            self.table.take_out(*group);
        }
        if let Some(closed) = self.windows.closed() {
            kept.remove(closed, &mut changes);
        }
        changes
    }

    /// Takes rows in.
    fn add(&mut self, batches: &[engine::Rows<'_>], results: &mut Results) -> Result<(), SqlError> {
        let records = Records::read(batches, Some(self.intake.named()), |place, why| {
            results.leave_out(NO_ROW, place, why)
        });
        let Groups { intake, by, layout, time, windows, rows, table, kept, .. } = self;
        let kept = kept.as_ref().map_or(0, Kept::held_bytes);
        let aggregates = &layout.aggregates;
        let mut groups = Vec::new();
        intake.read(&records, results, |evaluated, results| {
            let place_of = |place: usize| records.place(evaluated.rows[place]);
            let appended = |place: usize| i64::try_from(records.time_ms(evaluated.rows[place])).unwrap_or(0);
            let time = |place| match time {
                None => Ok(appended(place)),
                Some((text, clock)) => {
                    let value = evaluated.result(*by + aggregates.len(), place);
                    let time = time_of(&value).map_err(|why| ("no time", format!("{text}: {why}")))?;
                    clock.note(place_of(place).0, appended(place), time);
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
                    // The other windows of a row do not take its value either.
                    if let (0, Some((_, text))) = (back, aggregates.get(aggregate)) {
                        results.leave_out(
                            "left out of an aggregate",
                            place_of(place),
                            format!("{text}: {why}"),
                        );
                    }
                });
                table.check(kept)?;
            }
            Ok(())
        })
    }
}

impl Work for Groups {
    fn restore(&mut self, stored: &[u8], state: &[u8]) -> Result<bool, SqlError> {
        let is_taken = match stored {
            [layout::LAYOUT] => self.layout.restore(state).map(|()| {
                self.table.begin_keys(self.layout.key(GROUP));
                true
            }),
            _ => self.layout.has(stored).and_then(|(is_ours, first, key)| match first {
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

    fn step(&mut self, batches: &[engine::Rows<'_>], clock_ms: u64) -> Result<Step, SqlError> {
        let mut results = Results::default();
        self.add(batches, &mut results)?;
        let changed = self.table.take_changed();
        if self.view.is_none() && !self.is_final {
            self.output.write(&self.table, &changed, &mut results)?;
        }
        let now = i64::try_from(clock_ms).unwrap_or(i64::MAX);
        self.table.date(now);
        let now = self.time.as_mut().map_or(Some(now), |(_, clock)| clock.at(now));
        let closed = now.map(|now| self.windows.close(&self.table, now, MAX_CLOSED)).unwrap_or_default();
        if self.view.is_none() && self.is_final {
            self.output.write(&self.table, &closed, &mut results)?;
        }
        let mut changes = self.close(&closed);
        changed.into_iter().for_each(|group| self.table.write(group, &self.layout.aggregates, &mut changes));
        if !changes.is_empty() {
            self.write_time(&mut changes);
            self.layout.store(&mut changes);
        }
        Ok(results.into_step(changes.finish()))
    }

    fn part(&self, part: u32, each: &mut dyn FnMut(&[u8], &[u8])) {
        let mut states = Changes::default();
        states.set(|out| out.push(layout::LAYOUT), |out| self.layout.write(out));
        self.write_time(&mut states);
        let is_here = |(key, _): &(Bytes, _)| part_of(key) == part;
        let of_all = states.finish().into_iter().filter(is_here);
        let mut states = Changes::default();
        self.table.part(part).for_each(|group| self.table.write(group, &self.layout.aggregates, &mut states));
        let states = of_all.chain(states.finish());
        states.for_each(|(key, state)| each(&key, &state.unwrap_or_default()));
        let kept = self.kept.iter().flat_map(Kept::iter);
        kept.filter(|(key, _)| part_of(key) == part).for_each(|(key, state)| each(key, state));
    }

    fn select(&self, select: &Query) -> Result<Vec<Bytes>, SqlError> {
        let view = self.view.as_ref().ok_or_else(|| refused("only a view can be read at once"))?;
        let request = view.request(parser::select(select)?)?;
        let wanted = request.key(self.by);
        let output = self.output.for_request(request);
        let mut results = Results::default();
        if !self.is_final {
            output.write(&self.table, &self.table.with_key(wanted.as_deref()), &mut results)?;
        }
        let mut table = self.table.another();
        for (key, state) in self.kept.iter().flat_map(Kept::iter) {
            let Some((_, _, key)) = self.layout.has(key) else { continue };
            let values = table.take_apart(key).map(|(_, values)| values);
            if wanted.is_none() || wanted.as_deref() == values {
                table.restore(key, self.by, state, &self.layout.aggregates);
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
        let behind = self.time.as_ref().map_or(Some(0), |(_, clock)| clock.behind);
        let kept = self.kept.as_ref().and_then(Kept::next);
        let next = self.windows.next().into_iter().chain(kept).min()?;
        Some(next.saturating_add(behind?).try_into().unwrap_or(0))
    }

    fn pace(&self) -> Duration {
        PACE
    }

    fn held_bytes(&self) -> usize {
        self.table.held_bytes() + self.kept.as_ref().map_or(0, Kept::held_bytes)
    }
}

#[cfg(test)]
mod compared;
#[cfg(test)]
mod restored;
#[cfg(test)]
mod tests;
