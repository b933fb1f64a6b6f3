//! Turns the elements of an array into rows. Rows that do not fit into a step wait in a stored queue.

mod expander;
mod queue;

use crate::logical::operator_plans::UnnestPlan;
use crate::operators::flow::{Input, Origin};
use crate::operators::node::{Node, Outcome};
use crate::operators::results::NO_ROW;
use crate::operators::scan::Scan;
use crate::values::Value;
use crate::values::record::{Records, hidden_field};
use crate::values::struct_codec;
use expander::{COUNT, Expander, Sink};
use hashbrown::HashSet;
use hstream_query::engine::{Cause, SqlError};
use queue::{Action, ArrayRow, Change, Queue};

/// The name of a hidden field that the results omit. Copying the array to the row of each element takes quadratic time.
pub(crate) const ARRAY_FIELD: &str = "unnest";

/// Creates the operator. Its output is updating if its input is.
pub(crate) fn node(plan: UnnestPlan) -> Result<Box<dyn Node>, SqlError> {
    Ok(Box::new(Unnest {
        work: Work { expander: Expander::new(&plan), queue: Queue::default() },
        scan: Scan::new(&plan.columns, None, vec![plan.array]),
        omitted: hidden_field(ARRAY_FIELD),
        is_updating: plan.has_updating_input,
        text: plan.text,
        reached: i64::MIN,
    }))
}

#[derive(Debug)]
struct Unnest {
    scan: Scan,
    work: Work,
    omitted: String,
    is_updating: bool,
    text: String,
    /// The last watermark of the output since the start. It stays while only deletions wait, because they have no time.
    reached: i64,
}

#[derive(Debug)]
struct Work {
    expander: Expander,
    queue: Queue,
}

impl Work {
    /// Applies a change, or queues the part that does not fit into the step.
    fn submit(&mut self, change: Change<'_>, sink: &mut Sink<'_>) {
        if !self.queue.is_empty() {
            self.queue.push(change, sink.changes);
        } else if let Some(emitted) = self.expander.apply(change, 0, sink) {
            self.queue.push(change, sink.changes);
            self.queue.set_emitted(emitted, sink.changes);
        }
    }

    /// Applies queued changes until the step is full, or would change an id twice.
    fn drain(&mut self, is_updating: bool, sink: &mut Sink<'_>) {
        let mut changed = HashSet::new();
        while let Some((encoded, emitted)) = self.queue.front()
            && let Some(change) = Change::decode(encoded)
        {
            if is_updating && !changed.insert(change.id.to_vec()) && !matches!(change.action, Action::Settle)
            {
                return;
            }
            match self.expander.apply(change, emitted, sink) {
                Some(emitted) => return self.queue.set_emitted(emitted, sink.changes),
                None => self.queue.pop(sink.changes),
            }
        }
    }
}

/// Returns the fields of a row without one of them. `buffer` holds the result if the row has that field.
fn without<'f>(fields: &'f [u8], name: &str, buffer: &'f mut Vec<u8>) -> &'f [u8] {
    let mut rest = fields;
    loop {
        let start = fields.len() - rest.len();
        let Some((_, field)) = struct_codec::field(&mut rest) else { return fields };
        if let struct_codec::Field::Bytes(entry) = field
            && struct_codec::member(entry).is_some_and(|(found, _)| found == name)
        {
            buffer.clear();
            buffer.extend_from_slice(&fields[..start]);
            buffer.extend_from_slice(rest);
            return buffer;
        }
    }
}

impl Unnest {
    fn read(
        &mut self,
        input: &Input<'_>,
        Sink { rows, changes, errors }: &mut Sink<'_>,
    ) -> Result<(), SqlError> {
        self.scan.refresh_now();
        let records = Records::read(input.batches, None, |row, why| errors.leave_out(NO_ROW, row, why));
        let mut buffer = Vec::new();
        self.scan.read(&records, errors, |evaluated, errors| {
            let sink = &mut Sink { rows, changes, errors };
            for (index, row) in evaluated.rows.iter().copied().enumerate() {
                let origin = Origin { position: records.place(row), time_ms: records.time_ms(row) };
                let value = evaluated.result(0, index);
                let array = match &value {
                    Value::Json(text) if text.starts_with('[') => text,
                    Value::Null => "[]",
                    other => {
                        let why = format!("UNNEST({}): {}", self.text, other.type_error("an array"));
                        sink.errors.leave_out_row("no array", (&records, row), why.into());
                        "[]"
                    }
                };
                let fields = without(records.fields(row), &self.omitted, &mut buffer);
                let action = Action::Upsert(ArrayRow { origin, key: records.key(row), fields, array });
                self.work.submit(Change { id: input.ids.get(row).map_or(&[][..], |id| id), action }, sink);
            }
            Ok(())
        })
    }
}

impl Node for Unnest {
    fn step(&mut self, inputs: &[Input<'_>], outcome: &mut Outcome) -> Result<i64, SqlError> {
        let sink =
            &mut Sink { rows: &mut outcome.rows, changes: &mut outcome.changes, errors: &mut outcome.errors };
        let has_backlog = self.is_busy();
        let mut watermark = i64::MIN;
        for input in inputs {
            input.deleted.iter().for_each(|id| self.work.submit(Change { id, action: Action::Delete }, sink));
            self.read(input, sink)?;
            input.settled.iter().for_each(|id| self.work.submit(Change { id, action: Action::Settle }, sink));
            watermark = input.watermark;
        }
        if has_backlog {
            self.work.drain(self.is_updating, sink);
        }
        let earliest = self.work.queue.earliest_ms().and_then(|time| i64::try_from(time).ok());
        self.reached =
            if self.is_busy() { watermark.min(earliest.unwrap_or(self.reached)) } else { watermark };
        Ok(self.reached)
    }

    fn describe(&self) -> Vec<String> {
        let kept = self.is_updating.then(|| "Keeps the number of elements of each row.".to_owned());
        [format!("Emits a row for each element of {}.", self.text)].into_iter().chain(kept).collect()
    }

    fn restore(&mut self, key: &[u8], state: &[u8]) -> Result<bool, SqlError> {
        let restored = match key {
            [COUNT, ..] => self.work.expander.restore(key, state),
            _ => self.work.queue.restore(key, state),
        };
        restored.map(|()| true).ok_or_else(|| {
            Cause::State
                .error("a stored state of UNNEST cannot be read: perhaps a later release has written it")
        })
    }

    fn part(&self, part: u32, each: &mut dyn FnMut(&[u8], &[u8])) {
        self.work.queue.part(part, each);
        self.work.expander.part(part, each);
    }

    fn is_busy(&self) -> bool {
        !self.work.queue.is_empty()
    }

    fn held_bytes(&self) -> usize {
        self.work.queue.held_bytes() + self.work.expander.held_bytes()
    }
}

#[cfg(test)]
mod tests;
