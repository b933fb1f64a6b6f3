//! Reads the tokens of a record as values, and resolves type labels.

use hstreamdb::bindings::{Token, label::Label, split_label};

/// A value of a record. The fields of an object and the items of a list follow it.
#[derive(Debug, Clone, Copy)]
pub enum Value<'a> {
    Null,
    Bool(bool),
    Integer(i64),
    /// With its text, if it was stored as text.
    Float(f64, Option<&'a str>),
    Decimal(&'a str),
    Text(&'a str),
    Date(&'a str),
    Time(&'a str),
    Timestamp(&'a str),
    Interval(&'a str),
    /// In Base64.
    Binary(&'a str),
    List(usize),
    Object(usize),
}

impl Value<'_> {
    /// Names the type for a message. Messages do not quote values, which may be confidential.
    pub fn noun(self) -> &'static str {
        match self {
            Value::Null => "null",
            Value::Bool(_) => "a boolean",
            Value::Integer(_) => "an integer",
            Value::Float(..) => "a float",
            Value::Decimal(_) => "a decimal",
            Value::Text(_) => "a string",
            Value::Date(_) => "a date",
            Value::Time(_) => "a time of day",
            Value::Timestamp(_) => "a timestamp",
            Value::Interval(_) => "an interval",
            Value::Binary(_) => "a binary value",
            Value::List(_) => "a list",
            Value::Object(_) => "an object",
        }
    }
}

/// A cursor over the tokens of a record.
#[derive(Debug, Clone, Copy)]
pub struct Cursor<'a>(&'a [Token<'a>]);

impl<'a> Cursor<'a> {
    /// Returns a cursor at the first field of a record, and the number of fields.
    pub fn of_record(tokens: &'a [Token<'a>]) -> (Self, usize) {
        match tokens {
            [Token::Object(count), fields @ ..] => (Cursor(fields), *count),
            _ => (Cursor(&[]), 0),
        }
    }

    #[inline]
    fn token(&mut self) -> Token<'a> {
        self.0.split_off_first().copied().unwrap_or(Token::Null)
    }

    /// Reads the name of the next field.
    #[inline]
    pub fn name(&mut self) -> &'a str {
        if let Token::Name(name) = self.token() { name } else { "" }
    }

    /// Reads the next value.
    #[inline]
    pub fn value(&mut self) -> Value<'a> {
        match self.token() {
            Token::Null | Token::Name(_) => Value::Null,
            Token::Bool(truth) => Value::Bool(truth),
            Token::Integer(number) => Value::Integer(number),
            // It was stored as a double, so the conversion is exact.
            Token::Unsigned(number) => Value::Float(number as f64, None),
            Token::Float(number) => Value::Float(number, None),
            Token::Text(text) => Value::Text(text),
            Token::List(count) => Value::List(count),
            Token::Object(1) => self.label().unwrap_or(Value::Object(1)),
            Token::Object(count) => Value::Object(count),
        }
    }

    /// Skips the next value with all its parts.
    pub fn skip(&mut self) {
        let mut remaining = 1;
        while remaining > 0 {
            remaining += match self.token() {
                Token::Object(count) => 2 * count,
                Token::List(count) => count,
                _ => 0,
            };
            remaining -= 1;
        }
    }

    /// Reads the only field of an object if it is a type label.
    fn label(&mut self) -> Option<Value<'a>> {
        let (label, rest) = split_label(self.0)?;
        let value = match label {
            Label::Integer(number) => Value::Integer(number),
            Label::Float(number, text) => Value::Float(number, Some(text)),
            Label::Decimal(text) => Value::Decimal(text),
            Label::Date(text) => Value::Date(text),
            Label::Time(text) => Value::Time(text),
            Label::Timestamp(text) => Value::Timestamp(text),
            Label::Interval(text) => Value::Interval(text),
            Label::Binary(text) => Value::Binary(text),
            _ => return None,
        };
        self.0 = rest;
        Some(value)
    }

    /// Writes a value that was just read, and its parts, as JSON without type labels.
    pub fn write_json(&mut self, value: Value<'_>, json: &mut Vec<u8>) -> serde_json::Result<()> {
        match value {
            Value::Null => serde_json::to_writer(json, &()),
            Value::Bool(truth) => serde_json::to_writer(json, &truth),
            Value::Integer(number) => serde_json::to_writer(json, &number),
            Value::Float(number, Some(text)) if !number.is_finite() => serde_json::to_writer(json, text),
            Value::Float(number, None) => serde_json::to_writer(json, &number),
            // The text keeps all digits. A label can also have text that JSON does not allow, such as `007`.
            Value::Float(_, Some(text)) | Value::Decimal(text) => {
                match serde_json::from_str::<&serde_json::value::RawValue>(text) {
                    Ok(number) => serde_json::to_writer(json, number),
                    Err(_) => serde_json::to_writer(json, text),
                }
            }
            Value::Text(text)
            | Value::Date(text)
            | Value::Time(text)
            | Value::Timestamp(text)
            | Value::Interval(text)
            | Value::Binary(text) => serde_json::to_writer(json, text),
            Value::List(count) | Value::Object(count) => {
                let is_object = matches!(value, Value::Object(_));
                json.push(if is_object { b'{' } else { b'[' });
                for index in 0..count {
                    if index > 0 {
                        json.push(b',');
                    }
                    if is_object {
                        serde_json::to_writer(&mut *json, self.name())?;
                        json.push(b':');
                    }
                    let part = self.value();
                    self.write_json(part, json)?;
                }
                json.push(if is_object { b'}' } else { b']' });
                Ok(())
            }
        }
    }
}

/// Returns the number of digits after the point in a decimal, a time or an interval.
pub fn fraction_digits(text: &str) -> usize {
    fraction(text).len()
}

/// Like [`fraction_digits`], without trailing zeros.
pub fn significant_fraction_digits(text: &str) -> usize {
    fraction(text).trim_end_matches('0').len()
}

fn fraction(text: &str) -> &str {
    let (_, rest) = text.split_once('.').unwrap_or_default();
    rest.split(|letter: char| !letter.is_ascii_digit()).next().unwrap_or_default()
}
