//! Formats and parses times with the patterns of `strftime`, MySQL, PostgreSQL and Java.

use super::arguments::text;
use crate::values::Value;
use crate::values::time::Zone;
use chrono::format::{DelayedFormat, Item, Numeric, Pad, Parsed, StrftimeItems};
use chrono::{
    DateTime, Datelike as _, FixedOffset, NaiveDateTime, Offset, SubsecRound as _, Timelike as _, Utc,
};
use hstreamdb_proto::sql_error::{Fault, SqlState};
use std::borrow::Cow;
use std::fmt::{self, Write as _};

pub(super) const MAX_FORMAT_BYTES: usize = 32 << 10;

/// The syntax of a format.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Syntax {
    Strftime,
    /// `strftime` in which `%f` is microseconds, as in Python and DuckDB.
    Python,
    MySql,
    Postgres,
    Java,
}

/// Tokens and their `strftime` equivalents. A token precedes its prefixes.
type Tokens = &'static [(&'static str, &'static str)];

#[rustfmt::skip]
const POSTGRES: Tokens = &[
    ("HH24", "%H"), ("HH12", "%I"), ("HH", "%I"), ("MI", "%M"), ("SS", "%S"), ("MS", "%3f"), ("US", "%6f"), ("FF3", "%3f"),
    ("FF6", "%6f"), ("AM", "%p"), ("PM", "%p"), ("YYYY", "%Y"), ("YY", "%y"), ("IYYY", "%G"), ("IW", "%V"), ("ID", "%u"),
    ("MONTH", "%B"), ("MON", "%b"), ("MM", "%m"), ("DAY", "%A"), ("DY", "%a"), ("DDD", "%j"), ("DD", "%d"), ("Q", "%q"),
    ("TZH:TZM", "%:z"), ("TZHTZM", "%z"), ("TZ", "%Z"), ("OF", "%:z"),
];

/// Each token is a whole run of one letter.
#[rustfmt::skip]
const JAVA: Tokens = &[
    ("yyyy", "%Y"), ("uuuu", "%Y"), ("YYYY", "%Y"), ("y", "%Y"), ("yy", "%y"), ("MMMM", "%B"), ("MMM", "%b"), ("MM", "%m"),
    ("M", "%-m"), ("dd", "%d"), ("d", "%-d"), ("DDD", "%j"), ("D", "%-j"), ("EEEE", "%A"), ("EEE", "%a"), ("EE", "%a"),
    ("E", "%a"), ("HH", "%H"), ("H", "%-H"), ("hh", "%I"), ("h", "%-I"), ("mm", "%M"), ("m", "%-M"), ("ss", "%S"), ("s", "%-S"),
    ("SSS", "%3f"), ("SSSSSS", "%6f"), ("SSSSSSSSS", "%9f"), ("a", "%p"), ("ww", "%V"), ("w", "%-V"), ("Q", "%q"),
    ("XXX", "%:z"), ("xxx", "%:z"), ("XX", "%z"), ("X", "%z"), ("Z", "%z"), ("z", "%Z"),
];

const PYTHON: Tokens = &[("%f", "%6f"), ("%g", "%3f")];

#[rustfmt::skip]
const MYSQL: Tokens = &[
    ("%i", "%M"), ("%s", "%S"), ("%M", "%B"), ("%W", "%A"), ("%h", "%I"), ("%c", "%-m"), ("%e", "%-d"), ("%k", "%-H"),
    ("%l", "%-I"), ("%f", "%6f"), ("%v", "%V"), ("%x", "%G"),
];

impl Syntax {
    /// Recognises the syntax of a format. `self` is the answer if the format could have either.
    pub(super) fn of(self, format: &str) -> Syntax {
        let has = |tokens: &[&str]| tokens.iter().any(|token| format.contains(token));
        match self {
            Syntax::Strftime => self,
            _ if has(&["%i"]) => Syntax::MySql,
            _ if has(&["%"]) => Syntax::Python,
            _ if has(&[
                "HH24", "hh24", "HH12", "hh12", "MI", ":mi", "DD", "Mon", "MON", "-mm-", "/mm/", "yymm",
            ]) =>
            {
                Syntax::Postgres
            }
            _ if has(&["HH:mm", "MMM", "EEE"]) || has(&["MM"]) && has(&["yy", "dd"]) => Syntax::Java,
            _ => self,
        }
    }
}

