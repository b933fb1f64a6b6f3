//! The aggregates that pick the value of one row: `FIRST`, `LAST`, `MIN_BY` and `MAX_BY`.

use super::accumulator::{Accumulator, LeftOut, Stored};
use super::exact_codec;
use super::ranking::{displaces, normalised, ranked};
use crate::expressions::sort_key::{Direction, compare_rows};
use crate::values::Value;
use crate::values::struct_codec::{varint, write_varint};
use std::cell::Cell;

/// Picks the first or last row in the order of its sort keys, and then of arrival. A row is the value and the sort
/// keys.
#[derive(Debug)]
pub(super) struct Pick {
    is_last: bool,
    order: Vec<Direction>,
    /// Whether the one sort key is ranked as by `MIN` and `MAX`.
    is_ranked: bool,
    /// The arrival number of the latest row in any group. It orders the rows of two sessions that merge.
    arrivals: Cell<u64>,
}

/// The picked row. It is empty before the first row.
#[derive(Debug, Default)]
pub(super) struct Picked {
    row: Vec<Value<'static>>,
    arrival: u64,
}

impl Pick {
    pub(super) fn new(is_last: bool, order: Vec<Direction>, is_ranked: bool) -> Pick {
        Pick { is_last, order, is_ranked, arrivals: Cell::new(0) }
    }

    fn offer(&self, picked: &mut Picked, row: &[Value<'_>], arrival: u64) -> Result<(), LeftOut> {
        let keys = row.get(1..).unwrap_or_default();
        let held = picked.row.get(1..).unwrap_or_default();
        let displaced = match keys.first().filter(|_| self.is_ranked) {
            Some(key) => displaces(&ranked(key)?, held.first())?,
            None => None,
        };
        let order = compare_rows(&self.order, keys, held).then(arrival.cmp(&picked.arrival));
        if displaced.is_some() || picked.row.is_empty() || order.is_gt() == self.is_last {
            picked.row.clear();
            picked.row.reserve_exact(row.len());
            picked.row.extend(row.iter().map(|value| normalised(value).into_owned()));
            picked.arrival = arrival;
        }
        displaced.map_or(Ok(()), Err)
    }
}

impl Accumulator for Pick {
    type State = Picked;

    fn add(&self, picked: &mut Picked, row: &[Value<'_>]) -> Result<(), LeftOut> {
        self.arrivals.set(self.arrivals.get().saturating_add(1));
        self.offer(picked, row, self.arrivals.get())
    }

    fn value<'s>(&self, picked: &'s Picked) -> Value<'s> {
        picked.row.first().map_or(Value::Null, Value::borrowed)
    }

    fn held_bytes(picked: &Picked) -> usize {
        picked.row.iter().map(|value| size_of::<Value<'_>>() + value.text_bytes()).sum()
    }
}

impl Stored for Pick {
    fn set_arrival(&self, arrival: u64) {
        self.arrivals.set(arrival);
    }

    fn join(&self, picked: &mut Picked, other: &Picked) {
        if !other.row.is_empty() {
            // A merge has no row under which to report values that are left out.
            let _ = self.offer(picked, &other.row, other.arrival);
        }
    }

    fn write(&self, picked: &Picked, out: &mut Vec<u8>) {
        if !picked.row.is_empty() {
            out.push(1);
            write_varint(out, picked.arrival);
            picked.row.iter().for_each(|value| exact_codec::write(out, value));
        }
    }

    fn read(&self, form: u8, mut stored: &[u8]) -> Option<Picked> {
        let arrival = varint(&mut stored).filter(|_| form == 1)?;
        let row = exact_codec::read_all(stored).filter(|row| row.len() == 1 + self.order.len())?;
        self.arrivals.set(self.arrivals.get().max(arrival));
        Some(Picked { row: row.into_iter().map(Value::into_owned).collect(), arrival })
    }
}
