//! Converts JSON text to a Struct. The fields keep their order, and a name can repeat.

use super::decode::label_name;
use super::numbers::{Form, MAX_SHORT_FRACTION, is_long_number};
use super::wire::{bytes, nested};
use crate::parse::json_fields::scanner::{Scanner, Token};
use crate::parse::quoted;
use crate::sql_value::decimal::MAX_DIGITS;
use crate::structure::MAX_DEPTH;
use crate::structure::wire::tag;
use prost::Message as _;
use prost_types::Struct;
use serde_json::{Map, Value as Json};

/// The reason why JSON cannot be converted to a `Struct`.
#[derive(Debug, thiserror::Error)]
pub enum Refused {
    #[error("{0}")]
    NotJson(serde_json::Error),
    #[error("it is JSON of another type")]
    NotObject,
    #[error("it is nested deeper than {MAX_DEPTH} levels")]
    TooDeep,
    /// `field` has the number, directly or in a list.
    #[error("{} has more than {MAX_DIGITS} digits, or is out of range", place("the number", field))]
    Number { field: Option<String> },
    #[error("{} has the form of the type label {label}", place("the object", field))]
    LikeLabel { field: Option<String>, label: String },
}

fn place(subject: &str, field: &Option<String>) -> String {
    field.as_ref().map_or_else(|| subject.to_owned(), |field| format!("{subject} in {}", quoted(field)))
}

/// Encodes a JSON object as a client's record. A number that a double would change gets a type label.
///
/// # Errors
/// Nothing is written in that case.
pub fn write_record(out: &mut Vec<u8>, json: &[u8]) -> Result<(), Refused> {
    Converter::new(Form::Record).write(out, json, &|_| true).map(drop)
}

/// Like [`write_record`], but refuses an object that would be read as a type label.
///
/// # Errors
/// As [`write_record`].
pub fn write_plain_record(out: &mut Vec<u8>, json: &[u8]) -> Result<(), Refused> {
    Converter { refuses_labels: true, ..Converter::new(Form::Record) }.write(out, json, &|_| true).map(drop)
}

/// Like [`write_record`], for languages whose numbers are doubles. They print large ones with inexact digits.
///
/// # Errors
/// As [`write_record`].
pub fn write_record_of_doubles(out: &mut Vec<u8>, json: &[u8]) -> Result<(), Refused> {
    Converter::new(Form::Doubles).write(out, json, &|_| true).map(drop)
}

/// Like [`write_record`], as a message with sorted, unique fields.
///
/// # Errors
/// As [`write_record`].
pub fn struct_of(json: &str) -> Result<Struct, Refused> {
    let mut encoded = Vec::with_capacity(json.len());
    write_record(&mut encoded, json.as_bytes())?;
    // The decoder's only limit is the depth.
    Struct::decode(encoded.as_slice()).map_err(|_| Refused::TooDeep)
}

/// Encodes the fields of a JSON object as a result row, in which all numbers have type labels.
///
/// # Errors
/// As [`write_record`].
pub fn write_object_of_text(out: &mut Vec<u8>, json: &[u8]) -> Result<(), Refused> {
    Converter::new(Form::Stored).write(out, json, &|_| true).map(drop)
}

/// Encodes only the wanted fields of a JSON object. Unlike those of results, its numbers have no labels.
/// Returns whether a number may have lost digits.
///
/// # Errors
/// As [`write_record`].
pub fn write_wanted(
    out: &mut Vec<u8>,
    json: &[u8],
    is_wanted: &impl Fn(&[u8]) -> bool,
) -> Result<bool, Refused> {
    Converter::new(Form::Read).write(out, json, is_wanted)
}

/// Writes JSON as the content of a `google.protobuf.Value`.
pub(super) fn write_value(out: &mut Vec<u8>, json: &str, form: Form) -> Result<(), Refused> {
    let mut scanner = Scanner::new(json.as_bytes());
    let mut converter = Converter::new(form);
    converter.value(out, &mut scanner, 0).ok_or_else(|| converter.refusal(json.as_bytes()))
}

/// Methods return `None` if they refuse the text.
struct Converter {
    form: Form,
    refuses_labels: bool,
    /// Whether it has converted a number for which [`is_long_number`] holds.
    has_long_number: bool,
    /// Set if the refusal is not for the syntax.
    refused: Option<Box<Refused>>,
}

impl Converter {
    fn new(form: Form) -> Self {
        Converter { form, refuses_labels: false, has_long_number: false, refused: None }
    }

