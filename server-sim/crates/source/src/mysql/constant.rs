//! Computes the value that `ADD COLUMN` gives to the existing rows.
//!
//! Only the statement has it, because the next one often drops the default. Whatever the server might round, cut or
//! convert is left to a snapshot.

use super::{
    cell::Cell,
    column::{Column, Kind},
    moment::Moment,
    token::Token,
    words::Words,
};
use crate::json;
use chrono::{NaiveDate, NaiveDateTime, NaiveTime, Timelike as _};

/// A literal after `DEFAULT`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Constant {
    pub text: String,
    is_quoted: bool,
    /// It is in parentheses, so the server has not checked that it fits.
    is_expression: bool,
}

impl Constant {
    /// Reads the start of `words`.
    pub fn parse(mut words: Words<'_>) -> Option<Constant> {
        let group = words.group();
        let mut words = group.unwrap_or(words);
        let sign = if words.eat_symbol('-') { "-" } else { "" };
        let is_number = |word: &str| word.starts_with(|first: char| first.is_ascii_digit());
        let (text, is_quoted, rest) = match words.0 {
            [Token::Word(whole), Token::Symbol('.'), Token::Word(part), rest @ ..] if is_number(whole) => {
                (format!("{sign}{whole}.{part}"), false, rest)
            }
            [Token::Word(whole), rest @ ..] if is_number(whole) => (format!("{sign}{whole}"), false, rest),
            _ if !sign.is_empty() => return None,
            // The meaning of a backslash depends on `sql_mode`.
            [Token::Text(text), rest @ ..] if !text.contains(['\\', char::REPLACEMENT_CHARACTER]) => {
                (text.replace("''", "'"), true, rest)
            }
            [Token::Word("b" | "B"), Token::Text(bit @ ("0" | "1")), rest @ ..] if group.is_none() => {
                ((*bit).to_owned(), false, rest)
            }
            [word, rest @ ..] if word.is(&["TRUE", "FALSE"]) => {
                (u8::from(word.is(&["TRUE"])).to_string(), false, rest)
            }
            _ => return None,
        };
        let is_whole = matches!((rest, group), ([], _) | ([Token::Word(_), ..], None));
        is_whole.then_some(Constant { text, is_quoted, is_expression: group.is_some() })
    }

    /// Returns the value of a `NOT NULL` column without a default.
    pub fn implicit(column: &Column) -> Option<Constant> {
        let (text, is_quoted) = match column.kind().ok()? {
            Kind::Text => (String::new(), true),
            Kind::Enum(labels) => (labels.into_iter().next()?, true),
            _ => ("0".to_owned(), false),
        };
        Some(Constant { text, is_quoted, is_expression: false })
    }

    /// Returns the value as a record has it.
    pub fn json(&self, column: &Column) -> Option<Vec<u8>> {
        let kind = column.kind().ok()?;
        let text = &*self.text;
        let mut out = Vec::new();
        match &kind {
            Kind::Text if self.is_quoted && self.is_kept_as_text(column) => json::string(&mut out, text),
            Kind::Json if matches!(text, "{}" | "[]") => out.extend(text.bytes()),
            _ if column.is_numbered || (self.is_expression && !matches!(text, "0" | "1")) => return None,
            Kind::Integer { .. } => out.extend(decimal(text, 0)?.bytes()),
            Kind::Bit(_) if !self.is_quoted => json::number(&mut out, text.parse().ok()?),
            _ if self.is_expression => return None,
            Kind::Decimal { scale, .. } => out.extend(decimal(text, (*scale).into())?.bytes()),
            Kind::Float if column.declared == "float" => {
                Cell::Float(float(text)? as f32).write(&kind, &mut out)?
            }
            Kind::Double if column.declared == "double" => {
                Cell::Double(float(text)?).write(&kind, &mut out)?
            }
            Kind::Enum(labels) if self.is_quoted && labels.contains(&self.text) => {
                json::string(&mut out, text)
            }
            _ => Cell::Moment(moment(text, &kind)?).write(&kind, &mut out)?,
        }
        Some(out)
    }

    fn is_kept_as_text(&self, column: &Column) -> bool {
        let text = &self.text;
        let is_large = matches!(column.base(), "text" | "mediumtext" | "longtext");
        // Outside of strict mode, MySQL ignores an empty literal as the default of a large type.
        let is_used = column.base().ends_with("char") || column.is_required || !text.is_empty();
        (text.is_ascii() || column.charset == "utf8mb4")
            && !text.ends_with(char::is_whitespace)
            && if self.is_expression { is_large } else { is_used }
    }
}

/// Returns a number with exactly `scale` places.
fn decimal(text: &str, scale: usize) -> Option<String> {
    let (sign, digits) = text.strip_prefix('-').map_or(("", text), |digits| ("-", digits));
    let (whole, part) = digits.split_once('.').unwrap_or((digits, ""));
    let whole = whole.parse::<u128>().ok()?;
    let part = part.trim_end_matches('0');
    (part.len() <= scale && part.bytes().all(|byte| byte.is_ascii_digit())).then_some(())?;
    let sign = if whole == 0 && part.is_empty() { "" } else { sign };
    Some(if scale == 0 { format!("{sign}{whole}") } else { format!("{sign}{whole}.{part:0<scale$}") })
}

/// The sign of a zero depends on the form of the literal.
fn float(text: &str) -> Option<f64> {
    text.parse().ok().filter(|number: &f64| *number != 0.0 || number.is_sign_positive())
}

/// A `TIMESTAMP` depends on the session's time zone.
fn moment(text: &str, kind: &Kind) -> Option<Moment> {
    let (time, places) = match *kind {
        Kind::Date => (NaiveDate::parse_from_str(text, "%F").ok()?.and_time(NaiveTime::MIN), 0),
        Kind::Time(places) => {
            (NaiveDate::default().and_time(NaiveTime::parse_from_str(text, "%T%.f").ok()?), places)
        }
        Kind::DateTime(places) => (NaiveDateTime::parse_from_str(text, "%F %T%.f").ok()?, places),
        _ => return None,
    };
    let is_exact = time.nanosecond().is_multiple_of(10_u32.pow(9_u32.checked_sub(places.into())?));
    // The server adds a century to a year of two digits.
    Some(Moment::of(time, time.nanosecond() / 1000)).filter(|moment| is_exact && moment.year >= 1000)
}