/// Changes the text of a name, as PostgreSQL's `MONTH` and `day` do.
#[derive(Debug, Clone, Copy, Default)]
struct Style {
    case: Option<fn(&str) -> String>,
    width: usize,
}

/// A compiled format.
#[derive(Debug)]
pub(super) struct Format(Vec<(Item<'static>, Style)>);

impl Format {
    pub(super) fn new(format: &Value<'_>, default: Syntax) -> Result<Format, Fault> {
        let pattern = text(format)?;
        let mut compiled = Format(Vec::new());
        let result = match default.of(pattern) {
            _ if pattern.len() > MAX_FORMAT_BYTES => None,
            Syntax::Strftime => compiled.push(pattern, Style::default()),
            Syntax::Python => compiled.read_percents(pattern, PYTHON),
            Syntax::MySql => compiled.read_percents(pattern, MYSQL),
            Syntax::Postgres => match compiled.read_postgres(pattern) {
                Err(Some(field)) => {
                    return Err(SqlState::Unsupported.fault(format!(
                        "the format has the field {field:.10}, which is not supported: use EXTRACT, or put text in double quotes"
                    )));
                }
                read => read.ok(),
            },
            Syntax::Java => compiled.read_java(pattern),
        };
        result.map(|()| compiled).ok_or_else(|| format.type_error("a time format"))
    }

    fn push(&mut self, strftime: &str, style: Style) -> Option<()> {
        self.0.extend(
            StrftimeItems::new(strftime).parse_to_owned().ok()?.into_iter().map(|item| (item, style)),
        );
        Some(())
    }

    /// Adds the quoted text or the character at the start of `rest`, and returns what follows it.
    fn push_literal<'p>(&mut self, rest: &'p str, quote: char) -> Option<&'p str> {
        let (literal, after) = match rest.strip_prefix(quote) {
            Some(quoted) => quoted.split_once(quote)?,
            None => rest.split_at(rest.chars().next()?.len_utf8()),
        };
        self.push(&literal.replace('%', "%%"), Style::default()).map(|()| after)
    }

    fn read_percents(&mut self, pattern: &str, tokens: Tokens) -> Option<()> {
        let mut strftime = String::new();
        let mut rest = pattern;
        while let Some(start) = rest.find('%') {
            let end = start + 1 + rest[start + 1..].chars().next()?.len_utf8();
            let token = &rest[start..end];
            strftime.extend([&rest[..start], lookup(tokens, token).unwrap_or(token)]);
            rest = &rest[end..];
        }
        self.push(&(strftime + rest), Style::default())
    }

    /// The error has the field if one is not supported.
    fn read_postgres<'p>(&mut self, mut rest: &'p str) -> Result<(), Option<&'p str>> {
        let starts = |rest: &str, token: &str| {
            rest.get(..token.len()).is_some_and(|start| start.eq_ignore_ascii_case(token))
        };
        while !rest.is_empty() {
            let is_unpadded = starts(rest, "FM");
            rest = &rest[if is_unpadded { 2 } else { 0 }..];
            let Some((token, strftime)) = POSTGRES.iter().find(|(token, _)| starts(rest, token)) else {
                // PostgreSQL has more fields, which must not pass for text.
                if rest.starts_with(['D', 'W', 'Y', 'J', 'I']) {
                    return Err(rest.split(|letter: char| !letter.is_ascii_alphabetic()).next());
                }
                rest = self.push_literal(rest, '"').ok_or(None)?;
                continue;
            };
            let (written, after) = rest.split_at(token.len());
            let is_name = ["%B", "%b", "%A", "%a", "%p"].contains(strftime);
            let case: Option<fn(&str) -> String> = match written {
                _ if !is_name => None,
                _ if written == *token => Some(str::to_uppercase),
                _ => written.starts_with(char::is_lowercase).then_some(str::to_lowercase),
            };
            let width = if !is_unpadded && ["%B", "%A"].contains(strftime) { 9 } else { 0 };
            let is_padded_number = ["%H", "%I", "%M", "%S", "%m", "%d", "%j", "%V", "%y"].contains(strftime);
            self.push(
                &strftime.replace('%', if is_unpadded && is_padded_number { "%-" } else { "%" }),
                Style { case, width },
            )
            .ok_or(None)?;
            rest = after;
        }
        Ok(())
    }

    fn read_java(&mut self, mut rest: &str) -> Option<()> {
        while let Some(first) = rest.chars().next() {
            if first.is_ascii_alphabetic() && first != 'T' {
                let after = rest.trim_start_matches(first);
                self.push(lookup(JAVA, &rest[..rest.len() - after.len()])?, Style::default())?;
                rest = after;
            } else {
                rest = self.push_literal(rest, '\'')?;
            }
        }
        Some(())
    }

    pub(super) fn write(&self, time: DateTime<Utc>, zone: Zone) -> Result<String, Fault> {
        if matches!(zone, Zone::UTC)
            && let Some(text) = self.write_digits(time.naive_utc())
        {
            return Ok(text);
        }
        let offset = zone.offset_at(time);
        let local = time.naive_utc().checked_add_offset(offset).unwrap_or(time.naive_utc());
        let written = match zone {
            Zone::Utc => self.write_local(local, &Utc),
            Zone::Named(_) => {
                self.write_local(local, &NamedOffset { offset, name: zone.abbreviation_at(time) })
            }
            Zone::Fixed(_) | Zone::Posix(_) => self.write_local(local, &offset),
        };
        // Some formats have no years above 9999.
        written.map_err(|_| "there is no such date".into())
    }

    /// Fast path for formats such as `yyyy-MM-dd HH:mm:ss`. Returns `None` for other fields, and for a year above 9999.
    fn write_digits(&self, time: NaiveDateTime) -> Option<String> {
        let mut out = String::with_capacity(self.0.len() + 16);
        let push_pair = |out: &mut String, pair: u32| {
            out.extend([pair / 10, pair % 10].map(|digit| char::from(b'0' + digit as u8)));
        };
        for (item, style) in &self.0 {
            let pair = match item {
                _ if !style.is_plain() => return None,
                Item::OwnedLiteral(text) | Item::OwnedSpace(text) => {
                    out.push_str(text);
                    continue;
                }
                Item::Numeric(Numeric::Year, Pad::Zero) => {
                    let year = u32::try_from(time.year()).ok().filter(|year| *year <= 9999)?;
                    push_pair(&mut out, year / 100);
                    year % 100
                }
                Item::Numeric(Numeric::Month, Pad::Zero) => time.month(),
                Item::Numeric(Numeric::Day, Pad::Zero) => time.day(),
                Item::Numeric(Numeric::Hour, Pad::Zero) => time.hour(),
                Item::Numeric(Numeric::Minute, Pad::Zero) => time.minute(),
                // A leap second has more nanoseconds than a second.
                Item::Numeric(Numeric::Second, Pad::Zero) => {
                    time.second() + time.nanosecond() / 1_000_000_000
                }
                _ => return None,
            };
            push_pair(&mut out, pair);
        }
        Some(out)
    }

    fn write_local(
        &self,
        local: NaiveDateTime,
        offset: &(impl Offset + fmt::Display),
    ) -> Result<String, fmt::Error> {
        let mut out = String::new();
        for run in self.0.chunk_by(|(_, left), (_, right)| left.is_plain() && right.is_plain()) {
            let start = out.len();
            let Style { case, width } = run[0].1;
            let items = run.iter().map(|(item, _)| item);
            let text = DelayedFormat::new_with_offset(Some(local.date()), Some(local.time()), offset, items);
            write!(out, "{text:width$}")?;
            if let Some(case) = case {
                let name = out.split_off(start);
                out.push_str(&case(&name));
            }
        }
        Ok(out)
    }

    /// Parses a time. Missing fields take their first value, and `zone` applies unless the text has an offset.
    pub(super) fn read(&self, value: &Value<'_>, zone: Zone) -> Result<DateTime<Utc>, Fault> {
        self.parse(text(value)?, zone)
            .map(|time| time.trunc_subsecs(6))
            .ok_or_else(|| value.type_error("a time of this format"))
    }

    fn parse(&self, text: &str, zone: Zone) -> Option<DateTime<Utc>> {
        let mut parsed = Parsed::new();
        let items = self.0.iter().map(|(item, _)| match item {
            // This form also reads `Z` and `+01`.
            Item::Fixed(
                chrono::format::Fixed::TimezoneOffset | chrono::format::Fixed::TimezoneOffsetColon,
            ) => StrftimeItems::new("%#z").next().map_or(Cow::Borrowed(item), Cow::Owned),
            _ => Cow::Borrowed(item),
        });
        chrono::format::parse(&mut parsed, text, items).ok()?;
        completed(parsed, zone)
    }
}

