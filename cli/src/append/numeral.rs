//! Parses numbers in CSV cells, with a decimal point or comma and with thousands separators.

use clap::ValueEnum;
use hstreamdb_proto::parse::number;
use serde_json::Number;

/// Thousands separators that go with either decimal mark: apostrophes, and spaces of several widths.
const GROUP_SEPARATORS: [char; 6] = ['\'', '\u{2019}', ' ', '\u{a0}', '\u{202f}', '\u{2009}'];

/// The exact value of a double has at most this many significant digits.
const MAX_DOUBLE_DIGITS: usize = 767;

/// The character between the whole part of a number and its fraction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum DecimalMark {
    /// 1,234.5
    Point,
    /// 1.234,5
    Comma,
}

impl DecimalMark {
    /// The decimal mark and its matching thousands separator.
    fn characters(self) -> (char, char) {
        match self {
            DecimalMark::Point => ('.', ','),
            DecimalMark::Comma => (',', '.'),
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            DecimalMark::Point => "point",
            DecimalMark::Comma => "comma",
        }
    }
}

/// The parts of a number as it is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Numeral<'a> {
    pub is_negative: bool,
    /// Whether it has a plus sign, or an accounting minus such as `(5)` or `5-`.
    pub has_rare_sign: bool,
    /// The integer part, including thousands separators.
    pub whole: &'a str,
    pub separator: Option<char>,
    pub fraction: &'a str,
    /// The exponent including its letter, as in `e-5`.
    pub exponent: &'a str,
}

/// The meaning of a cell as a number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reading<'a> {
    /// A number and the mark that it requires. `None` if both marks give the same number.
    Number(Numeral<'a>, Option<DecimalMark>),
    /// The value depends on the mark, as for `1.234`.
    Ambiguous,
    Text,
}

impl<'a> Reading<'a> {
    /// Parses a cell. The result is never ambiguous if `mark` is given.
    pub fn of(cell: &'a str, mark: Option<DecimalMark>) -> Self {
        let with = |mark| Numeral::parse(cell, mark).map(|numeral| Reading::Number(numeral, Some(mark)));
        if !cell.contains(['.', ',']) {
            let numeral = Numeral::parse(cell, DecimalMark::Point);
            return numeral.map_or(Reading::Text, |numeral| Reading::Number(numeral, None));
        }
        let reading = match mark {
            Some(mark) => with(mark),
            None => match (with(DecimalMark::Point), with(DecimalMark::Comma)) {
                (Some(_), Some(_)) => Some(Reading::Ambiguous),
                (point, comma) => point.or(comma),
            },
        };
        reading.unwrap_or(Reading::Text)
    }
}

impl<'a> Numeral<'a> {
    fn parse(cell: &'a str, mark: DecimalMark) -> Option<Self> {
        let (mark, thousands) = mark.characters();
        let accounting = || cell.strip_suffix('-').or_else(|| cell.strip_prefix('(')?.strip_suffix(')'));
        let (unsigned, is_negative, has_rare_sign) =
            (cell.strip_prefix(['-', '\u{2212}']).map(|rest| (rest, true, false)))
                .or_else(|| Some((cell.strip_prefix('+')?, false, true)))
                .or_else(|| Some((accounting()?, true, true)))
                .unwrap_or((cell, false, false));
        if !unsigned.starts_with(|first: char| first.is_ascii_digit() || first == mark) {
            return None;
        }
        let (mantissa, exponent) = unsigned.split_at(unsigned.find(['e', 'E']).unwrap_or(unsigned.len()));
        if exponent.get(1..).is_some_and(|power| !is_digits(power.strip_prefix(['-', '+']).unwrap_or(power)))
        {
            return None;
        }
        let (whole, fraction) = match mantissa.split_once(mark) {
            Some((_, fraction)) if !is_digits(fraction) => return None,
            Some(parts) => parts,
            None => (mantissa, ""),
        };
        let separator = whole.chars().find(|character| !character.is_ascii_digit());
        if let Some(separator) = separator {
            let is_known = separator == thousands || GROUP_SEPARATORS.contains(&separator);
            if !is_known || !exponent.is_empty() || !is_grouped(whole, separator) {
                return None;
            }
        }
        Some(Numeral { is_negative, has_rare_sign, whole, separator, fraction, exponent })
    }

    /// The value, or `None` if it is out of range or is an integer that a double would round.
    pub fn value(&self) -> Option<Number> {
        let text = self.digits();
        let is_whole = self.fraction.bytes().all(|digit| digit == b'0');
        let whole = text.split_once('.').map_or(text.as_str(), |(whole, _)| whole);
        if is_whole && self.exponent.is_empty() && !number::is_exact(whole) {
            return None;
        }
        let is_zero = is_whole && self.whole.bytes().all(|digit| digit == b'0');
        text.parse().ok().filter(|number: &Number| is_zero || number.as_f64() != Some(0.0))
    }

