//! Conversions between INTEGER and FLOAT.

/// Integers up to this magnitude are exact as floats.
pub(crate) const MAX_EXACT: u64 = 1 << 53;

/// Converts a float to an integer if no precision is lost.
pub(crate) fn whole(number: f64) -> Option<i64> {
    const RANGE: std::ops::Range<f64> = -9_223_372_036_854_775_808.0..9_223_372_036_854_775_808.0;
    // `fract` is a call into the C library on processors without SSE 4.1.
    let integer = number as i64;
    (integer as f64 == number && RANGE.contains(&number)).then_some(integer)
}

/// A whole number as an integer.
pub(crate) fn integer(number: f64) -> Result<i64, String> {
    whole(number).ok_or_else(|| format!("{number:?} is too large for an INTEGER"))
}

/// Returns `None` unless the result is finite, and normalises -0 to 0.
pub(crate) fn finite(result: f64) -> Option<f64> {
    result.is_finite().then_some(result + 0.0)
}
