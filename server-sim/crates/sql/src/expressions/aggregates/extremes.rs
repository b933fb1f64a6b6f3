//! `MIN` and `MAX` over distinct values that can be withdrawn.

use super::accumulator::{Accumulator, LeftOut, Stored, argument};
use super::exact_codec;
use super::ranking::{compare, displaces, precedence, ranked};
use crate::values::Value;
use hstreamdb_proto::sql_error::Fault;
use std::cmp::Ordering;
use std::collections::BTreeSet;

/// A set with more values becomes a tree, whose smallest node would be too large for most groups.
const MAX_LISTED: usize = if cfg!(test) { 3 } else { 32 };

/// Keeps the values of a group in order. The operator stores them, so the state is never written or merged.
#[derive(Debug)]
pub(super) enum Extremes<const IS_MAX: bool> {
    /// It takes the values that `MIN` and `MAX` take.
    OfOrdered,
    /// It takes every value as it is.
    OfAny,
}

impl<const IS_MAX: bool> Extremes<IS_MAX> {
    fn candidate(&self, row: &[Value<'_>]) -> Result<Candidate<IS_MAX>, Fault> {
        let value = match self {
            Extremes::OfOrdered => ranked(argument(row))?,
            Extremes::OfAny => argument(row).borrowed(),
        };
        Ok(Candidate(value.into_owned()))
    }
}

/// A value in the order that ends with the result.
#[derive(Debug)]
struct Candidate<const IS_MAX: bool>(Value<'static>);

impl<const IS_MAX: bool> Ord for Candidate<IS_MAX> {
    fn cmp(&self, other: &Self) -> Ordering {
        let (low, high) = if IS_MAX { (&self.0, &other.0) } else { (&other.0, &self.0) };
        let encoded = |value| {
            let mut out = Vec::new();
            exact_codec::write(&mut out, value);
            out
        };
        // Equal values can have different forms, such as a day and 24 hours.
        let by_form = || encoded(low).cmp(&encoded(high));
        precedence(&self.0).cmp(&precedence(&other.0)).then_with(|| compare(low, high)).then_with(by_form)
    }
}

impl<const IS_MAX: bool> PartialOrd for Candidate<IS_MAX> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<const IS_MAX: bool> PartialEq for Candidate<IS_MAX> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl<const IS_MAX: bool> Eq for Candidate<IS_MAX> {}

/// At most one of the list and the tree has values.
#[derive(Debug, Default)]
pub(super) struct Candidates<const IS_MAX: bool> {
    list: Vec<Candidate<IS_MAX>>,
    tree: BTreeSet<Candidate<IS_MAX>>,
    text_bytes: usize,
}

impl<const IS_MAX: bool> Candidates<IS_MAX> {
    fn values(&self) -> impl DoubleEndedIterator<Item = &Value<'static>> {
        self.list.iter().chain(&self.tree).map(|candidate| &candidate.0)
    }
}

impl<const IS_MAX: bool> Accumulator for Extremes<IS_MAX> {
    type State = Candidates<IS_MAX>;

    fn add(&self, state: &mut Self::State, row: &[Value<'_>]) -> Result<(), LeftOut> {
        let value = self.candidate(row)?;
        state.text_bytes += value.0.text_bytes();
        if state.tree.is_empty() && state.list.len() < MAX_LISTED {
            state.list.reserve_exact(1);
            state.list.insert(state.list.partition_point(|known| *known < value), value);
        } else {
            state.tree.extend(std::mem::take(&mut state.list).into_iter().chain([value]));
        }
        Ok(())
    }

    fn value<'s>(&self, state: &'s Self::State) -> Value<'s> {
        state.values().next_back().map_or(Value::Null, Value::borrowed)
    }

    fn held_bytes(state: &Self::State) -> usize {
        // The nodes of a tree are about half full.
        state.text_bytes + (state.list.capacity() + 2 * state.tree.len()) * size_of::<Value<'_>>()
    }
}

impl<const IS_MAX: bool> Stored for Extremes<IS_MAX> {
    fn subtract(&self, state: &mut Self::State, row: &[Value<'_>]) {
        let Ok(value) = self.candidate(row) else { return };
        let listed = state.list.binary_search(&value).ok().map(|index| state.list.remove(index));
        if let Some(removed) = listed.or_else(|| state.tree.take(&value)) {
            state.text_bytes -= removed.0.text_bytes();
        }
    }

    fn failure(&self, state: &Self::State) -> Option<Fault> {
        let mut values = state.values();
        displaces(values.next()?, values.next_back()).err().map(LeftOut::message)
    }

    fn join(&self, _: &mut Self::State, _: &Self::State) {}

    fn write(&self, _: &Self::State, _: &mut Vec<u8>) {}

    fn read(&self, _: u8, _: &[u8]) -> Option<Self::State> {
        None
    }
}
