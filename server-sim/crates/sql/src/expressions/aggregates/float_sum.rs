//! The exact sum of FLOATs. It does not depend on their order, and subtracting a term leaves no rounding error.

use super::exact_codec::{wide, write_wide};

/// The bit with the value 1. Bit 0 has the value of the smallest FLOAT.
const UNIT_BIT: usize = 1074;
const FRACTION_BITS: usize = 52;
/// The number of digits that hold any sum of 2^63 terms, with its sign.
const DIGITS: usize = 36;

/// A fixed-point number in base 2^64, as the position and the value of each digit that is not 0. Carries are left in
/// the digits.
#[derive(Debug, Clone, Default)]
pub(super) struct FloatSum(Vec<(u8, i128)>);

impl FloatSum {
    pub(super) fn add(&mut self, term: f64) {
        let bits = term.abs().to_bits();
        let exponent = (bits >> FRACTION_BITS) as usize;
        let fraction = bits & ((1 << FRACTION_BITS) - 1);
        let mantissa = fraction | u64::from(exponent > 0) << FRACTION_BITS;
        self.add_shifted(mantissa, exponent.saturating_sub(1), term < 0.0);
    }

    pub(super) fn add_integer(&mut self, term: i128) {
        self.add_shifted(term.unsigned_abs() as u64, UNIT_BIT, term < 0);
        self.add_shifted((term.unsigned_abs() >> 64) as u64, UNIT_BIT + 64, term < 0);
    }

    fn add_shifted(&mut self, magnitude: u64, shift: usize, is_negative: bool) {
        let shifted = u128::from(magnitude) << (shift % 64);
        for (position, part) in ((shift / 64) as u8..).zip([shifted as u64, (shifted >> 64) as u64]) {
            let part = if is_negative { -i128::from(part) } else { i128::from(part) };
            match self.0.binary_search_by_key(&position, |(position, _)| *position) {
                _ if part == 0 => {}
                Ok(index) if self.0[index].1 == -part => drop(self.0.remove(index)),
                Ok(index) => self.0[index].1 = self.0[index].1.wrapping_add(part),
                Err(index) => self.0.insert(index, (position, part)),
            }
        }
    }

    /// The digits of the sum times `sign` after all carries, or `None` if that number is negative.
    fn carried(&self, sign: i128) -> Option<[u64; DIGITS]> {
        let mut known = self.0.iter().peekable();
        let mut carry = 0_i128;
        let digits = std::array::from_fn(|position| {
            let digit =
                known.next_if(|(own, _)| usize::from(*own) == position).map_or(0, |(_, digit)| *digit);
            let sum = carry.wrapping_add(digit.wrapping_mul(sign));
            carry = sum >> 64;
            sum as u64
        });
        (carry == 0).then_some(digits)
    }

    /// The nearest FLOAT, with ties to even. Returns `None` if the sum is too large.
    pub(super) fn rounded(&self) -> Option<f64> {
        let (sign, digits) = [1, -1].into_iter().find_map(|sign| Some((sign, self.carried(sign)?)))?;
        let Some(top) = digits.iter().rposition(|digit| *digit != 0) else { return Some(0.0) };
        let low = top.saturating_sub(1);
        // The lowest bit stands for all lower digits. It is far below the bits that remain.
        let is_inexact = digits[..low].iter().any(|digit| *digit != 0);
        let leading = u128::from(digits[low + 1]) << 64 | u128::from(digits[low]) | u128::from(is_inexact);
        let dropped = (leading.ilog2() as usize).saturating_sub(FRACTION_BITS);
        let mantissa = leading >> dropped;
        let rest = leading & ((1 << dropped) - 1);
        let rounds_up = 2 * rest + (mantissa & 1) > 1 << dropped;
        // The leading bit of the mantissa, and a carry out of it, add to the exponent.
        let bits = (((64 * low + dropped) as u128) << FRACTION_BITS) + mantissa + u128::from(rounds_up);
        (bits < u128::from(f64::INFINITY.to_bits())).then(|| sign as f64 * f64::from_bits(bits as u64))
    }

    pub(super) fn write(&self, out: &mut Vec<u8>) {
        out.push(self.0.len() as u8);
        for (position, digit) in &self.0 {
            out.push(*position);
            write_wide(out, *digit);
        }
    }

    pub(super) fn read(rest: &mut &[u8]) -> Option<FloatSum> {
        let digits = (0..*rest.split_off_first()?).map(|_| Some((*rest.split_off_first()?, wide(rest)?)));
        digits.collect::<Option<_>>().map(FloatSum)
    }

    pub(super) fn held_bytes(&self) -> usize {
        self.0.capacity() * size_of::<(u8, i128)>()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::rngs::StdRng;
    use rand::{Rng as _, SeedableRng as _};

    #[test]
    fn two_terms_round_as_the_processor_does_whatever_was_added_and_subtracted() {
        let mut random = StdRng::seed_from_u64(1);
        for round in 0..20_000 {
            let base = [0, 1990, random.random_range(0..1990_u64)][round % 3];
            let mut near = |base: u64| {
                let fraction = random.random::<u64>() >> 12 & u64::MAX << random.random_range(0..53);
                let exponent = base + random.random_range(0..57);
                f64::from_bits(random.random::<u64>() << 63 | exponent << 52 | fraction)
            };
            let (left, right, other) = (near(base), near(base), near(round as u64 % 1990));
            let mut sum = FloatSum::default();
            [other, left, right, -other].into_iter().for_each(|term| sum.add(term));
            assert_eq!(
                sum.rounded(),
                Some(left + right).filter(|sum| sum.is_finite()),
                "{left:e} + {right:e}"
            );
        }
    }

    #[test]
    fn a_distant_term_decides_a_tie() {
        let mut sum = FloatSum::default();
        sum.add_integer(-(1 << 100) - (1 << 47));
        assert_eq!(sum.rounded(), Some(-(2_f64.powi(100))));
        sum.add(-1e-300);
        assert_eq!(sum.rounded(), Some(-(2_f64.powi(100) + 2_f64.powi(48))));
    }
}
