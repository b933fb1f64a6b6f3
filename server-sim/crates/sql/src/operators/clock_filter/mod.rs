//! Filters rows by a condition on `NOW()`, so that they enter and leave a view as time passes.
//!
//! The operator stores only the rows for which the condition can still change, each with a timer. Timers are not
//! stored: after a restore, every row is due.
//!
//! | key | state |
//! | --- | --- |
//! | 0 | the number of append-only rows that were given an id, as 8 big-endian bytes |
//! | 1, row id | 1 if the condition holds and else 0; its shard, LSN, batch index and time as varints; the record |

mod condition;
#[cfg(test)]
mod tests;
mod trend;

pub(crate) use condition::{can_follow_clock, is_random, is_volatile};

use crate::expressions::Expression;
use crate::expressions::window::MAX_TIME_MS;
use crate::operators::flow::{END, Input, Origin, Output};
use crate::operators::materialize::RowTable;
use crate::operators::node::{MAX_OUTPUT_BYTES, Node, Outcome};
use crate::operators::results::{NO_ROW, WHERE_FAILED, refused, unreadable_state};
use crate::state::state_codec::{text, write_sized};
use crate::values::Value;
use crate::values::record::{Column, Columns, Records};
use crate::values::struct_codec::{self, varint, write_varint};
use condition::ClockCondition;
use hstream_query::engine::SqlError;
use hstream_query::part_of;
use std::collections::BTreeSet;

/// First bytes of keys.
const NUMBERED: u8 = 0;
const ROW: u8 = 1;
/// The memory of a timer in a half-full tree, and of its time by row number.
const TIMER_BYTES: usize = 2 * size_of::<(i64, u32)>() + size_of::<i64>();

/// The state of a row.
#[derive(Debug, Clone, Copy)]
struct Stored<'a> {
    is_shown: bool,
    origin: Origin,
    key: &'a str,
    fields: &'a [u8],
}

impl Stored<'_> {
    fn write(&self, out: &mut Vec<u8>) {
        let Origin { position: (shard, lsn, index), time_ms } = self.origin;
        out.push(self.is_shown.into());
        [shard, lsn, index.into(), time_ms].into_iter().for_each(|number| write_varint(out, number));
        write_sized(out, self.key.as_bytes());
        out.extend_from_slice(self.fields);
    }

    fn parse(state: &[u8]) -> Option<Stored<'_>> {
        let (is_shown, mut rest) = state.split_first()?;
        let position = (varint(&mut rest)?, varint(&mut rest)?, varint(&mut rest)?.try_into().ok()?);
        let origin = Origin { position, time_ms: varint(&mut rest)? };
        Some(Stored { is_shown: *is_shown == 1, origin, key: text(&mut rest)?, fields: rest })
    }
}

/// Why rows are tested.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Cause {
    Arrival,
    Timer,
}

/// The input must be the flow of another operator. The output is updating, and a row keeps its origin.
#[derive(Debug)]
pub(crate) struct ClockFilter {
    condition: ClockCondition,
    columns: Columns,
    text: String,
    has_updating_input: bool,
    /// If every row stays in the output: the encoded field that it gets while the condition fails, and while it holds.
    marks: Option<[Vec<u8>; 2]>,
    rows: RowTable,
    /// The time and the number of each row, and the same times by row number.
    timers: BTreeSet<(i64, u32)>,
    times: Vec<i64>,
    numbered: u64,
    /// `NOW()` in the last step, in microseconds. It never decreases within a run.
    now: i64,
}

impl ClockFilter {
    /// # Errors
    /// The condition [cannot follow the clock](can_follow_clock).
    pub(crate) fn new(
        columns: &[Column],
        (condition, text): (Expression, String),
        has_updating_input: bool,
    ) -> Result<ClockFilter, SqlError> {
        let mut needed = vec![false; columns.len()];
        condition.mark(&mut needed);
        Ok(ClockFilter {
            condition: ClockCondition::new(&condition, columns.len())
                .ok_or_else(|| refused(format!("{text} cannot follow the clock")))?,
            columns: Columns::new(columns, &needed),
            text,
            has_updating_input,
            marks: None,
            rows: RowTable::default(),
            timers: BTreeSet::new(),
            times: Vec::new(),
            numbered: 0,
            now: 0,
        })
    }