    /// The number in SQL's notation, with all its digits.
    pub fn digits(&self) -> String {
        let mut text =
            String::with_capacity(self.whole.len() + self.fraction.len() + self.exponent.len() + 3);
        text.extend(self.is_negative.then_some('-'));
        let whole = self.whole.trim_start_matches('0');
        text.extend(whole.chars().filter(char::is_ascii_digit).chain(whole.is_empty().then_some('0')));
        text.extend([if self.fraction.is_empty() { "" } else { "." }, self.fraction, self.exponent]);
        text
    }

    /// Whether its double loses written digits. The 17 digits with which programs print a double lose nothing.
    pub fn is_rounded_by(&self, double: f64) -> bool {
        if self.whole.len() + self.fraction.len() <= f64::DIGITS as usize {
            return false;
        }
        let significant = |text: &str| {
            let digits: String =
                text.chars().take_while(|one| *one != 'e').filter(char::is_ascii_digit).collect();
            digits.trim_matches('0').to_owned()
        };
        let written = significant(&[self.whole, self.fraction].concat());
        let places = written.len().saturating_sub(1).min(MAX_DOUBLE_DIGITS);
        [format!("{double:e}"), format!("{double:.places$e}")].iter().all(|text| significant(text) != written)
    }
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Whether one to three digits are followed by groups of three.
fn is_grouped(whole: &str, separator: char) -> bool {
    let mut groups = whole.split(separator);
    groups.next().is_some_and(|first| is_digits(first) && first.len() <= 3 && !first.starts_with('0'))
        && groups.all(|group| is_digits(group) && group.len() == 3)
}

#[cfg(test)]
mod tests {
    use super::DecimalMark::{Comma, Point};
    use super::*;

    fn read(cell: &str, mark: Option<DecimalMark>) -> Option<(String, Option<DecimalMark>)> {
        let Reading::Number(numeral, mark) = Reading::of(cell, mark) else { return None };
        Some((numeral.value()?.to_string(), mark))
    }

    #[test]
    fn decimal_mark_is_inferred_from_a_cell() {
        for (cell, value, mark) in [
            ("7", "7", None),
            ("\u{2212}7", "-7", None),
            ("(0.75)", "-0.75", Some(Point)),
            ("0,75-", "-0.75", Some(Comma)),
            ("1'234", "1234", None),
            ("1e-5", "0.00001", None),
            ("12,50", "12.5", Some(Comma)),
            ("0,125", "0.125", Some(Comma)),
            ("1234.567", "1234.567", Some(Point)),
            ("-.5", "-0.5", Some(Point)),
            ("1.234,5", "1234.5", Some(Comma)),
            ("1,234.5", "1234.5", Some(Point)),
            ("1.234.567", "1234567", Some(Comma)),
            ("1\u{202f}234,5", "1234.5", Some(Comma)),
            ("1,234E+3", "1234.0", Some(Comma)),
        ] {
            assert_eq!(read(cell, None), Some((value.to_owned(), mark)), "{cell}");
        }
    }

    #[test]
    fn digits_that_a_double_loses_are_noticed() {
        for (cell, is_rounded) in [
            ("1.123456789012345678", true),
            ("12,345,678,901,234,567.89", true),
            ("0.10000000000000001", false),
            ("0.30000000000000004", false),
            ("19.900000000000000000", false),
            ("0.000000000000000000", false),
        ] {
            let numeral = Numeral::parse(cell, Point).unwrap();
            assert_eq!(
                numeral.is_rounded_by(numeral.value().unwrap().as_f64().unwrap()),
                is_rounded,
                "{cell}"
            );
        }
    }

    #[test]
    fn three_digits_after_one_separator_are_ambiguous() {
        for (cell, point, comma) in [("1.234", "1.234", "1234"), ("-12,500", "-12500", "-12.5")] {
            assert_eq!(Reading::of(cell, None), Reading::Ambiguous);
            assert_eq!(read(cell, Some(Point)).unwrap().0, point);
            assert_eq!(read(cell, Some(Comma)).unwrap().0, comma);
        }
    }

    #[test]
    fn other_text_and_numbers_that_would_change_have_no_value() {
        let texts =
            ["", "-", ".", "5.", "1e", "e5", "1.2.3", "31.01.2026", "1,23,4", "114 55", "2026-01", "5 €"];
        let changed = ["9007199254740993", "9007199254740993.0", "1e400", "1e-400"];
        for cell in texts.into_iter().chain(changed) {
            assert_eq!(read(cell, None), None, "{cell}");
        }
    }
}