    /// Writes the fields of an object, and returns `has_long_number`.
    #[inline(always)]
    fn write(
        mut self,
        out: &mut Vec<u8>,
        json: &[u8],
        is_wanted: &impl Fn(&[u8]) -> bool,
    ) -> Result<bool, Refused> {
        let start = out.len();
        let mut scanner = Scanner::new(json);
        if self.fields(out, &mut scanner, 0, is_wanted).and_then(|()| scanner.end()).is_some() {
            return Ok(self.has_long_number);
        }
        out.truncate(start);
        Err(self.refusal(json))
    }

    #[inline(always)]
    fn fields(
        &mut self,
        out: &mut Vec<u8>,
        scanner: &mut Scanner<'_>,
        depth: usize,
        is_wanted: &impl Fn(&[u8]) -> bool,
    ) -> Option<()> {
        scanner.fields(|scanner, name| {
            if !is_wanted(name) {
                return scanner.skip_value();
            }
            let written = nested(out, 1, |out| {
                bytes(out, 1, name);
                nested(out, 2, |out| self.value(out, scanner, depth))
            });
            written.or_else(|| self.name_refused_field(name))
        })
    }

    /// Writes the next value as the content of a `google.protobuf.Value`.
    #[inline(always)]
    fn value(&mut self, out: &mut Vec<u8>, scanner: &mut Scanner<'_>, depth: usize) -> Option<()> {
        match scanner.token()? {
            Token::Null => out.extend_from_slice(&[tag::NULL, 0]),
            Token::Boolean(value) => out.extend_from_slice(&[tag::BOOL, u8::from(value)]),
            Token::Integer(value) => self.form.write_integer(out, value),
            Token::Fraction(text) if text.len() <= MAX_SHORT_FRACTION => {
                self.form.write_float(out, std::str::from_utf8(text).ok()?.parse().ok()?);
            }
            Token::Fraction(text) => self.rare_value(out, std::str::from_utf8(text).ok()?)?,
            Token::Text(text) => bytes(out, 3, text),
            Token::Rare(json) => self.rare_value(out, json)?,
            Token::Object | Token::Array => self.container(out, scanner, depth)?,
        }
        Some(())
    }

    /// Writes a string with escapes, or a number that is long or has an exponent.
    #[inline(never)]
    fn rare_value(&mut self, out: &mut Vec<u8>, json: &str) -> Option<()> {
        if json.starts_with('"') {
            bytes(out, 3, serde_json::from_str::<String>(json).ok()?.as_bytes());
            return Some(());
        }
        self.has_long_number |= is_long_number(json);
        self.form.write_number(out, json).or_else(|| self.refuse(Refused::Number { field: None }))
    }

    #[inline(never)]
    fn container(&mut self, out: &mut Vec<u8>, scanner: &mut Scanner<'_>, depth: usize) -> Option<()> {
        let depth = depth + 1;
        match scanner.token()? {
            _ if depth >= MAX_DEPTH => self.refuse(Refused::TooDeep),
            Token::Object => nested(out, 5, |out| {
                let start = out.len();
                self.fields(out, scanner, depth, &|_| true)?;
                if self.refuses_labels
                    && let Some(label) = label_name(&out[start..])
                {
                    return self.refuse(Refused::LikeLabel { field: None, label: label.to_owned() });
                }
                Some(())
            }),
            _ => nested(out, 6, |out| {
                scanner.elements(|scanner| nested(out, 1, |out| self.value(out, scanner, depth)))
            }),
        }
    }

    #[cold]
    fn refuse(&mut self, refused: Refused) -> Option<()> {
        self.refused = Some(Box::new(refused));
        None
    }

    #[cold]
    fn name_refused_field(&mut self, name: &[u8]) -> Option<()> {
        if let Some(Refused::Number { field } | Refused::LikeLabel { field, .. }) =
            self.refused.as_deref_mut()
        {
            field.get_or_insert_with(|| String::from_utf8_lossy(name).into_owned());
        }
        None
    }

    /// Explains why the text was refused. `serde_json` words the errors of the syntax.
    #[cold]
    fn refusal(&mut self, json: &[u8]) -> Refused {
        match (self.refused.take(), serde_json::from_slice::<Map<String, Json>>(json)) {
            (Some(refused), _) => *refused,
            (None, Err(error)) if !error.is_data() => Refused::NotJson(error),
            (None, _) => Refused::NotObject,
        }
    }
}
