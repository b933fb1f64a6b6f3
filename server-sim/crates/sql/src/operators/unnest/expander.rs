//! Emits the rows for one change of the input of `UNNEST`.

use super::queue::{Action, ArrayRow, Change};
use crate::logical::operator_plans::UnnestPlan;
use crate::logical::series::Series;
use crate::operators::flow::Output;
use crate::operators::node::MAX_OUTPUT_BYTES;
use crate::operators::results::{Refusal, Results, write_field};
use crate::state::changes::Changes;
use crate::values::struct_codec::{varint, write_varint};
use crate::values::{Value, json};
use hashbrown::HashMap;
use hstream_query::part_of;

/// The first byte of the stored key of a count. The id of the input row follows.
pub(super) const COUNT: u8 = 2;
/// The memory of an entry in [`Expander::counts`], without its key.
const COUNT_BYTES: usize = 64;

/// The parts of a step's outcome. They are borrowed separately, because a scan holds the errors.
#[derive(Debug)]
pub(super) struct Sink<'a> {
    pub(super) rows: &'a mut Output,
    pub(super) changes: &'a mut Changes,
    pub(super) errors: &'a mut Results,
}

#[derive(Debug)]
pub(super) struct Expander {
    element: String,
    ordinal: Option<String>,
    is_series: bool,
    is_outer: bool,
    is_updating: bool,
    /// The number of output rows of each input row that can still change, by stored key.
    counts: HashMap<Box<[u8]>, u64>,
    key_bytes: usize,
    /// The stored key of the current input row.
    key: Vec<u8>,
    id: Vec<u8>,
}

impl Expander {
    pub(super) fn new(plan: &UnnestPlan) -> Expander {
        Expander {
            element: plan.element.clone(),
            ordinal: plan.ordinal.clone(),
            is_series: plan.is_series,
            is_outer: plan.is_outer,
            is_updating: plan.has_updating_input,
            counts: HashMap::new(),
            key_bytes: 0,
            key: Vec::new(),
            id: Vec::new(),
        }
    }

    /// Applies a change whose first elements have been emitted. If the step is full first, returns the new number of
    /// those.
    pub(super) fn apply(&mut self, change: Change<'_>, emitted: u64, sink: &mut Sink<'_>) -> Option<u64> {
        self.key.clear();
        self.key.push(COUNT);
        self.key.extend_from_slice(change.id);
        let count = match change.action {
            Action::Upsert(row) => match self.emit(&row, emitted, sink) {
                Ok(count) => count,
                Err(emitted) => return Some(emitted),
            },
            Action::Delete | Action::Settle => 0,
        };
        if self.is_updating {
            for index in count..self.replace_count(count, sink) {
                self.write_id(index);
                match change.action {
                    Action::Settle => sink.rows.settle(&self.id),
                    Action::Upsert(_) | Action::Delete => sink.rows.delete(&self.id),
                }
            }
        }
        None
    }

    /// An output id is the index of the element, and then the id of the input row.
    fn write_id(&mut self, index: u64) {
        self.id.clear();
        write_varint(&mut self.id, index);
        self.id.extend_from_slice(&self.key[1..]);
    }

    /// Returns the number of output rows, or as an error the number of emitted elements if the step is full.
    fn emit(&mut self, row: &ArrayRow<'_>, emitted: u64, sink: &mut Sink<'_>) -> Result<u64, u64> {
        if self.is_series {
            let series = Series::of_array(row.array);
            return self.emit_elements(
                row,
                series.iter().flat_map(|series| series.values(emitted)),
                emitted,
                sink,
            );
        }
        let elements = json::elements(row.array).skip(emitted as usize);
        self.emit_elements(
            row,
            elements.map(|element| Value::of_json(element).unwrap_or(Value::Null)),
            emitted,
            sink,
        )
    }

    /// Like [`Expander::emit`], with the elements that follow the emitted ones.
    fn emit_elements<'v>(
        &mut self,
        row: &ArrayRow<'_>,
        elements: impl Iterator<Item = Value<'v>>,
        emitted: u64,
        sink: &mut Sink<'_>,
    ) -> Result<u64, u64> {
        let mut elements = elements.peekable();
        let absent = (self.is_outer && emitted == 0 && elements.peek().is_none()).then_some(None);
        let mut index = emitted;
        for element in elements.map(Some).chain(absent) {
            if sink.rows.bytes() >= *MAX_OUTPUT_BYTES {
                return Err(index);
            }
            if self.is_updating {
                self.write_id(index);
            }
            let id = self.is_updating.then_some(&self.id[..]);
            let pushed = sink.rows.try_push(id, row.origin, row.key, |out| {
                out.extend_from_slice(row.fields);
                element.map_or(Ok(()), |element| self.write_element(out, &element, index))
            });
            if let Err((reason, why)) = pushed {
                sink.errors.leave_out(reason, row.origin.position, why);
                id.into_iter().for_each(|id| sink.rows.delete(id));
            }
            index += 1;
        }
        Ok(index)
    }

    fn write_element(&self, out: &mut Vec<u8>, element: &Value<'_>, index: u64) -> Result<(), Refusal> {
        write_field(out, &self.element, element)?;
        self.ordinal.iter().try_for_each(|ordinal| write_field(out, ordinal, &Value::of_unsigned(index + 1)))
    }

    /// Sets the count of the current input row, and returns its earlier count.
    fn replace_count(&mut self, count: u64, sink: &mut Sink<'_>) -> u64 {
        let key = &self.key[..];
        let before = self.counts.get(&self.key[..]).copied().unwrap_or(0);
        if count == 0 && before > 0 {
            self.counts.remove(key);
            self.key_bytes -= key.len();
            sink.changes.remove(|out| out.extend_from_slice(key));
        } else if count != before {
            self.key_bytes += if self.counts.insert(key.into(), count).is_none() { key.len() } else { 0 };
            sink.changes.set(|out| out.extend_from_slice(key), |out| write_varint(out, count));
        }
        before
    }

    /// Returns `None` if the entry is malformed.
    pub(super) fn restore(&mut self, key: &[u8], mut state: &[u8]) -> Option<()> {
        self.counts.insert(key.into(), varint(&mut state)?);
        self.key_bytes += key.len();
        Some(())
    }

    pub(super) fn part(&self, part: u32, each: &mut dyn FnMut(&[u8], &[u8])) {
        let mut state = Vec::new();
        for (key, count) in self.counts.iter().filter(|(key, _)| part_of(key) == part) {
            state.clear();
            write_varint(&mut state, *count);
            each(key, &state);
        }
    }

    pub(super) fn held_bytes(&self) -> usize {
        self.key_bytes + self.counts.len() * COUNT_BYTES
    }
}
