//! The `MIN`, `MAX`, `TOPK` and `TOPKDISTINCT` aggregates.

use super::state::{MAX_VALUE_BYTES, State};
use crate::state_codec;
use crate::value::Value;

/// `MAX` or `MIN` of any ordered type. NULL until the first value.
#[derive(Debug, Clone)]
pub(super) struct MinMax<const IS_GREATEST: bool>(Value<'static>);

impl<const IS_GREATEST: bool> Default for MinMax<IS_GREATEST> {
    fn default() -> Self {
        MinMax(Value::Null)
    }
}

impl<const IS_GREATEST: bool> State for MinMax<IS_GREATEST> {
    fn add(&mut self, value: &Value<'_>) -> Result<(), String> {
        let value = ordered(value)?;
        let is_next = match &self.0 {
            Value::Null => true,
            held if IS_GREATEST => value.order(held)?.is_gt(),
            held => value.order(held)?.is_lt(),
        };
        if is_next {
            self.0 = value.into_owned();
        }
        Ok(())
    }

    fn join(&mut self, other: &Self) {
        if other.0 != Value::Null {
            // If the types differ, the first group's type wins, as it would within one group.
            let _ = self.add(&other.0);
        }
    }

    fn value(&self) -> Value<'_> {
        self.0.borrowed()
    }

    fn write(&self, out: &mut Vec<u8>) {
        if self.0 != Value::Null {
            out.push(1);
            state_codec::write(out, &self.0);
        }
    }

    fn read(&self, form: u8, mut stored: &[u8]) -> Option<Self> {
        let value = state_codec::read(&mut stored).filter(|_| form == 1)?;
        Some(MinMax(value.into_owned()))
    }

    fn held_bytes(&self) -> usize {
        self.0.text_bytes()
    }
}

/// `TOPK` and `TOPKDISTINCT`: an array, the greatest value first.
#[derive(Debug, Clone)]
pub(super) struct Top {
    most: usize,
    is_distinct: bool,
    values: Vec<Value<'static>>,
    text_bytes: usize,
}

impl Top {
    pub(super) fn new(most: usize, is_distinct: bool) -> Top {
        Top { most, is_distinct, values: Vec::new(), text_bytes: 0 }
    }
}

impl State for Top {
    fn add(&mut self, value: &Value<'_>) -> Result<(), String> {
        let value = ordered(value)?;
        if let Some(first) = self.values.first() {
            value.order(first)?;
        }
        let place = self.values.partition_point(|held| held.order(&value).is_ok_and(|order| order.is_gt()));
        let is_known = self.values.get(place).is_some_and(|held| held.is(&value) == Ok(true));
        if place < self.most && !(self.is_distinct && is_known) {
            self.text_bytes += value.text_bytes();
            self.values.insert(place, value.into_owned());
            if self.values.len() > self.most {
                self.text_bytes -= self.values.pop().map_or(0, |last| last.text_bytes());
            }
        }
        Ok(())
    }

    fn join(&mut self, other: &Self) {
        for value in &other.values {
            // If the types differ, the first group's type wins.
            let _ = self.add(value);
        }
    }

    fn value(&self) -> Value<'_> {
        if self.values.is_empty() {
            Value::Null
        } else {
            Value::array(self.values.iter().map(Value::to_json))
        }
    }

    fn write(&self, out: &mut Vec<u8>) {
        if !self.values.is_empty() {
            out.push(1);
            self.values.iter().for_each(|value| state_codec::write(out, value));
        }
    }

    fn read(&self, form: u8, mut stored: &[u8]) -> Option<Self> {
        let mut values = Vec::new();
        while !stored.is_empty() && form == 1 {
            values.push(state_codec::read(&mut stored)?.into_owned());
        }
        let text_bytes = values.iter().map(Value::text_bytes).sum();
        (form == 1).then_some(Top { values, text_bytes, ..*self })
    }

    fn held_bytes(&self) -> usize {
        self.text_bytes + self.values.capacity() * size_of::<Value<'_>>()
    }
}

/// Checks that a value is ordered and small enough to store, and normalises it.
fn ordered<'v>(value: &'v Value<'_>) -> Result<Value<'v>, String> {
    match value {
        Value::Json(_) => Err(value.type_error("a value with an order")),
        _ if value.text_bytes() > MAX_VALUE_BYTES => {
            Err(format!("a value of {} bytes is too long to be kept", value.text_bytes()))
        }
        _ => Ok(value.as_integer().map_or_else(|| value.borrowed(), Value::Integer)),
    }
}
