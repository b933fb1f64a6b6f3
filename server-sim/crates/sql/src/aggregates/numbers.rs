//! `COUNT`, `SUM` and `AVG`.

use super::state::State;
use crate::functions::number;
use crate::number::finite;
use crate::state_codec::{signed, write_signed};
use crate::value::Value;

/// `COUNT`
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Count(i64);

impl State for Count {
    fn add(&mut self, _: &Value<'_>) -> Result<(), String> {
        self.0 += 1;
        Ok(())
    }

    fn join(&mut self, other: &Self) {
        self.0 += other.0;
    }

    fn value(&self) -> Value<'_> {
        Value::Integer(self.0)
    }

    fn write(&self, out: &mut Vec<u8>) {
        if self.0 > 0 {
            out.push(1);
            write_signed(out, self.0);
        }
    }

    fn read(&self, form: u8, mut stored: &[u8]) -> Option<Self> {
        if form == 1 { signed(&mut stored).map(Count) } else { None }
    }
}

/// `SUM`: an INTEGER until a FLOAT is added or the sum exceeds 64 bits.
#[derive(Debug, Clone, Copy, Default)]
pub(super) enum Sum {
    #[default]
    Nothing,
    Whole(i64),
    Broken(f64),
}

impl Sum {
    fn as_float(self) -> f64 {
        match self {
            Sum::Nothing => 0.0,
            Sum::Whole(sum) => sum as f64,
            Sum::Broken(sum) => sum,
        }
    }
}

impl State for Sum {
    #[inline]
    fn add(&mut self, value: &Value<'_>) -> Result<(), String> {
        let so_far = match self {
            Sum::Nothing => Some(0),
            Sum::Whole(sum) => Some(*sum),
            Sum::Broken(_) => None,
        };
        let whole = so_far.zip(value.as_integer()).and_then(|(sum, value)| sum.checked_add(value));
        *self = match whole {
            Some(sum) => Sum::Whole(sum),
            None => {
                let sum = finite(self.as_float() + number(value)?);
                Sum::Broken(sum.ok_or_else(|| format!("with {} the sum is too large", value.to_text()))?)
            }
        };
        Ok(())
    }

    fn join(&mut self, other: &Self) {
        *self = match (*self, *other) {
            (sum, Sum::Nothing) | (Sum::Nothing, sum) => sum,
            (Sum::Whole(sum), Sum::Whole(other)) if sum.checked_add(other).is_some() => {
                Sum::Whole(sum + other)
            }
            // If the merged sum overflows a FLOAT, keep the current one.
            (sum, other) => finite(sum.as_float() + other.as_float()).map_or(sum, Sum::Broken),
        };
    }

    fn value(&self) -> Value<'_> {
        match self {
            Sum::Nothing => Value::Null,
            Sum::Whole(sum) => Value::Integer(*sum),
            Sum::Broken(sum) => Value::Float(*sum),
        }
    }

    fn write(&self, out: &mut Vec<u8>) {
        match self {
            Sum::Nothing => {}
            Sum::Whole(sum) => {
                out.push(1);
                write_signed(out, *sum);
            }
            Sum::Broken(sum) => {
                out.push(2);
                out.extend_from_slice(&sum.to_le_bytes());
            }
        }
    }

    fn read(&self, form: u8, mut stored: &[u8]) -> Option<Self> {
        match form {
            1 => signed(&mut stored).map(Sum::Whole),
            2 => finite(f64::from_le_bytes(stored.try_into().ok()?)).map(Sum::Broken),
            _ => None,
        }
    }
}

/// `AVG`, which is a FLOAT.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Average {
    sum: Sum,
    count: i64,
}

impl State for Average {
    fn add(&mut self, value: &Value<'_>) -> Result<(), String> {
        self.sum.add(value)?;
        self.count += 1;
        Ok(())
    }

    fn join(&mut self, other: &Self) {
        self.sum.join(&other.sum);
        self.count += other.count;
    }

    fn value(&self) -> Value<'_> {
        match self.count {
            0 => Value::Null,
            count => Value::Float(self.sum.as_float() / count as f64),
        }
    }

    fn write(&self, out: &mut Vec<u8>) {
        if self.count > 0 {
            out.push(1);
            write_signed(out, self.count);
            self.sum.write(out);
        }
    }

    fn read(&self, form: u8, mut stored: &[u8]) -> Option<Self> {
        let count = signed(&mut stored).filter(|_| form == 1)?;
        let (form, stored) = stored.split_first()?;
        Some(Average { sum: self.sum.read(*form, stored)?, count })
    }
}
