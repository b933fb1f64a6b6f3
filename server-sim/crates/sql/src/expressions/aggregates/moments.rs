//! Variance, covariance and linear regression.
//!
//! The states hold means and sums of squared deviations, and merge by the pairwise formula of Chan, Golub and LeVeque.
//! Unlike sums of squares, these stay accurate if the values are large and close together.

use super::accumulator::{Accumulator, LeftOut, Stored, argument};
use super::exact_codec::{float, write_float};
use crate::expressions::functions::number;
use crate::values::Value;
use crate::values::number::finite;
use crate::values::struct_codec::{varint, write_varint};
use hstreamdb_proto::sql_error::{Fault, SqlState};

/// The moments of one variable.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Moments {
    count: u64,
    mean: f64,
    /// The sum of squared deviations from the mean. Infinite after an overflow.
    squares: f64,
}

impl Moments {
    fn of(value: &Value<'_>) -> Result<Moments, Fault> {
        Ok(Moments { count: 1, mean: number(value)?, squares: 0.0 })
    }

    /// The weight of the product of the differences between the means, when two states merge.
    fn weight(self, other: Moments) -> f64 {
        self.count as f64 * other.count as f64 / (self.count + other.count) as f64
    }

    fn merged(self, other: Moments) -> Moments {
        if self.count == 0 || other.count == 0 {
            return if self.count == 0 { other } else { self };
        }
        let count = self.count + other.count;
        let delta = other.mean - self.mean;
        let squares = self.squares + other.squares + delta * delta * self.weight(other);
        match finite(squares) {
            Some(squares) => {
                Moments { count, mean: self.mean + delta * other.count as f64 / count as f64, squares }
            }
            None => Moments { count, mean: 0.0, squares: f64::INFINITY },
        }
    }

    fn check(self) -> Result<(), LeftOut> {
        let too_large = || {
            LeftOut::Earlier(
                SqlState::OutOfRange.fault("the variance is too large for a FLOAT, so the result is NULL"),
            )
        };
        finite(self.squares).map(drop).ok_or_else(too_large)
    }

    /// Writes the count, the mean and the squares, which are -1 after an overflow.
    fn write(self, out: &mut Vec<u8>) {
        write_varint(out, self.count);
        write_float(out, self.mean);
        write_float(out, finite(self.squares).unwrap_or(-1.0));
    }

    fn read(rest: &mut &[u8]) -> Option<Moments> {
        let count = varint(rest).filter(|count| *count < 1 << 62)?;
        let mean = float(rest)?;
        let squares = float(rest)?;
        Some(Moments { count, mean, squares: if squares < 0.0 { f64::INFINITY } else { squares } })
    }
}

/// A division by zero means that there are too few rows, which gives NULL.
fn result(number: f64) -> Value<'static> {
    finite(number).map_or(Value::Null, Value::Float)
}

/// `VAR_SAMP`, `VAR_POP`, `STDDEV_SAMP` and `STDDEV_POP`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Variance {
    pub(super) is_sample: bool,
    pub(super) is_root: bool,
}

impl Accumulator for Variance {
    type State = Moments;

    fn add(&self, state: &mut Moments, row: &[Value<'_>]) -> Result<(), LeftOut> {
        *state = state.merged(Moments::of(argument(row))?);
        state.check()
    }

    fn value<'s>(&self, state: &'s Moments) -> Value<'s> {
        let variance = state.squares / state.count.saturating_sub(self.is_sample.into()) as f64;
        result(if self.is_root { variance.sqrt() } else { variance })
    }
}

impl Stored for Variance {
    fn join(&self, state: &mut Moments, other: &Moments) {
        *state = state.merged(*other);
    }

    fn write(&self, state: &Moments, out: &mut Vec<u8>) {
        if state.count > 0 {
            out.push(1);
            state.write(out);
        }
    }

    fn read(&self, form: u8, mut stored: &[u8]) -> Option<Moments> {
        Moments::read(&mut stored).filter(|_| form == 1)
    }
}

/// The aggregates of two variables. The dependent variable `y` is the first argument.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Bivariate {
    Correlation,
    SampleCovariance,
    PopulationCovariance,
    Slope,
    Intercept,
}

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct CoMoments {
    y: Moments,
    x: Moments,
    /// The sum of the products of the deviations.
    products: f64,
}

impl Accumulator for Bivariate {
    type State = CoMoments;

    fn add(&self, state: &mut CoMoments, row: &[Value<'_>]) -> Result<(), LeftOut> {
        let [y, x] = row else { return Ok(()) };
        self.join(state, &CoMoments { y: Moments::of(y)?, x: Moments::of(x)?, products: 0.0 });
        state.y.check().and(state.x.check())
    }

    fn value<'s>(&self, &CoMoments { y, x, products }: &'s CoMoments) -> Value<'s> {
        if y.squares.is_infinite() || x.squares.is_infinite() {
            return Value::Null;
        }
        result(match self {
            Bivariate::Correlation => {
                let both = Some(x.squares * y.squares).filter(|both| both.is_normal());
                let spread = both.map_or_else(|| x.squares.sqrt() * y.squares.sqrt(), f64::sqrt);
                finite(products / spread).map_or(f64::NAN, |correlation| correlation.clamp(-1.0, 1.0))
            }
            Bivariate::SampleCovariance => products / x.count.saturating_sub(1) as f64,
            Bivariate::PopulationCovariance => products / x.count as f64,
            Bivariate::Slope => products / x.squares,
            Bivariate::Intercept => y.mean - x.mean * (products / x.squares),
        })
    }
}

impl Stored for Bivariate {
    fn join(&self, state: &mut CoMoments, other: &CoMoments) {
        if other.x.count == 0 {
            return;
        }
        let between = (other.y.mean - state.y.mean) * state.x.weight(other.x) * (other.x.mean - state.x.mean);
        // The products overflow only if the squares do, and those make the result NULL.
        let products = finite(state.products + other.products + between).unwrap_or(0.0);
        *state = CoMoments { y: state.y.merged(other.y), x: state.x.merged(other.x), products };
    }

    fn write(&self, state: &CoMoments, out: &mut Vec<u8>) {
        if state.x.count > 0 {
            out.push(1);
            state.y.write(out);
            state.x.write(out);
            write_float(out, state.products);
        }
    }

    fn read(&self, form: u8, mut stored: &[u8]) -> Option<CoMoments> {
        let rest = &mut stored;
        let state = CoMoments { y: Moments::read(rest)?, x: Moments::read(rest)?, products: float(rest)? };
        (form == 1).then_some(state)
    }
}