/// An offset that is displayed as its abbreviation, such as `CEST`.
#[derive(Debug, Clone)]
struct NamedOffset {
    offset: FixedOffset,
    name: String,
}

impl Offset for NamedOffset {
    fn fix(&self) -> FixedOffset {
        self.offset
    }
}

impl fmt::Display for NamedOffset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

/// Builds a time from its parsed fields, as [`Format::read`] describes.
pub(super) fn completed(mut parsed: Parsed, zone: Zone) -> Option<DateTime<Utc>> {
    if parsed.timestamp().is_some() {
        return parsed.to_datetime().ok().map(|time| time.to_utc());
    }
    let has_time = parsed.hour_mod_12().is_some();
    // A setter fails and changes nothing if the text gave the field another value.
    let _ = (parsed.set_hour12(12), parsed.set_ampm(false), parsed.set_minute(0), parsed.set_second(0));
    if parsed.to_naive_date().is_err() && parsed.ordinal().is_none() && parsed.isoweek().is_none() {
        let _ = (parsed.set_month(1), parsed.set_day(1));
        if parsed.year().or(parsed.year_mod_100()).is_none() {
            parsed.set_year(1970).ok()?;
        }
    }
    let local = parsed.to_naive_date().ok()?.and_time(parsed.to_naive_time().ok()?);
    Some(parsed.to_fixed_offset().ok().filter(|_| has_time).map_or(zone, Zone::Fixed).to_utc(local))
}

impl Style {
    fn is_plain(self) -> bool {
        self.case.is_none() && self.width == 0
    }
}

fn lookup(tokens: Tokens, token: &str) -> Option<&'static str> {
    tokens.iter().find(|(known, _)| *known == token).map(|(_, strftime)| *strftime)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_field_that_is_not_supported_is_named() {
        let error = Format::new(&Value::text("Month DD, YYYY|WW|DDD"), Syntax::Postgres).unwrap_err();
        assert!(error.starts_with("the format has the field WW, which"), "{error}");
    }

    #[test]
    fn the_fast_path_writes_the_same_text_as_chrono() {
        let format = Format::new(&Value::text("yyyy-MM-dd 'ü' HH:mm:ss"), Syntax::Java).unwrap();
        let times = (-70..260).filter_map(|step| DateTime::from_timestamp(step * 999_999_937, 0));
        for time in times.chain(DateTime::from_timestamp(59, 1_500_000_000)) {
            let expected = (0..=9999)
                .contains(&time.year())
                .then(|| format.write_local(time.naive_utc(), &Utc).unwrap());
            assert_eq!(format.write_digits(time.naive_utc()), expected);
        }
    }
}
