//! Aggregate functions and their per-group state.
//!
//! Aggregates ignore NULLs. Without any other value, `COUNT` is 0 and the others are NULL. Whole numbers are INTEGERs whether
//! they arrive as `7` or `7.0`, so a result does not depend on how rows are divided into steps.

mod distinct;
mod min_max;
mod numbers;
mod state;

use crate::evaluator::Evaluated;
use crate::value::Value;
use distinct::Distinct;
use min_max::{MinMax, Top};
use numbers::{Average, Count, Sum};
use state::State;
use std::fmt::Debug;
use std::ops::Range;

/// The name of each aggregate, with its minimum and maximum number of arguments.
pub(crate) const NAMES: [(&str, (usize, usize)); 7] = [
    ("COUNT", (1, 1)),
    ("SUM", (1, 1)),
    ("AVG", (1, 1)),
    ("MIN", (1, 1)),
    ("MAX", (1, 1)),
    ("TOPK", (2, 2)),
    ("TOPKDISTINCT", (2, 2)),
];

/// An aggregate function.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Function {
    Count,
    /// `COUNT(DISTINCT …)`
    CountDistinct,
    Sum,
    Average,
    Least,
    Greatest,
    /// `TOPK` and `TOPKDISTINCT`: the `most` largest values.
    Top {
        most: usize,
        is_distinct: bool,
    },
}

impl Function {
    /// Creates an empty state column for this aggregate.
    pub(crate) fn column(self) -> Box<dyn Column> {
        match self {
            Function::Count => States::of(Count::default()),
            Function::CountDistinct => States::of(Distinct::default()),
            Function::Sum => States::of(Sum::default()),
            Function::Average => States::of(Average::default()),
            Function::Least => States::of(MinMax::<false>::default()),
            Function::Greatest => States::of(MinMax::<true>::default()),
            Function::Top { most, is_distinct } => States::of(Top::new(most, is_distinct)),
        }
    }
}

/// The states of one aggregate for all groups of a table.
pub(crate) trait Column: Debug + Send {
    /// Initialises an empty state for this group number, replacing any previous state.
    fn begin(&mut self, group: usize);

    /// Adds an expression's values for a range of rows to their groups. Reports rejected values to `failed`.
    fn add(
        &mut self,
        values: (&Evaluated<'_>, usize),
        rows: Range<usize>,
        groups: &[u32],
        failed: &mut dyn FnMut(usize, String),
    );

    /// Merges the state of `other` into `group`.
    fn join(&mut self, group: usize, other: usize);

    fn value(&self, group: usize) -> Value<'_>;

    /// Frees state that is only needed to add more values.
    fn finish(&mut self, group: usize);

    /// Encodes a group's state. An empty state writes nothing.
    fn write(&self, group: usize, out: &mut Vec<u8>);

    /// Restores a group's state. Returns `None` if it cannot be decoded.
    fn read(&mut self, group: usize, stored: &[u8]) -> Option<()>;

    fn held_bytes(&self) -> usize;
}

#[derive(Debug)]
struct States<S> {
    nothing: S,
    states: Vec<S>,
    held_bytes: usize,
}

impl<S: State> States<S> {
    fn of(nothing: S) -> Box<dyn Column> {
        Box::new(States { nothing, states: Vec::new(), held_bytes: 0 })
    }
}

impl<S: State> Column for States<S> {
    fn begin(&mut self, group: usize) {
        match self.states.get_mut(group) {
            Some(state) => {
                self.held_bytes -= state.held_bytes();
                *state = self.nothing.clone();
            }
            None => self.states.resize(group + 1, self.nothing.clone()),
        }
    }

    fn add(
        &mut self,
        (evaluated, argument): (&Evaluated<'_>, usize),
        rows: Range<usize>,
        groups: &[u32],
        failed: &mut dyn FnMut(usize, String),
    ) {
        evaluated.each(argument, rows, |place, value| {
            if matches!(value, Value::Null) {
                return;
            }
            // Rows without a group have an out-of-range group number.
            let group = groups.get(place).map_or(usize::MAX, |group| *group as usize);
            let Some(state) = self.states.get_mut(group) else { return };
            let before = state.held_bytes();
            if let Err(why) = state.add(&value) {
                failed(place, why);
            }
            self.held_bytes = self.held_bytes + state.held_bytes() - before;
        });
    }

    fn join(&mut self, group: usize, other: usize) {
        let other = self.states.get(other).cloned();
        if let (Some(state), Some(other)) = (self.states.get_mut(group), other) {
            let before = state.held_bytes();
            state.join(&other);
            self.held_bytes = self.held_bytes + state.held_bytes() - before;
        }
    }

    fn value(&self, group: usize) -> Value<'_> {
        self.states.get(group).map_or(Value::Null, State::value)
    }

    fn finish(&mut self, group: usize) {
        if let Some(state) = self.states.get_mut(group) {
            let before = state.held_bytes();
            state.finish();
            self.held_bytes = self.held_bytes + state.held_bytes() - before;
        }
    }

    fn write(&self, group: usize, out: &mut Vec<u8>) {
        self.states.get(group).into_iter().for_each(|state| state.write(out));
    }

    fn read(&mut self, group: usize, stored: &[u8]) -> Option<()> {
        let (form, stored) = stored.split_first()?;
        let read = self.nothing.read(*form, stored)?;
        self.held_bytes += read.held_bytes();
        *self.states.get_mut(group)? = read;
        Some(())
    }

    fn held_bytes(&self) -> usize {
        self.held_bytes + self.states.len() * size_of::<S>()
    }
}

#[cfg(test)]
mod tests;
