//! `SUM` and `AVG` over rows that can be withdrawn.
//!
//! Each kind of term has its own exact sum and its own count. The value, the type and the scale of a result therefore
//! depend only on the current rows.

use super::accumulator::{Accumulator, LeftOut, Stored, argument};
use super::exact_codec::{wide, write_wide};
use super::float_sum::FloatSum;
use super::numbers::{Average, Sum, Total};
use super::wide_sum::{ExactSum, IntervalSum};
use crate::state::state_codec::{signed, write_signed};
use crate::values::Value;
use crate::values::decimal::{Decimal, Unrounded};
use ethnum::I256;
use hstream_query::engine::StateFormat;
use hstreamdb_proto::sql_error::{Fault, SqlState};

#[derive(Debug)]
pub(super) struct ReversibleSum {
    pub(super) is_average: bool,
}

#[derive(Debug, Default)]
pub(super) struct Terms {
    /// The number of terms that are not intervals.
    numbers: i64,
    /// The sum of the INTEGERs and the whole FLOATs.
    whole: i128,
    others: Option<Box<OtherTerms>>,
}

/// Sums with their numbers of terms.
#[derive(Debug, Default)]
struct OtherTerms {
    floats: (i64, FloatSum),
    /// In order of form.
    decimals: Vec<Decimals>,
    intervals: (i64, IntervalSum),
}

#[derive(Debug)]
struct Decimals {
    /// The scale of the terms, and whether they are [narrow](Decimal::is_narrow).
    form: (u8, bool),
    count: i64,
    mantissa: I256,
}

impl OtherTerms {
    fn add_decimal(&mut self, term: Decimal, sign: i64) {
        let form = (term.scale() as u8, term.is_narrow());
        let index = self.decimals.binary_search_by_key(&form, |sum| sum.form).unwrap_or_else(|index| {
            self.decimals.reserve_exact(1);
            self.decimals.insert(index, Decimals { form, count: 0, mantissa: I256::ZERO });
            index
        });
        let sum = &mut self.decimals[index];
        sum.count += sign;
        sum.mantissa = sum.mantissa.wrapping_add(I256::new(term.mantissa() * i128::from(sign)));
        if sum.count == 0 {
            self.decimals.remove(index);
        }
    }

    /// Adds the DECIMALs to a whole number.
    fn with_decimals(&self, whole: i128) -> Option<ExactSum> {
        self.decimals.iter().try_fold(ExactSum::of_integers(whole), |sum, Decimals { form, mantissa, .. }| {
            sum.plus(ExactSum::of_decimals(Unrounded::new(*mantissa, form.0.into())?, form.1))
        })
    }
}

impl Terms {
    /// Adds a term if `sign` is 1, and takes it out if `sign` is -1.
    #[inline]
    fn add(&mut self, term: &Value<'_>, sign: i64) -> Result<(), Fault> {
        match (term, term.as_integer()) {
            (Value::Integer(_) | Value::Float(_), Some(whole)) => {
                self.whole = self.whole.wrapping_add(i128::from(whole) * i128::from(sign));
            }
            (Value::Float(term), None) => {
                let (count, sum) = &mut self.others.get_or_insert_default().floats;
                *count += sign;
                sum.add(term * sign as f64);
            }
            (Value::Decimal(term), _) => self.others.get_or_insert_default().add_decimal(*term, sign),
            (Value::Interval(term), _) => {
                let (count, sum) = &mut self.others.get_or_insert_default().intervals;
                (*count, *sum) = (*count + sign, sum.plus(IntervalSum::from(*term).times(sign)));
                return Ok(());
            }
            _ => return Err(term.type_error("a number")),
        }
        self.numbers += sign;
        Ok(())
    }

