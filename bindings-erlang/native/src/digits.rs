//! Formats integers of any length.

use rustler::Term;
use std::fmt::Write as _;

/// The size of the largest integer, which has about 79,000 digits. The time to format one is quadratic in its size.
const MAX_INTEGER_BYTES: usize = 32 << 10;
/// The size of the largest integer that a normal scheduler formats.
const MAX_SMALL_BYTES: usize = 64;
/// The tags of large integers in the external term format.
const SMALL_BIG: u8 = 110;
const LARGE_BIG: u8 = 111;
const NINE_DIGITS: u64 = 1_000_000_000;

/// Whether the term is an integer that is too large to format on a normal scheduler.
pub fn is_huge(term: Term<'_>) -> bool {
    term.is_integer() && term.decode::<i64>().is_err() && term.to_binary().len() > MAX_SMALL_BYTES
}

/// Returns the sign and digits of an integer. `None` for any other term, and beyond [`MAX_INTEGER_BYTES`].
pub fn integer_digits(term: Term<'_>) -> Option<String> {
    // Not `i128`: rustler wraps the integers from -2^128 to -2^127 around.
    if let Ok(number) = term.decode::<i64>() {
        return Some(number.to_string());
    }
    if !term.is_integer() {
        return None;
    }
    // The VM has no other interface for such integers. The magnitude is in little-endian order.
    let external = term.to_binary();
    let (sign, magnitude) = match external.as_slice() {
        [_, SMALL_BIG, _, sign, magnitude @ ..] | [_, LARGE_BIG, _, _, _, _, sign, magnitude @ ..] => {
            (if *sign == 0 { "" } else { "-" }, magnitude)
        }
        _ => return None,
    };
    if magnitude.len() > MAX_INTEGER_BYTES {
        return None;
    }
    let mut groups: Vec<u64> = Vec::new();
    for chunk in magnitude.chunks(4).rev() {
        let mut carry = chunk.iter().rev().fold(0, |word, byte| (word << 8) | u64::from(*byte));
        for group in &mut groups {
            carry += *group << 32;
            (*group, carry) = (carry % NINE_DIGITS, carry / NINE_DIGITS);
        }
        while carry > 0 {
            groups.push(carry % NINE_DIGITS);
            carry /= NINE_DIGITS;
        }
    }
    let mut text = format!("{sign}{}", groups.pop()?);
    groups.iter().rev().try_for_each(|group| write!(text, "{group:09}")).ok()?;
    Some(text)
}