    /// Keeps every row, and adds a field that says whether the condition holds.
    pub(crate) fn marking(self, field: &str) -> ClockFilter {
        let marks = [false, true].map(|holds| {
            let mut mark = Vec::new();
            // Only a nested value can fail.
            let _ = struct_codec::write_field(&mut mark, field, &Value::Boolean(holds));
            mark
        });
        ClockFilter { marks: Some(marks), ..self }
    }

    /// Makes `key` the state key of an id. Returns the number of the row if it is stored.
    fn seek(&self, id: &[u8], key: &mut Vec<u8>) -> Option<u32> {
        key.clear();
        key.push(ROW);
        key.extend_from_slice(id);
        self.rows.find(key)
    }

    fn set_timer(&mut self, row: u32, time: i64) {
        self.stop_timer(row);
        self.times.resize(self.times.len().max(row as usize + 1), 0);
        self.times[row as usize] = time;
        self.timers.insert((time, row));
    }

    fn stop_timer(&mut self, row: u32) {
        if let Some(time) = self.times.get(row as usize) {
            self.timers.remove(&(*time, row));
        }
    }

    fn remove(&mut self, row: u32, outcome: &mut Outcome) {
        outcome.changes.remove(|out| out.extend_from_slice(self.rows.entry(row).0));
        self.stop_timer(row);
        self.rows.remove(row);
    }

    /// Tests rows, emits the changes, and stores the rows that need another test.
    fn test(&mut self, input: &Input<'_>, cause: Cause, outcome: &mut Outcome) {
        let records =
            Records::read(input.batches, None, |row, why| outcome.errors.leave_out(NO_ROW, row, why));
        let mut values = Vec::new();
        let mut key = Vec::new();
        let mut state = Vec::new();
        for index in 0..records.len() {
            self.numbered += u64::from(input.ids.is_empty());
            let number = self.numbered.to_be_bytes();
            let id = input.ids.get(index).map_or(&number[..], |id| id);
            let (holds, next) = match records.columns(index, &self.columns, &mut values) {
                Ok(()) => {
                    values.push(Value::Null);
                    let holds =
                        self.condition.holds(&mut values, self.now).map_err(|why| (WHERE_FAILED, why));
                    (holds, self.condition.next_change(&mut values, self.now))
                }
                Err(refusal) => (Err(refusal), None),
            };
            let origin = Origin { position: records.place(index), time_ms: records.time_ms(index) };
            let row = Stored {
                is_shown: holds == Ok(true),
                origin,
                key: records.key(index),
                fields: records.fields(index),
            };
            if let (Err((reason, why)), Cause::Arrival) = (holds, cause) {
                outcome.errors.leave_out(reason, origin.position, why);
            }

            let known = self.seek(id, &mut key);
            let was_shown =
                known.and_then(|known| Stored::parse(self.rows.entry(known).1)).map(|old| old.is_shown);
            let is_changed = cause == Cause::Arrival || was_shown != Some(row.is_shown);
            let mark = self.marks.as_ref().map(|marks| &marks[usize::from(row.is_shown)][..]);
            let is_in_output = row.is_shown || mark.is_some();
            if is_changed && is_in_output {
                outcome.rows.push(Some(id), origin, row.key, |out| {
                    out.extend_from_slice(row.fields);
                    out.extend_from_slice(mark.unwrap_or_default());
                });
            } else if is_changed && was_shown.unwrap_or(self.has_updating_input) {
                outcome.rows.delete(id);
            }

            let Some(next) = next else {
                known.into_iter().for_each(|known| self.remove(known, outcome));
                if is_in_output && !self.has_updating_input {
                    outcome.rows.settle(id);
                }
                continue;
            };
            if is_changed {
                state.clear();
                row.write(&mut state);
                outcome.changes.set(|out| out.extend_from_slice(&key), |out| out.extend_from_slice(&state));
                known.into_iter().for_each(|known| self.rows.replace(known, &state, ()));
            }
            let stored = known.unwrap_or_else(|| self.rows.insert(&key, &state, ()));
            self.set_timer(stored, next);
        }
    }