    /// The sum and its number of terms. Numbers displace intervals. Returns `None` if the sum is too large.
    fn total(&self) -> Option<(Total, i64)> {
        let total = match self.others.as_deref() {
            Some(OtherTerms { intervals: (count @ 1.., sum), .. }) if self.numbers == 0 => {
                return Some((Total::Interval(Box::new(*sum)), *count));
            }
            _ if self.numbers <= 0 => Total::Empty,
            Some(others @ OtherTerms { floats: (1.., floats), .. }) => {
                let mut sum = floats.clone();
                sum.add_integer(self.whole);
                if !others.decimals.is_empty() {
                    sum.add(others.with_decimals(0)?.to_float());
                }
                Total::Float(sum.rounded()?)
            }
            Some(others) if !others.decimals.is_empty() => {
                Total::Exact(others.with_decimals(self.whole)?.into())
            }
            _ => match self.whole.try_into() {
                Ok(sum) => Total::Integer(sum),
                Err(_) => Total::Exact(ExactSum::of_integers(self.whole).into()),
            },
        };
        Some((total, self.numbers))
    }
}

impl Accumulator for ReversibleSum {
    type State = Terms;

    #[inline]
    fn add(&self, terms: &mut Terms, row: &[Value<'_>]) -> Result<(), LeftOut> {
        Ok(terms.add(argument(row), 1)?)
    }

    fn value<'s>(&self, terms: &'s Terms) -> Value<'s> {
        let sum = Sum(StateFormat::Exact);
        match terms.total() {
            None => Value::Null,
            Some(state) if self.is_average => Average(sum).value(&state).into_owned(),
            Some((total, _)) => sum.value(&total).into_owned(),
        }
    }

    fn held_bytes(terms: &Terms) -> usize {
        terms.others.as_ref().map_or(0, |others| {
            size_of::<OtherTerms>() + others.floats.1.held_bytes() + size_of_val(&others.decimals[..])
        })
    }
}

impl Stored for ReversibleSum {
    fn subtract(&self, terms: &mut Terms, row: &[Value<'_>]) {
        // A value that fails here was left out when it arrived.
        let _ = terms.add(argument(row), -1);
    }

    fn failure(&self, terms: &Terms) -> Option<Fault> {
        Some(match (terms.numbers, terms.others.as_ref()?.intervals.0) {
            (0, 0) => return None,
            (1.., 1..) => "INTERVAL values are not numbers".into(),
            _ => self
                .value(terms)
                .is_null()
                .then(|| SqlState::OutOfRange.fault("the sum is too large, so it is NULL"))?,
        })
    }

    /// Only windows and partial aggregates are merged, and those use [`Sum`].
    fn join(&self, _: &mut Terms, _: &Terms) {}

    fn write(&self, terms: &Terms, out: &mut Vec<u8>) {
        out.push(1);
        write_signed(out, terms.numbers);
        write_wide(out, terms.whole);
        let Some(OtherTerms { floats, decimals, intervals }) = terms.others.as_deref() else { return };
        write_signed(out, floats.0);
        floats.1.write(out);
        out.push(decimals.len() as u8);
        for Decimals { form: (scale, is_narrow), count, mantissa } in decimals {
            out.extend([*scale, u8::from(*is_narrow)]);
            write_signed(out, *count);
            [*mantissa.high(), *mantissa.low()].into_iter().for_each(|half| write_wide(out, half));
        }
        write_signed(out, intervals.0);
        intervals.1.write(out);
    }

    fn read(&self, form: u8, mut stored: &[u8]) -> Option<Terms> {
        let rest = &mut stored;
        let mut terms =
            Terms { numbers: signed(rest).filter(|_| form == 1)?, whole: wide(rest)?, others: None };
        if !rest.is_empty() {
            let floats = (signed(rest)?, FloatSum::read(rest)?);
            let decimals = (0..*rest.split_off_first()?).map(|_| {
                let form = (*rest.split_off_first()?, *rest.split_off_first()? == 1);
                Some(Decimals {
                    form,
                    count: signed(rest)?,
                    mantissa: I256::from_words(wide(rest)?, wide(rest)?),
                })
            });
            let decimals = decimals.collect::<Option<_>>()?;
            let intervals = (signed(rest)?, IntervalSum::read(rest)?);
            terms.others = Some(Box::new(OtherTerms { floats, decimals, intervals }));
        }
        Some(terms)
    }
}
