//! Collects statistics about the cells of one CSV column, in constant memory.

use super::numeral::{DecimalMark, Numeral, Reading};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// Placeholders that databases, spreadsheets and statistics programs write for a missing value.
const MISSING: [&str; 8] = ["null", "\\N", "NA", "N/A", "#N/A", "NaN", "None", "-"];
/// Column name suffixes that indicate codes, for which `1.10` differs from `1.1`.
const CODE_NAMES: [&str; 7] = ["version", "release", "code", "id", "sku", "section", "chapter"];
/// Maximum number of characters of a cell in a message.
const MAX_EXAMPLE_CHARS: usize = 40;

/// An example cell for a message.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Example {
    pub line: u64,
    pub cell: String,
}

impl Example {
    pub fn new(line: u64, cell: &str) -> Self {
        let cut = cell.chars().nth(MAX_EXAMPLE_CHARS).map(|_| '…');
        Example { line, cell: cell.chars().take(MAX_EXAMPLE_CHARS).chain(cut).collect() }
    }
}

impl fmt::Display for Example {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} in line {}", self.cell, self.line)
    }
}

/// The number of cells of one kind, and the first of them.
#[derive(Debug, Default)]
pub(super) struct Cells {
    pub count: u64,
    pub first: Option<Example>,
}

impl Cells {
    fn add(&mut self, line: u64, cell: &str) {
        self.count += 1;
        self.first.get_or_insert_with(|| Example::new(line, cell));
    }
}

/// A spelling that both numbers and codes have. The other cells of the column decide.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Spelling {
    /// `12E3`, as in article numbers.
    BareExponent,
    /// `+4930123`, `123 456 789`, `(1)` or `12e3`, as in phone numbers, footnotes and hashes.
    Decorated,
    /// `1.10`, as in versions; with its whole part.
    TrailingZero(u16),
}

impl Spelling {
    fn of(numeral: &Numeral<'_>, mark: Option<DecimalMark>) -> Option<Spelling> {
        if !numeral.fraction.is_empty() {
            let is_padded = matches!(numeral.fraction.as_bytes(), [b'1'..=b'9', b'0']);
            return major_version(numeral, mark).filter(|_| is_padded).map(Spelling::TrailingZero);
        }
        match numeral.exponent.as_bytes() {
            _ if numeral.has_rare_sign => Some(Spelling::Decorated),
            _ if numeral.is_negative => None,
            [b'E', b'0'..=b'9', ..] => Some(Spelling::BareExponent),
            [b'e', b'0'..=b'9', ..] => Some(Spelling::Decorated),
            _ => (numeral.separator == Some(' ')).then_some(Spelling::Decorated),
        }
    }
}

/// The whole part of a number that could be a version such as `3.10` or `2026.10`.
fn major_version(numeral: &Numeral<'_>, mark: Option<DecimalMark>) -> Option<u16> {
    let is_plain = mark == Some(DecimalMark::Point) && !numeral.is_negative && numeral.exponent.is_empty();
    numeral.whole.parse().ok().filter(|major| is_plain && matches!(major, 0..100 | 1990..2100))
}

/// Whether a numeral is a code in every column: it has a leading zero, or it is an IPv4 address.
fn is_always_code(numeral: &Numeral<'_>) -> bool {
    let groups = || numeral.whole.split('.');
    let is_address = numeral.separator == Some('.')
        && numeral.fraction.is_empty()
        && groups().count() == 4
        && groups().all(|group| group.parse::<u8>().is_ok());
    is_address || (numeral.whole.len() > 1 && numeral.whole.starts_with('0'))
}

/// Whether a cell is a number with a currency or percent sign.
fn has_unit(cell: &str) -> bool {
    let number = cell.trim_start_matches('-').trim_matches(['$', '€', '£', '¥', '₹', '%']).trim();
    Reading::of(number, None) != Reading::Text
}

pub(super) fn is_missing(cell: &str) -> bool {
    MISSING.iter().any(|missing| cell.eq_ignore_ascii_case(missing))
}

/// `true` and `false`; spreadsheets and pandas write them with capitals.
pub(super) fn boolean(cell: &str) -> Option<bool> {
    [true, false].into_iter().find(|value| cell.eq_ignore_ascii_case(if *value { "true" } else { "false" }))
}

/// The statistics of a column.
#[derive(Debug, Default)]
pub(super) struct Profile {
    pub numbers: u64,
    pub booleans: u64,
    /// Placeholders for missing values.
    pub missing: u64,
    /// Digit strings that would change if stored as a number, such as `01067`.
    pub codes: Cells,
    pub texts: Cells,
    /// The texts that are a number with a currency or percent sign.
    pub amounts: Cells,
    /// Numbers that need a decimal point, and those that need a decimal comma.
    pub points: Cells,
    pub commas: Cells,
    /// Numbers that depend on the decimal mark.
    pub ambiguous: Cells,
    /// Whether any number has a fraction.
    pub has_fractions: bool,
    /// The first cell of each ambiguous spelling.
    spellings: BTreeMap<Spelling, Example>,
    /// Whole parts that occur with one digit after the point.
    short_fractions: BTreeSet<u16>,
    /// Whether any cell has a fraction or is negative.
    has_fraction_or_sign: bool,
    /// Whether any cell is in scientific notation, such as `1.5E3` or `1e-5`.
    has_exponent: bool,
    /// Whether any cell cannot be a version, such as `1.05` or `-2`.
    has_quantity: bool,
    has_code_name: bool,
}

