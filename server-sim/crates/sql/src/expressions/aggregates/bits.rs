//! The logical and bitwise aggregates.

use super::accumulator::{Accumulator, LeftOut, Stored, argument};
use crate::state::state_codec::{signed, write_signed};
use crate::values::Value;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Bits {
    BoolAnd,
    BoolOr,
    And,
    Or,
    Xor,
}

impl Bits {
    pub(super) fn is_boolean(self) -> bool {
        matches!(self, Bits::BoolAnd | Bits::BoolOr)
    }

    fn combine(self, state: &mut Option<i64>, bits: i64) {
        *state = Some(state.map_or(bits, |held| match self {
            Bits::BoolAnd | Bits::And => held & bits,
            Bits::BoolOr | Bits::Or => held | bits,
            Bits::Xor => held ^ bits,
        }));
    }
}

impl Accumulator for Bits {
    type State = Option<i64>;

    fn add(&self, state: &mut Option<i64>, row: &[Value<'_>]) -> Result<(), LeftOut> {
        let bits = match (self.is_boolean(), argument(row)) {
            (true, Value::Boolean(value)) => i64::from(*value),
            (true, other) => return Err(other.type_error("a BOOLEAN").into()),
            (false, value) => value.as_integer().ok_or_else(|| value.type_error("an INTEGER"))?,
        };
        self.combine(state, bits);
        Ok(())
    }

    fn value<'s>(&self, state: &'s Option<i64>) -> Value<'s> {
        match *state {
            None => Value::Null,
            Some(bits) if self.is_boolean() => Value::Boolean(bits != 0),
            Some(bits) => Value::Integer(bits),
        }
    }
}

impl Stored for Bits {
    fn join(&self, state: &mut Option<i64>, other: &Option<i64>) {
        if let Some(bits) = *other {
            self.combine(state, bits);
        }
    }

    fn write(&self, state: &Option<i64>, out: &mut Vec<u8>) {
        if let Some(bits) = *state {
            out.push(1);
            write_signed(out, bits);
        }
    }

    fn read(&self, form: u8, mut stored: &[u8]) -> Option<Option<i64>> {
        signed(&mut stored).filter(|_| form == 1).map(Some)
    }
}
