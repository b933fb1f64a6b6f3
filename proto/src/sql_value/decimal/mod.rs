//! Exact numbers of up to 38 digits. Decision 0069 has the reasons for their rules.
//!
//! Their arithmetic is in the SQL crate. Its 256-bit integers would change type inference for `i128` in programs that
//! use the client.

mod rounding;
mod text;

pub use rounding::Rounding;
pub use text::digits_order;

use std::cmp::Ordering;

/// The number of digits that a DECIMAL can hold.
pub const MAX_DIGITS: u32 = 38;
/// The last position after the point that can have a digit.
pub const MAX_SCALE: u32 = 76;
/// The digits of a narrow DECIMAL, and its largest scale. See [`Decimal::is_narrow`].
pub const NARROW_DIGITS: u32 = 28;

/// The number `mantissa / 10^scale`. Equal numbers with different scales compare as equal.
// The alignment of an `i128` would enlarge every `Value`.
#[derive(Debug, Clone, Copy)]
#[repr(C, packed(8))]
pub struct Decimal {
    mantissa: i128,
    scale: u32,
}

impl Decimal {
    /// Returns `None` if the mantissa or the scale is too large.
    #[inline]
    pub fn new(mantissa: i128, scale: u32) -> Option<Decimal> {
        const LIMIT: u128 = 10_u128.pow(MAX_DIGITS);
        (mantissa.unsigned_abs() < LIMIT && scale <= MAX_SCALE).then_some(Decimal { mantissa, scale })
    }

    pub fn mantissa(self) -> i128 {
        self.mantissa
    }

    pub fn scale(self) -> u32 {
        self.scale
    }

    /// Whether the number fits a 96-bit mantissa with up to 28 places. Such numbers have their own stored forms and
    /// rounding, on which the states of existing queries depend.
    pub fn is_narrow(self) -> bool {
        self.mantissa.unsigned_abs() < 1 << 96 && self.scale <= NARROW_DIGITS
    }

    pub fn is_zero(self) -> bool {
        self.mantissa() == 0
    }

    pub fn abs(self) -> Decimal {
        Decimal { mantissa: self.mantissa.abs(), ..self }
    }

    /// The number of digits from the first that is not 0 to the last.
    pub fn digits(self) -> u32 {
        self.mantissa.unsigned_abs().checked_ilog10().map_or(0, |log| log + 1)
    }

    /// Whether the mantissa has at most this many digits.
    #[inline]
    pub fn has_at_most(self, digits: u8) -> bool {
        const POWERS: [u128; MAX_DIGITS as usize] = {
            let mut powers = [1; MAX_DIGITS as usize];
            let mut exponent = 1;
            while exponent < MAX_DIGITS as usize {
                powers[exponent] = powers[exponent - 1] * 10;
                exponent += 1;
            }
            powers
        };
        POWERS.get(usize::from(digits)).is_none_or(|limit| self.mantissa().unsigned_abs() < *limit)
    }

    /// Gives the number a scale. Returns `None` if it then has more digits than `precision`.
    pub fn fitted(self, precision: u8, scale: u8) -> Option<Decimal> {
        let number = match self.scale() == u32::from(scale) {
            true => self,
            false => self.round(scale.into(), Rounding::HalfAway).padded(scale.into()),
        };
        (number.scale() == u32::from(scale) && number.has_at_most(precision)).then_some(number)
    }

    /// The number as an integer, if it is whole.
    pub fn to_whole(self) -> Option<i128> {
        match 10_i128.checked_pow(self.scale) {
            Some(unit) => (self.mantissa % unit == 0).then(|| self.mantissa / unit),
            None => self.is_zero().then_some(0),
        }
    }

    /// Removes the trailing zeros of the fraction.
    pub fn normalize(self) -> Decimal {
        self.trimmed(0)
    }

    /// Removes trailing zeros, but keeps `min_scale` digits after the point.
    pub fn trimmed(self, min_scale: u32) -> Decimal {
        let Decimal { mut mantissa, mut scale } = self;
        while scale > min_scale && mantissa % 10 == 0 {
            (mantissa, scale) = (mantissa / 10, scale - 1);
        }
        Decimal { mantissa, scale }
    }

    /// Appends zeros to the fraction, up to `scale` or until the number has 38 digits.
    pub fn padded(self, scale: u32) -> Decimal {
        let zeros = scale.min(MAX_SCALE).saturating_sub(self.scale).min(MAX_DIGITS - self.digits());
        Decimal { mantissa: self.mantissa * 10_i128.pow(zeros), scale: self.scale + zeros }
    }

    /// Rounds to at most `scale` digits after the point.
    pub fn round(self, scale: u32, rounding: Rounding) -> Decimal {
        if scale >= self.scale {
            return self;
        }
        // The mantissa loses a digit, so a carry fits.
        Decimal { mantissa: rounding.drop_digits(self.mantissa, self.scale - scale), scale }
    }

    /// Rounds to a multiple of `10^zeros`. Returns `None` if the result is too large.
    pub fn round_whole(self, zeros: u32, rounding: Rounding) -> Option<Decimal> {
        match rounding.drop_digits(self.mantissa, self.scale + zeros) {
            0 => Some(0_i64.into()),
            units => Decimal::new(units.checked_mul(10_i128.checked_pow(zeros)?)?, 0),
        }
    }
}

impl From<i64> for Decimal {
    fn from(number: i64) -> Decimal {
        Decimal { mantissa: number.into(), scale: 0 }
    }
}

impl From<u64> for Decimal {
    fn from(number: u64) -> Decimal {
        Decimal { mantissa: number.into(), scale: 0 }
    }
}

impl Ord for Decimal {
    fn cmp(&self, other: &Decimal) -> Ordering {
        // A mantissa that saturates is beyond every other.
        let aligned = |number: &Decimal, to: &Decimal| {
            number.mantissa.saturating_mul(10_i128.saturating_pow(to.scale.saturating_sub(number.scale)))
        };
        aligned(self, other).cmp(&aligned(other, self))
    }
}

impl PartialOrd for Decimal {
    fn partial_cmp(&self, other: &Decimal) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Decimal {
    fn eq(&self, other: &Decimal) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Decimal {}