impl Profile {
    pub fn new(name: &str) -> Self {
        let last_word = name.rsplit(|character: char| !character.is_alphanumeric()).next().unwrap_or(name);
        let has_code_name = CODE_NAMES.iter().any(|word| last_word.eq_ignore_ascii_case(word));
        Profile { has_code_name, ..Profile::default() }
    }

    /// Counts a trimmed, non-empty cell. `mark` is the value of `--decimal`.
    pub fn add(&mut self, line: u64, cell: &str, mark: Option<DecimalMark>) {
        match Reading::of(cell, mark) {
            Reading::Number(numeral, _) if is_always_code(&numeral) || numeral.value().is_none() => {
                self.codes.add(line, cell)
            }
            Reading::Number(numeral, mark) => self.add_number(line, cell, &numeral, mark),
            Reading::Ambiguous => {
                self.numbers += 1;
                self.ambiguous.add(line, cell);
            }
            Reading::Text if boolean(cell).is_some() => self.booleans += 1,
            Reading::Text if is_missing(cell) => self.missing += 1,
            Reading::Text => {
                self.texts.add(line, cell);
                if has_unit(cell) {
                    self.amounts.add(line, cell);
                }
            }
        }
    }

    fn add_number(&mut self, line: u64, cell: &str, numeral: &Numeral<'_>, mark: Option<DecimalMark>) {
        self.numbers += 1;
        self.has_fractions |= numeral.fraction.bytes().any(|digit| digit != b'0');
        match mark {
            Some(DecimalMark::Point) => self.points.add(line, cell),
            Some(DecimalMark::Comma) => self.commas.add(line, cell),
            None => {}
        }
        if let Some(spelling) = Spelling::of(numeral, mark) {
            self.spellings.entry(spelling).or_insert_with(|| Example::new(line, cell));
            // A price such as 1.10 has a fraction, too.
            self.has_fraction_or_sign |= matches!(spelling, Spelling::TrailingZero(_));
            return;
        }
        let Numeral { is_negative, fraction, exponent, .. } = *numeral;
        self.has_fraction_or_sign |= is_negative || !fraction.is_empty() || !exponent.is_empty();
        self.has_exponent |= !exponent.is_empty();
        self.has_quantity |=
            is_negative || !exponent.is_empty() || (fraction.len() > 1 && fraction.starts_with('0'));
        if fraction.len() == 1 {
            self.short_fractions.extend(major_version(numeral, mark));
        }
    }

    /// Whether this column's other cells make a numeral a code.
    pub fn is_code(&self, numeral: &Numeral<'_>, mark: Option<DecimalMark>) -> bool {
        is_always_code(numeral)
            || Spelling::of(numeral, mark).is_some_and(|spelling| self.is_code_spelling(spelling))
    }

    fn is_code_spelling(&self, spelling: Spelling) -> bool {
        match spelling {
            Spelling::BareExponent => !self.has_exponent,
            Spelling::Decorated => !self.has_fraction_or_sign,
            // Programs write amounts with fixed precision or without trailing zeros, so a mix of 1.9 and 1.10 indicates
            // versions.
            Spelling::TrailingZero(major) => {
                self.has_code_name || (!self.has_quantity && self.short_fractions.contains(&major))
            }
        }
    }

    /// The first cell that could be a number, but is a code in this column.
    pub fn first_code(&self) -> Option<&Example> {
        let codes = self.spellings.iter().filter(|(spelling, _)| self.is_code_spelling(**spelling));
        codes.map(|(_, example)| example).min()
    }

    /// The first cell such as `1.10` in a column that also has shorter fractions, and could hold amounts or versions.
    pub fn first_possible_version(&self) -> Option<&Example> {
        let padded =
            self.spellings.iter().filter(|(spelling, _)| matches!(spelling, Spelling::TrailingZero(_)));
        padded
            .map(|(_, example)| example)
            .min()
            .filter(|_| !self.has_quantity && !self.short_fractions.is_empty())
    }

    /// The decimal mark that the cells show; `None` if they show none or both.
    pub fn mark(&self) -> Option<DecimalMark> {
        match (self.points.count, self.commas.count) {
            (1.., 0) => Some(DecimalMark::Point),
            (0, 1..) => Some(DecimalMark::Comma),
            _ => None,
        }
    }

    /// Whether every cell with a value is a number.
    pub fn is_numeric(&self) -> bool {
        self.numbers > 0
            && self.booleans + self.codes.count + self.texts.count == 0
            && (self.points.count == 0 || self.commas.count == 0)
            && self.first_code().is_none()
    }
}