    /// Tests as many due rows as one step may emit.
    fn test_due(&mut self, outcome: &mut Outcome) {
        let mut due = Output::default();
        for (_, row) in self.timers.iter().take_while(|(time, _)| *time <= self.now) {
            let (key, state) = self.rows.entry(*row);
            if let Some(Stored { origin, key: record_key, fields, .. }) = Stored::parse(state) {
                due.push(key.get(1..), origin, record_key, |out| out.extend_from_slice(fields));
            }
            if due.bytes() + outcome.rows.bytes() >= *MAX_OUTPUT_BYTES {
                break;
            }
        }
        let due = due.finish();
        self.test(&due.input(&due.batches(), END), Cause::Timer, outcome);
    }
}

impl Node for ClockFilter {
    fn step(&mut self, inputs: &[Input<'_>], outcome: &mut Outcome) -> Result<i64, SqlError> {
        let Some(input) = inputs.first() else { return Ok(END) };
        // The watermark trails an idle stream by seconds. It is the only clock of the unit tests.
        let wall = if cfg!(test) { 0 } else { chrono::Utc::now().timestamp_micros() };
        let watermark = if (0..=MAX_TIME_MS).contains(&input.watermark) { input.watermark * 1000 } else { 0 };
        self.now = self.now.max(wall).max(watermark);

        let numbered = self.numbered;
        let mut key = Vec::new();
        for id in input.deleted {
            self.seek(id, &mut key).into_iter().for_each(|row| self.remove(row, outcome));
            outcome.rows.delete(id);
        }
        // These rows get later timers, so no id appears twice in the step.
        self.test(input, Cause::Arrival, outcome);
        self.test_due(outcome);
        for id in input.settled.iter().filter(|id| self.seek(id, &mut key).is_none()) {
            outcome.rows.settle(id);
        }
        if self.numbered > numbered {
            outcome.changes.set(|out| out.push(NUMBERED), |out| out.extend(self.numbered.to_be_bytes()));
        }
        Ok(input.watermark)
    }

    fn describe(&self) -> Vec<String> {
        let verb = if self.marks.is_some() { "Marks" } else { "Keeps" };
        vec![
            format!("{verb} the rows where {} is TRUE, as time passes.", self.text),
            "Stores each row for which that can still change.".to_owned(),
        ]
    }

    fn restore(&mut self, key: &[u8], state: &[u8]) -> Result<bool, SqlError> {
        let is_valid = |row: Stored<'_>| struct_codec::members(row.fields).all(|field| field.is_some());
        match key {
            [NUMBERED] => {
                self.numbered = u64::from_be_bytes(state.try_into().map_err(|_| unreadable_state())?)
            }
            [ROW, ..] if Stored::parse(state).is_some_and(is_valid) => {
                let row = self.rows.insert(key, state, ());
                self.set_timer(row, 0);
            }
            _ => return Err(unreadable_state()),
        }
        Ok(true)
    }

    fn part(&self, part: u32, each: &mut dyn FnMut(&[u8], &[u8])) {
        self.rows.part(part).for_each(|(key, state)| each(key, state));
        if self.numbered > 0 && part_of(&[NUMBERED]) == part {
            each(&[NUMBERED], &self.numbered.to_be_bytes());
        }
    }

    fn is_busy(&self) -> bool {
        self.timers.first().is_some_and(|(time, _)| *time <= self.now)
    }

    fn clock_due_ms(&self) -> Option<u64> {
        self.timers.first().map(|(time, _)| u64::try_from(time / 1000).unwrap_or(0))
    }

    fn held_bytes(&self) -> usize {
        self.rows.held_bytes() + self.timers.len() * TIMER_BYTES
    }

    fn memory_advice(&self) -> String {
        format!("let {} expire rows sooner, or group the rows before this condition", self.text)
    }
}
