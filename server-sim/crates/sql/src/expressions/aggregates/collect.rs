//! The `ARRAY_AGG`, `STRING_AGG` and `JSON_OBJECT_AGG` aggregates.

use super::accumulator::{Accumulator, LeftOut};
use super::sorted_list::SortedList;
use crate::expressions::functions::MAX_BYTES;
use crate::expressions::sort_key::{Direction, compare_rows};
use crate::values::Value;
use std::collections::BTreeMap;

/// Collects the values of a group. A row is the value and its sort keys.
#[derive(Debug)]
pub(super) struct Collect {
    /// The separator of a string. `None` collects an array.
    pub(super) separator: Option<String>,
    pub(super) order: Vec<Direction>,
}

#[derive(Debug, Default)]
pub(super) struct Collected {
    /// The text of each value in order of arrival, each followed by the separator.
    text: String,
    has_rows: bool,
    /// With `ORDER BY`: the sort keys of each value, and the range of its text and separator.
    sorted: SortedList<(Box<[Value<'static>]>, std::ops::Range<usize>)>,
    key_bytes: usize,
}

impl Collect {
    fn separator(&self) -> &str {
        self.separator.as_deref().unwrap_or(",")
    }
}

impl Accumulator for Collect {
    type State = Collected;

    fn add(&self, state: &mut Collected, row: &[Value<'_>]) -> Result<(), LeftOut> {
        let Some((value, keys)) = row.split_first() else { return Ok(()) };
        let start = state.text.len();
        match self.separator {
            Some(_) => state.text.push_str(&value.to_text()),
            None => value.write_json(&mut state.text),
        }
        state.text.push_str(self.separator());
        state.has_rows = true;
        if !self.order.is_empty() {
            state.key_bytes +=
                keys.iter().map(|key| size_of::<Value<'_>>() + key.text_bytes()).sum::<usize>();
            let keys = keys.iter().map(|key| key.borrowed().into_owned()).collect();
            let item = (keys, start..state.text.len());
            state.sorted.insert(item, |(left, _), (right, _)| compare_rows(&self.order, left, right).is_lt());
        }
        if state.text.len() < MAX_BYTES { Ok(()) } else { Err(LeftOut::All) }
    }

    fn value<'s>(&self, state: &'s Collected) -> Value<'s> {
        if !state.has_rows {
            return Value::Null;
        }
        let mut text = String::with_capacity(state.text.len() + 1);
        if self.separator.is_none() {
            text.push('[');
        }
        if self.order.is_empty() {
            text.push_str(&state.text);
        }
        text.extend(state.sorted.iter().map(|(_, range)| &state.text[range.clone()]));
        text.truncate(text.len() - self.separator().len());
        if self.separator.is_some() { Value::text(text) } else { Value::Json((text + "]").into()) }
    }

    fn held_bytes(state: &Collected) -> usize {
        state.text.capacity() + state.sorted.held_bytes() + state.key_bytes
    }
}

/// Collects the fields of an object. A row is a name and a value, and the last value of a name wins.
#[derive(Debug)]
pub(super) struct CollectFields;

#[derive(Debug, Default)]
pub(super) struct Fields {
    /// Each value as JSON.
    by_name: BTreeMap<String, String>,
    text_bytes: usize,
}

impl Accumulator for CollectFields {
    type State = Fields;

    fn add(&self, state: &mut Fields, row: &[Value<'_>]) -> Result<(), LeftOut> {
        let [name, value] = row else { return Ok(()) };
        let name = name.to_text().into_owned();
        let value = value.to_json();
        let name_bytes = name.len();
        state.text_bytes += name_bytes + value.len();
        state.text_bytes -= state.by_name.insert(name, value).map_or(0, |earlier| name_bytes + earlier.len());
        if state.text_bytes < MAX_BYTES { Ok(()) } else { Err(LeftOut::All) }
    }

    fn value<'s>(&self, state: &'s Fields) -> Value<'s> {
        if state.by_name.is_empty() {
            return Value::Null;
        }
        Value::object(state.by_name.iter().map(|(name, value)| (name.as_str(), value.clone())))
    }

    fn held_bytes(state: &Fields) -> usize {
        // The nodes of the tree are at least half full.
        state.text_bytes + state.by_name.len() * 2 * size_of::<(String, String)>()
    }
}
