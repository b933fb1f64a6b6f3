//! Formats and parses times with all fields of PostgreSQL's templates.

use super::time_format::{MAX_FORMAT_BYTES, Syntax, completed};
use crate::values::interval::{Interval, SECOND};
use crate::values::time::Zone;
use chrono::format::{Parsed, StrftimeItems, parse_and_remainder};
use chrono::{DateTime, Datelike as _, NaiveDateTime, Timelike as _, Utc};
use hstreamdb_proto::sql_error::{Fault, SqlState};
use std::fmt::{self, Write as _};

#[derive(Debug, Clone, Copy)]
enum Field {
    /// The number of digits, the value, and the `strftime` field that parses it, if any.
    Number(usize, fn(NaiveDateTime) -> i32, &'static str),
    /// The `strftime` field and the padded width.
    Name(&'static str, usize),
    /// This many digits of the second.
    Fraction(usize),
    /// The words for before and after noon.
    Meridiem([&'static str; 2]),
    /// The words for our era and for the one before it.
    Era([&'static str; 2]),
    SecondOfDay,
    GroupedYear,
    RomanMonth,
    /// The offset in a `strftime` form.
    Offset(&'static str),
    /// The offset, without its minutes if they are 0.
    ShortOffset,
    OffsetMinutes,
    ZoneName,
    /// `FX`, which asks for the exact matching that parsing always has.
    Exact,
}

use Field::{Era, Fraction, Meridiem, Name, Number, Offset};

/// The Julian day before the first day of our era.
const JULIAN_DAY_0: i32 = 1_721_425;
const ROMAN: [&str; 12] = ["I", "II", "III", "IV", "V", "VI", "VII", "VIII", "IX", "X", "XI", "XII"];
const HOUR_12: Field = Number(2, |t| t.hour12().1 as i32, "%I");

/// A token precedes its prefixes.
#[rustfmt::skip]
const FIELDS: &[(&str, Field)] = &[
    ("HH24", Number(2, |t| t.hour() as i32, "%H")), ("HH12", HOUR_12), ("HH", HOUR_12),
    ("MI", Number(2, |t| t.minute() as i32, "%M")),
    ("SSSSS", Field::SecondOfDay), ("SSSS", Field::SecondOfDay), ("SS", Number(2, |t| t.second() as i32, "%S")),
    ("MS", Fraction(3)), ("US", Fraction(6)), ("FF1", Fraction(1)), ("FF2", Fraction(2)), ("FF3", Fraction(3)),
    ("FF4", Fraction(4)), ("FF5", Fraction(5)), ("FF6", Fraction(6)),
    ("AM", Meridiem(["AM", "PM"])), ("PM", Meridiem(["AM", "PM"])),
    ("A.M.", Meridiem(["A.M.", "P.M."])), ("P.M.", Meridiem(["A.M.", "P.M."])),
    ("AD", Era(["AD", "BC"])), ("BC", Era(["AD", "BC"])), ("A.D.", Era(["A.D.", "B.C."])), ("B.C.", Era(["A.D.", "B.C."])),
    ("CC", Number(2, |t| (of_era(t.year()) + 99) / 100 * if t.year() > 0 { 1 } else { -1 }, "")),
    ("Y,YYY", Field::GroupedYear),
    ("YYYY", Number(4, |t| of_era(t.year()), "%Y")),
    ("YYY", Number(3, |t| of_era(t.year()) % 1000, "")),
    ("YY", Number(2, |t| of_era(t.year()) % 100, "%y")),
    ("Y", Number(1, |t| of_era(t.year()) % 10, "")),
    ("IYYY", Number(4, iso_year, "%G")),
    ("IYY", Number(3, |t| iso_year(t) % 1000, "")),
    ("IY", Number(2, |t| iso_year(t) % 100, "%g")),
    ("IW", Number(2, |t| t.iso_week().week() as i32, "%V")),
    ("IDDD", Number(3, |t| (t.iso_week().week0() * 7 + t.weekday().number_from_monday()) as i32, "")),
    ("ID", Number(1, |t| t.weekday().number_from_monday() as i32, "%u")),
    ("I", Number(1, |t| iso_year(t) % 10, "")),
    ("MONTH", Name("%B", 9)), ("MON", Name("%b", 0)), ("MM", Number(2, |t| t.month() as i32, "%m")), ("RM", Field::RomanMonth),
    ("DAY", Name("%A", 9)), ("DY", Name("%a", 0)),
    ("DDD", Number(3, |t| t.ordinal() as i32, "%j")),
    ("DD", Number(2, |t| t.day() as i32, "%d")),
    ("D", Number(1, |t| t.weekday().number_from_sunday() as i32, "")),
    ("WW", Number(2, |t| t.ordinal0() as i32 / 7 + 1, "")),
    ("W", Number(1, |t| t.day0() as i32 / 7 + 1, "")),
    ("Q", Number(1, |t| t.month0() as i32 / 3 + 1, "%q")),
    ("J", Number(1, |t| t.num_days_from_ce() + JULIAN_DAY_0, "")),
    ("TZH:TZM", Offset("%:z")), ("TZHTZM", Offset("%z")), ("TZH", Offset("%:::z")), ("TZM", Field::OffsetMinutes),
    ("TZ", Field::ZoneName), ("OF", Field::ShortOffset), ("FX", Field::Exact),
];

/// The tokens for which [`Format`](super::time_format::Format) has the same results in our era.
const BASIC: &str =
    "HH24 HH12 HH MI SS MS US FF3 FF6 AM PM YYYY YY IYYY IW ID MONTH MON MM DAY DY DDD DD Q TZH:TZM TZHTZM";

/// The year 0 is 1 BC.
fn of_era(year: i32) -> i32 {
    if year > 0 { year } else { 1 - year }
}

fn iso_year(time: NaiveDateTime) -> i32 {
    of_era(time.iso_week().year())
}

#[derive(Debug, Clone, Copy)]
enum Case {
    Upper,
    Lower,
    Capitalised,
}

impl Case {
    fn of(word: &str) -> Case {
        match word.find(char::is_lowercase) {
            None => Case::Upper,
            Some(0) => Case::Lower,
            Some(_) => Case::Capitalised,
        }
    }

    fn apply(self, text: &mut str) {
        match self {
            Case::Upper => text.make_ascii_uppercase(),
            Case::Lower => text.make_ascii_lowercase(),
            Case::Capitalised => {}
        }
    }
}

/// A field with its modifiers.
#[derive(Debug)]
struct Token {
    name: &'static str,
    field: Field,
    case: Case,
    is_padded: bool,
    /// The case of the suffix `th`.
    ordinal: Option<Case>,
}

#[derive(Debug)]
enum Part {
    Text(char),
    Token(Token),
}

/// A compiled template.
#[derive(Debug)]
pub(super) struct Template {
    parts: Vec<Part>,
    /// Whether it has only text and the [`BASIC`] tokens.
    pub(super) is_basic: bool,
}

/// Removes a word, in any case, from the start of a text, and returns it as it is written.
fn take<'t>(rest: &mut &'t str, word: &str) -> Option<&'t str> {
    let (written, after) =
        rest.split_at_checked(word.len()).filter(|(start, _)| start.eq_ignore_ascii_case(word))?;
    *rest = after;
    Some(written)
}

fn take_digits<'t>(rest: &mut &'t str, max: usize) -> &'t str {
    let (digits, after) = rest.split_at(rest.bytes().take(max).take_while(u8::is_ascii_digit).count());
    *rest = after;
    digits
}

impl Template {
    /// Returns `None` if the format has another syntax, or is invalid.
    pub(super) fn new(mut rest: &str) -> Option<Template> {
        if rest.len() > MAX_FORMAT_BYTES || Syntax::Postgres.of(rest) != Syntax::Postgres {
            return None;
        }
        let mut parts = Vec::new();
        let mut is_basic = !rest.contains('\\');
        let mut is_quoted = false;
        while !rest.is_empty() {
            if !is_quoted {
                let is_filled = take(&mut rest, "FM").is_some();
                let is_translated = take(&mut rest, "TM").is_some();
                let found =
                    FIELDS.iter().find_map(|&(name, field)| Some((name, field, take(&mut rest, name)?)));
                if let Some((name, field, written)) = found {
                    // In `DDTHH24`, the letter separates the date from the time.
                    let is_separator = take(&mut { rest }, "THH").is_some();
                    let ordinal = if is_separator { None } else { take(&mut rest, "TH").map(Case::of) };
                    let is_padded = !(is_filled || (is_translated && matches!(field, Name(..))));
                    is_basic &=
                        !is_translated && ordinal.is_none() && BASIC.split(' ').any(|basic| basic == name);
                    parts.push(Part::Token(Token {
                        name,
                        field,
                        case: Case::of(written),
                        is_padded,
                        ordinal,
                    }));
                    continue;
                }
            }
            let mut letters = rest.chars();
            match letters.next()? {
                '"' => is_quoted = !is_quoted,
                '\\' if is_quoted || letters.as_str().starts_with('"') => {
                    parts.push(Part::Text(letters.next()?))
                }
                letter => parts.push(Part::Text(letter)),
            }
            rest = letters.as_str();
        }
        (!is_quoted).then_some(Template { parts, is_basic })
    }

    pub(super) fn write(&self, time: DateTime<Utc>, zone: Zone) -> Result<String, Fault> {
        let mut out = String::with_capacity(self.parts.len() + 16);
        let local = zone.to_local(time);
        for part in &self.parts {
            match part {
                Part::Text(letter) => out.push(*letter),
                Part::Token(token) => {
                    token.write(&mut out, local, time, zone).map_err(|_| "there is no such date")?
                }
            }
        }
        Ok(out)
    }

    /// # Errors
    /// Names a field that an interval lacks.
    pub(super) fn write_interval(&self, interval: Interval) -> Result<String, Fault> {
        let mut out = String::new();
        for part in &self.parts {
            match part {
                Part::Text(letter) => out.push(*letter),
                Part::Token(token) => token.write_interval(&mut out, interval).ok_or_else(|| {
                    let name = token.name;
                    SqlState::InvalidDatetime
                        .fault(format!("an INTERVAL has no field {name}: put text in double quotes"))
                })?,
            }
        }
        Ok(out)
    }

    /// # Errors
    /// Names a field that can only be written.
    pub(super) fn check_readable(&self) -> Result<(), Fault> {
        self.parts.iter().try_for_each(|part| match part {
            Part::Token(Token { name, field: Number(.., "") | Field::GroupedYear | Field::OffsetMinutes, .. }) => {
                Err(SqlState::Unsupported.fault(format!("the format has the field {name}, which is not supported in parsing: put text in double quotes")))
            }
            _ => Ok(()),
        })
    }

    /// Parses a time as [`Format::read`](super::time_format::Format::read) does. Returns its wall clock, and its offset
    /// if it has one.
    pub(super) fn read(&self, mut text: &str) -> Option<(NaiveDateTime, Option<Zone>)> {
        let mut found = Found::default();
        for part in &self.parts {
            match part {
                Part::Text(letter) if letter.is_whitespace() => text = text.trim_start(),
                Part::Text(letter) => text = text.strip_prefix(*letter)?,
                Part::Token(token) => token.read(&mut text, &mut found)?,
            }
        }
        if let Some(year) = found.deferred.year() {
            let year = if found.is_bc { -year } else { year };
            found.fields.set_year((year + i32::from(year < 0)).into()).ok()?;
        } else if found.is_bc {
            return None;
        }
        let local = completed(found.fields, Zone::UTC).filter(|_| text.is_empty())?.naive_utc();
        Some((local, found.deferred.to_fixed_offset().ok().map(Zone::Fixed)))
    }
}

/// The fields that a text has given so far.
#[derive(Default)]
struct Found {
    fields: Parsed,
    /// The offset, and the year as it is written, because its era may follow.
    deferred: Parsed,
    is_bc: bool,
}

impl Token {
    fn write(&self, out: &mut String, local: NaiveDateTime, time: DateTime<Utc>, zone: Zone) -> fmt::Result {
        let start = out.len();
        let padded = |width| if self.is_padded { width } else { 0 };
        let offset = |form| time.with_timezone(&zone.offset_at(time)).format(form);
        let offset_minutes = || zone.offset_at(time).local_minus_utc().abs() / 60 % 60;
        match self.field {
            Number(digits, value, _) => {
                write!(out, "{:01$}", value(local), padded(digits + usize::from(value(local) < 0)))
            }
            Name(form, width) => write!(out, "{:1$}", local.format(form), padded(width)),
            Fraction(digits) => {
                write!(out, "{:0digits$}", local.nanosecond() % 1_000_000_000 / 10_u32.pow(9 - digits as u32))
            }
            Meridiem(words) => out.write_str(words[usize::from(local.hour12().0)]),
            Era(words) => out.write_str(words[usize::from(local.year() < 1)]),
            Field::SecondOfDay => write!(out, "{}", local.num_seconds_from_midnight()),
            Field::GroupedYear => {
                write!(out, "{},{:03}", of_era(local.year()) / 1000, of_era(local.year()) % 1000)
            }
            Field::RomanMonth => write!(out, "{:1$}", ROMAN[local.month0() as usize], padded(4)),
            Offset(form) => write!(out, "{}", offset(form)),
            Field::ShortOffset => {
                write!(out, "{}", offset(if offset_minutes() == 0 { "%:::z" } else { "%:z" }))
            }
            Field::OffsetMinutes => write!(out, "{:02}", offset_minutes()),
            Field::ZoneName => out.write_str(&zone.abbreviation_at(time)),
            Field::Exact => Ok(()),
        }?;
        self.finish(out, start);
        Ok(())
    }

    fn write_interval(&self, out: &mut String, Interval { months, days, micros }: Interval) -> Option<()> {
        let start = out.len();
        let months = i64::from(months);
        let days = i64::from(days);
        let seconds = micros / SECOND;
        let years = months / 12;
        let hours = seconds / 3600;
        let padded = |width| if self.is_padded { width } else { 0 };
        // The sign is part of the width only for days and fractions.
        let signed = |value: i64, digits: usize| (value, padded(digits + usize::from(value < 0)));
        let (value, width) = match (self.name, self.field) {
            ("YYYY", _) => signed(years, 4),
            ("YYY" | "YY" | "Y", Number(digits, ..)) => signed(years % 10_i64.pow(digits as u32), digits),
            ("MM", _) => signed(months % 12, 2),
            ("DDD", _) => (months * 30 + days, padded(3)),
            ("DD", _) => (days, padded(2)),
            ("HH24", _) => signed(hours, 2),
            ("HH12" | "HH", _) => signed(if hours % 12 == 0 { 12 } else { hours % 12 }, 2),
            ("MI", _) => signed(seconds / 60 % 60, 2),
            ("SS", _) => signed(seconds % 60, 2),
            (_, Field::SecondOfDay) => (seconds, 0),
            (_, Fraction(digits)) => (micros % SECOND / 10_i64.pow(6 - digits as u32), digits),
            (_, Meridiem(words)) => {
                out.push_str(words[usize::from(hours % 24 >= 12)]);
                self.finish(out, start);
                return Some(());
            }
            _ => return None,
        };
        write!(out, "{value:0width$}").ok().map(|()| self.finish(out, start))
    }

    /// Applies the case and the suffix to the field that begins at `start`.
    fn finish(&self, out: &mut String, start: usize) {
        self.case.apply(&mut out[start..]);
        if let Some(case) = self.ordinal {
            let end = out.len();
            out.push_str(match out.as_bytes()[start..] {
                [.., b'1', _] => "th",
                [.., b'1'] => "st",
                [.., b'2'] => "nd",
                [.., b'3'] => "rd",
                [.., b'0'..=b'9'] => "th",
                _ => "",
            });
            case.apply(&mut out[end..]);
        }
    }

    fn read(&self, text: &mut &str, Found { fields, deferred, is_bc }: &mut Found) -> Option<()> {
        let word = |text: &mut &str, words: &[&str]| words.iter().position(|word| take(text, word).is_some());
        match self.field {
            Number(.., form) | Name(form, _) => {
                *text = parse_and_remainder(
                    if form == "%Y" { deferred } else { fields },
                    text,
                    StrftimeItems::new(form),
                )
                .ok()?;
            }
            // This form also reads `Z` and `+01`.
            Offset(_) | Field::ShortOffset => {
                *text = parse_and_remainder(deferred, text, StrftimeItems::new("%#z")).ok()?
            }
            Fraction(max) => {
                let digits = take_digits(text, max);
                fields
                    .set_nanosecond(digits.parse::<i64>().ok()? * 10_i64.pow(9 - digits.len() as u32))
                    .ok()?;
            }
            Meridiem(words) => fields.set_ampm(word(text, &words)? == 1).ok()?,
            Era(words) => *is_bc = word(text, &words)? == 1,
            Field::SecondOfDay => {
                let seconds: i64 = take_digits(text, 5).parse().ok()?;
                fields
                    .set_hour(seconds / 3600)
                    .and(fields.set_minute(seconds / 60 % 60))
                    .and(fields.set_second(seconds % 60))
                    .ok()?;
            }
            // Of two numerals with the same start, the later one is longer.
            Field::RomanMonth => fields
                .set_month(ROMAN.iter().rposition(|month| take(text, month).is_some())? as i64 + 1)
                .ok()?,
            // Other abbreviations are ambiguous.
            Field::ZoneName => word(text, &["UTC", "GMT", "Z"]).and_then(|_| deferred.set_offset(0).ok())?,
            Field::Exact => {}
            Field::GroupedYear | Field::OffsetMinutes => return None,
        }
        if self.ordinal.is_some() {
            word(text, &["st", "nd", "rd", "th"])?;
        }
        Some(())
    }
}
