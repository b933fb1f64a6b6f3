//! The states of one aggregate for all groups of a table.

use super::accumulator::{LeftOut, Stored};
use crate::expressions::evaluator::Evaluated;
use crate::values::Value;
use hstream_query::engine::SqlError;
use hstreamdb_proto::sql_error::Fault;
use std::fmt::Debug;
use std::ops::Range;

/// Receives the key of a page, and its content or `None` for a deletion.
pub(crate) type PageChanges<'f> = dyn FnMut(&[u8], Option<&[u8]>) + 'f;

/// The states of one aggregate for all groups of a table.
pub(crate) trait Column: Debug + Send {
    /// Initialises an empty state for this group number, replacing any previous state.
    fn begin(&mut self, group: usize);

    /// Adds a range of rows to their groups. The aggregate's inputs are consecutive expressions from the given index.
    /// Reports values that are left out to `failed`.
    fn add(
        &mut self,
        values: (&Evaluated<'_>, usize),
        rows: Range<usize>,
        groups: &[u32],
        failed: &mut dyn FnMut(usize, Fault),
    );

    /// Adds the input values of one row to a group.
    ///
    /// # Errors
    /// A value is left out.
    fn add_row(&mut self, group: usize, inputs: &[Value<'_>]) -> Result<(), Fault>;

    /// Takes the input values of one row out of a group, if the column is for
    /// [`Retraction::Subtract`](super::Retraction) or is [reversible](super::Function::reversible_column).
    fn remove_row(&mut self, _group: usize, _inputs: &[Value<'_>]) {}

    /// For a reversible column: why the result of a group omits values that it has accepted.
    fn failure(&self, _group: usize) -> Option<Fault> {
        None
    }

    /// Sets the position of the next row in the order of arrival, for rows that are added in another order.
    fn set_arrival(&mut self, _arrival: u64) {}

    /// Merges the state of `other` into `group`.
    fn join(&mut self, group: usize, other: usize);

    /// Like [`Column::join`], but empties `other`. Its cost depends only on the smaller of the two states.
    fn absorb(&mut self, group: usize, other: usize) {
        self.join(group, other);
        self.begin(other);
    }

    fn value(&self, group: usize) -> Value<'_>;

    /// Frees state that is only needed to add more values. The group needs no pages afterwards.
    fn finish(&mut self, group: usize);

    /// Encodes a group's state, apart from the pages that [`Column::take_pages`] has reported. An empty state writes
    /// nothing.
    fn write(&self, group: usize, out: &mut Vec<u8>);

    /// Restores a group's state. Returns `None` if it cannot be decoded.
    fn read(&mut self, group: usize, stored: &[u8]) -> Option<()>;

    /// Returns the error if [`Column::read`] has failed for lack of memory.
    fn take_shortage(&mut self) -> Option<SqlError> {
        None
    }

    /// Reports the pages written or deleted since the last call. Call this before the changed groups are written.
    fn take_pages(&mut self, _each: &mut PageChanges<'_>) {}

    /// Visits the key and content of every stored page.
    fn pages(&self, _each: &mut dyn FnMut(&[u8], &[u8])) {}

    /// Restores a page, before the group that refers to it. Returns `None` if it cannot be decoded.
    fn restore_page(&mut self, _key: &[u8], _page: &[u8]) -> Option<()> {
        None
    }

    fn held_bytes(&self) -> usize;
}

/// The layout of an aggregate's inputs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Inputs {
    /// The number of values that the accumulator receives.
    pub(super) values: usize,
    /// A row is skipped if one of this many leading values is NULL.
    pub(super) required: usize,
    /// Whether the `FILTER` condition follows the values.
    pub(super) has_filter: bool,
}

impl Inputs {
    /// One value, which must not be NULL.
    pub(super) const SINGLE: Inputs = Inputs { values: 1, required: 1, has_filter: false };

    /// Returns the values for the accumulator, unless the row is skipped.
    pub(super) fn accepted<'r, 'v>(self, inputs: &'r [Value<'v>]) -> Option<&'r [Value<'v>]> {
        let (values, filter) = inputs.split_at_checked(self.values)?;
        let has_null = values.iter().take(self.required).any(|value| matches!(value, Value::Null));
        (!has_null && (!self.has_filter || matches!(filter, [Value::Boolean(true)]))).then_some(values)
    }

    /// Calls `add` with the group and the values of each row that is not skipped.
    #[inline]
    pub(super) fn each(
        self,
        (evaluated, first): (&Evaluated<'_>, usize),
        (rows, groups): (Range<usize>, &[u32]),
        failed: &mut dyn FnMut(usize, Fault),
        mut add: impl FnMut(usize, &[Value<'_>]) -> Result<(), LeftOut>,
    ) {
        // Rows without a group have an out-of-range group number.
        let group = |number: usize| groups.get(number).map_or(usize::MAX, |group| *group as usize);
        if self == Inputs::SINGLE {
            return evaluated.each(first, rows, |number, value| {
                if !matches!(value, Value::Null)
                    && let Err(left_out) = add(group(number), std::slice::from_ref(value))
                {
                    failed(number, left_out.message());
                }
            });
        }
        if self == (Inputs { has_filter: true, ..Inputs::SINGLE }) {
            for (number, row) in rows.enumerate() {
                if !matches!(evaluated.stored(first + 1, row), Value::Boolean(true)) {
                    continue;
                }
                let value = evaluated.stored(first, row);
                if !value.is_null()
                    && let Err(left_out) = add(group(number), std::slice::from_ref(value))
                {
                    failed(number, left_out.message());
                }
            }
            return;
        }
        let count = self.values + usize::from(self.has_filter);
        let mut inputs = Vec::new();
        for (number, row) in rows.enumerate() {
            inputs.clear();
            inputs.extend((first..first + count).map(|input| evaluated.result(input, row)));
            if let Some(Err(left_out)) = self.accepted(&inputs).map(|values| add(group(number), values)) {
                failed(number, left_out.message());
            }
        }
    }
}

/// A column whose states are stored whole.
#[derive(Debug)]
pub(super) struct States<A: Stored> {
    accumulator: A,
    inputs: Inputs,
    states: Vec<A::State>,
    held_bytes: usize,
}

impl<A: Stored> States<A> {
    pub(super) fn of(accumulator: A, inputs: Inputs) -> Box<dyn Column> {
        Box::new(States { accumulator, inputs, states: Vec::new(), held_bytes: 0 })
    }

    /// Changes a group's state, if it exists, and accounts for its memory.
    #[inline]
    fn update<R>(&mut self, group: usize, change: impl FnOnce(&A, &mut A::State) -> R) -> Option<R> {
        let state = self.states.get_mut(group)?;
        let before = A::held_bytes(state);
        let result = change(&self.accumulator, state);
        self.held_bytes = self.held_bytes + A::held_bytes(state) - before;
        Some(result)
    }

    #[inline]
    fn add_values(&mut self, group: usize, values: &[Value<'_>]) -> Result<(), LeftOut> {
        self.update(group, |accumulator, state| accumulator.add(state, values)).unwrap_or(Ok(()))
    }
}

impl<A: Stored> Column for States<A> {
    fn begin(&mut self, group: usize) {
        if self.update(group, |_, state| *state = A::State::default()).is_none() {
            self.states.resize_with(group + 1, A::State::default);
        }
    }

    fn add(
        &mut self,
        values: (&Evaluated<'_>, usize),
        rows: Range<usize>,
        groups: &[u32],
        failed: &mut dyn FnMut(usize, Fault),
    ) {
        self.inputs.each(values, (rows, groups), failed, |group, values| self.add_values(group, values));
    }

    fn add_row(&mut self, group: usize, inputs: &[Value<'_>]) -> Result<(), Fault> {
        let Some(values) = self.inputs.accepted(inputs) else { return Ok(()) };
        self.add_values(group, values).map_err(LeftOut::message)
    }

    fn remove_row(&mut self, group: usize, inputs: &[Value<'_>]) {
        if let Some(values) = self.inputs.accepted(inputs) {
            self.update(group, |accumulator, state| accumulator.subtract(state, values));
        }
    }

    fn failure(&self, group: usize) -> Option<Fault> {
        self.accumulator.failure(self.states.get(group)?)
    }

    fn set_arrival(&mut self, arrival: u64) {
        self.accumulator.set_arrival(arrival);
    }

    fn join(&mut self, group: usize, other: usize) {
        let Ok([state, other]) = self.states.get_disjoint_mut([group, other]) else { return };
        let before = A::held_bytes(state);
        self.accumulator.join(state, other);
        self.held_bytes = self.held_bytes + A::held_bytes(state) - before;
    }

    fn value(&self, group: usize) -> Value<'_> {
        self.states.get(group).map_or(Value::Null, |state| self.accumulator.value(state))
    }

    fn finish(&mut self, group: usize) {
        self.update(group, A::finish);
    }

    fn write(&self, group: usize, out: &mut Vec<u8>) {
        if let Some(state) = self.states.get(group) {
            self.accumulator.write(state, out);
        }
    }

    fn read(&mut self, group: usize, stored: &[u8]) -> Option<()> {
        let (form, stored) = stored.split_first()?;
        let read = self.accumulator.read(*form, stored)?;
        self.update(group, |_, state| *state = read)
    }

    fn held_bytes(&self) -> usize {
        self.held_bytes + self.states.len() * size_of::<A::State>()
    }
}
