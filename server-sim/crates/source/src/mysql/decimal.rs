//! Converts the binary form of `DECIMAL` to a JSON number.
//!
//! The form has big-endian groups of nine digits, with a shorter group at each end. Its first bit is set unless the
//! number is negative, and all bits of a negative number are inverted.

use super::wire::Input;
use std::io::Write as _;

/// The bytes of a group with 0 to 9 digits.
const GROUP_BYTES: [usize; 10] = [0, 1, 1, 2, 2, 3, 3, 4, 4, 4];

/// Returns the size of a value.
pub fn size(precision: u8, scale: u8) -> Option<usize> {
    let part = |digits: u8| usize::from(digits / 9) * 4 + GROUP_BYTES[usize::from(digits % 9)];
    Some(part(precision.checked_sub(scale)?) + part(scale))
}

/// Appends the number with all `scale` places.
pub fn write(bytes: &[u8], precision: u8, scale: u8, text: &mut Vec<u8>) -> Option<()> {
    let is_negative = bytes.first()? & 0x80 == 0;
    let mut input = Input(bytes);
    let mut group = |digits: u8| -> Option<u64> {
        let length = GROUP_BYTES[usize::from(digits)];
        let is_first = input.0.len() == bytes.len();
        let sign_bit = if is_first && length > 0 { 1 << (8 * length - 1) } else { 0 };
        let inversion = if is_negative { (1 << (8 * length)) - 1 } else { 0 };
        Some(input.big(length)? ^ sign_bit ^ inversion).filter(|value| *value < 10_u64.pow(digits.into()))
    };
    if is_negative {
        text.push(b'-');
    }
    let whole = precision.checked_sub(scale)?;
    let start = text.len();
    for digits in [whole % 9].into_iter().chain((0..whole / 9).map(|_| 9)) {
        match group(digits)? {
            value if text.len() > start => write!(text, "{value:09}").ok()?,
            0 => {}
            value => write!(text, "{value}").ok()?,
        }
    }
    if text.len() == start {
        text.push(b'0');
    }
    if scale > 0 {
        text.push(b'.');
    }
    for digits in (0..scale / 9).map(|_| 9).chain([scale % 9]).filter(|digits| *digits > 0) {
        write!(text, "{:0width$}", group(digits)?, width = usize::from(digits)).ok()?;
    }
    Some(())
}
