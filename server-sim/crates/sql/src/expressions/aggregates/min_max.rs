//! The `MIN`, `MAX`, `TOPK` and `TOPKDISTINCT` aggregates.

use super::accumulator::{Accumulator, LeftOut, Stored, argument};
use super::exact_codec;
use super::ranking::{compare, displaces, ranked};
use crate::state::state_codec;
use crate::values::Value;
use hstream_query::engine::StateFormat;

fn write_value(out: &mut Vec<u8>, value: &Value<'_>, format: StateFormat) {
    if format.has_exact_numbers() {
        exact_codec::write(out, value);
    } else {
        state_codec::write_as(out, value, format);
    }
}

/// `MAX` or `MIN` of any ordered type.
#[derive(Debug)]
pub(super) struct MinMax<const IS_MAX: bool>(pub(super) StateFormat);

/// The extreme value so far. NULL until the first value.
#[derive(Debug)]
pub(super) struct Extreme(Value<'static>);

impl Default for Extreme {
    fn default() -> Self {
        Extreme(Value::Null)
    }
}

impl<const IS_MAX: bool> MinMax<IS_MAX> {
    #[inline(never)]
    fn add_any(held: &mut Value<'static>, value: &Value<'_>) -> Result<(), LeftOut> {
        let value = ranked(value)?;
        let displaced = displaces(&value, Some(held))?;
        let is_beyond = || if IS_MAX { compare(&value, held).is_gt() } else { compare(&value, held).is_lt() };
        if displaced.is_some() || matches!(held, Value::Null) || is_beyond() {
            *held = value.into_owned();
        }
        displaced.map_or(Ok(()), Err)
    }
}

impl<const IS_MAX: bool> Accumulator for MinMax<IS_MAX> {
    type State = Extreme;

    #[inline]
    fn add(&self, Extreme(held): &mut Extreme, row: &[Value<'_>]) -> Result<(), LeftOut> {
        match (&mut *held, argument(row)) {
            (Value::Integer(held), Value::Integer(new)) => {
                *held = if IS_MAX { *new.max(held) } else { *new.min(held) };
                Ok(())
            }
            (Value::Float(held), Value::Float(new)) if (if IS_MAX { new <= held } else { new >= held }) => {
                Ok(())
            }
            (_, value) => Self::add_any(held, value),
        }
    }

    fn value<'s>(&self, state: &'s Extreme) -> Value<'s> {
        state.0.borrowed()
    }

    #[inline]
    fn held_bytes(state: &Extreme) -> usize {
        state.0.text_bytes()
    }
}

impl<const IS_MAX: bool> Stored for MinMax<IS_MAX> {
    fn join(&self, state: &mut Extreme, other: &Extreme) {
        if other.0 != Value::Null {
            // A merge has no row under which to report values that are left out.
            let _ = Self::add_any(&mut state.0, &other.0);
        }
    }

    fn write(&self, state: &Extreme, out: &mut Vec<u8>) {
        if state.0 != Value::Null {
            out.push(1);
            write_value(out, &state.0, self.0);
        }
    }

    fn read(&self, form: u8, mut stored: &[u8]) -> Option<Extreme> {
        Some(Extreme(exact_codec::read(&mut stored).filter(|_| form == 1)?.into_owned()))
    }
}

/// `TOPK` and `TOPKDISTINCT`: an array, the greatest value first.
#[derive(Debug)]
pub(super) struct Top {
    pub(super) count: usize,
    pub(super) is_distinct: bool,
    pub(super) format: StateFormat,
}

#[derive(Debug, Default)]
pub(super) struct TopValues {
    values: Vec<Value<'static>>,
    text_bytes: usize,
}

impl Accumulator for Top {
    type State = TopValues;

    fn add(&self, state: &mut TopValues, row: &[Value<'_>]) -> Result<(), LeftOut> {
        let value = ranked(argument(row))?;
        let displaced = displaces(&value, state.values.first())?;
        if displaced.is_some() {
            *state = TopValues::default();
        }
        let TopValues { values, text_bytes } = state;
        let index = values.partition_point(|held| compare(held, &value).is_gt());
        let is_equal =
            |index: &usize| values.get(*index).is_some_and(|held| held.total_order(&value).is_eq());
        match [index.wrapping_sub(1), index].into_iter().filter(|_| self.is_distinct).find(is_equal) {
            // Of two equal values, keep the same form in any row order.
            Some(equal) if equal == index && compare(&values[index], &value).is_lt() => {
                values[index] = value.into_owned()
            }
            None if index < self.count => {
                *text_bytes += value.text_bytes();
                values.insert(index, value.into_owned());
                if values.len() > self.count {
                    *text_bytes -= values.pop().map_or(0, |last| last.text_bytes());
                }
            }
            _ => {}
        }
        displaced.map_or(Ok(()), Err)
    }

    fn value<'s>(&self, state: &'s TopValues) -> Value<'s> {
        if state.values.is_empty() {
            Value::Null
        } else {
            Value::array(state.values.iter().map(Value::to_json))
        }
    }

    fn held_bytes(state: &TopValues) -> usize {
        state.text_bytes + state.values.capacity() * size_of::<Value<'_>>()
    }
}

impl Stored for Top {
    fn join(&self, state: &mut TopValues, other: &TopValues) {
        for value in &other.values {
            // A merge has no row under which to report values that are left out.
            let _ = self.add(state, std::slice::from_ref(value));
        }
    }

    fn write(&self, state: &TopValues, out: &mut Vec<u8>) {
        if !state.values.is_empty() {
            out.push(1);
            state.values.iter().for_each(|value| write_value(out, value, self.format));
        }
    }

    fn read(&self, form: u8, stored: &[u8]) -> Option<TopValues> {
        let values = exact_codec::read_all(stored).filter(|_| form == 1)?;
        let text_bytes = values.iter().map(Value::text_bytes).sum();
        Some(TopValues { values: values.into_iter().map(Value::into_owned).collect(), text_bytes })
    }
}
