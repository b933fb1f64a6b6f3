//! Converts labelled values to plain JSON.

use super::encoded::{Fields, Malformed, Node};
use super::parsed::{Label, non_finite, whole};
use prost::Message as _;
use prost_types::Struct;
use serde::ser::{Error as _, Serialize, SerializeMap as _, SerializeSeq as _, Serializer};
use serde_json::{Map, Value as Json};

/// Converts the SQL values in a row to plain JSON.
///
/// `$numberLong` and `$numberDouble` become numbers. `$numberDecimal` becomes a number if that is exact, and otherwise
/// a string. `$date`, `$time`, `$timestamp`, `$interval` and `$binary` (Base64) become strings. Other values are
/// unchanged.
pub fn plain_row(mut row: Map<String, Json>) -> Map<String, Json> {
    row.values_mut().for_each(remove_labels);
    row
}

/// Like [`plain_row`], for any JSON value.
pub fn plain(mut json: Json) -> Json {
    remove_labels(&mut json);
    json
}

fn remove_labels(json: &mut Json) {
    match json {
        Json::Array(values) => values.iter_mut().for_each(remove_labels),
        Json::Object(object) => match Label::of_json(object) {
            Some(label) => *json = Scalar::of_label(label).to_json(),
            None => object.values_mut().for_each(remove_labels),
        },
        _ => {}
    }
}

/// Decodes an encoded `Struct` into a row of plain JSON.
///
/// # Errors
/// The bytes are not a `Struct`.
pub fn json_row(encoded: &[u8]) -> Result<Map<String, Json>, Malformed> {
    json_object(Fields::of(encoded))
}

fn json_object(fields: Fields<'_>) -> Result<Map<String, Json>, Malformed> {
    fields.map(|field| field.and_then(|(name, value)| Ok((name.to_owned(), json_value(value)?)))).collect()
}

fn json_value(node: Node<'_>) -> Result<Json, Malformed> {
    Ok(match node {
        Node::Null => Json::Null,
        Node::Boolean(truth) => Json::Bool(truth),
        Node::Number(number) => whole(number).map_or(Scalar::of_float(number), Scalar::Integer).to_json(),
        Node::Text(text) => text.into(),
        Node::Array(elements) => elements.map(|element| json_value(element?)).collect::<Result<_, _>>()?,
        Node::Object(fields) => match Label::of_encoded(fields) {
            Some(label) => Scalar::of_label(label).to_json(),
            None => Json::Object(json_object(fields)?),
        },
    })
}

/// The plain form of a labelled value.
#[derive(Clone, Copy)]
pub(super) enum Scalar<'a> {
    Integer(i64),
    /// An integer above `i64::MAX`.
    Unsigned(u64),
    /// A finite number.
    Float(f64),
    Text(&'a str),
}

impl<'a> Scalar<'a> {
    fn of_label(label: Label<'a>) -> Self {
        match label {
            Label::Integer(number) => Scalar::Integer(number),
            Label::Float(number, _) if number.is_finite() => Scalar::Float(number),
            Label::Decimal(text) => Scalar::of_decimal(text),
            Label::Float(_, text)
            | Label::Date(text)
            | Label::Time(text)
            | Label::Timestamp(text)
            | Label::Interval(text)
            | Label::Binary(text) => Scalar::Text(text),
        }
    }

    pub(super) fn of_float(number: f64) -> Self {
        non_finite(number).map_or(Scalar::Float(number), Scalar::Text)
    }

    /// A decimal is exact as a double if the shortest digits of that double are its own.
    pub(super) fn of_decimal(text: &'a str) -> Self {
        if let Ok(number) = text.parse() {
            return Scalar::Integer(number);
        }
        if let Ok(number) = text.parse() {
            return Scalar::Unsigned(number);
        }
        let digits = if text.contains('.') { text.trim_end_matches('0').trim_end_matches('.') } else { text };
        match text.parse::<f64>() {
            Ok(number) if number.is_finite() && number.to_string() == digits => Scalar::Float(number),
            _ => Scalar::Text(text),
        }
    }

    pub(super) fn to_json(self) -> Json {
        match self {
            Scalar::Integer(number) => number.into(),
            Scalar::Unsigned(number) => number.into(),
            Scalar::Float(number) => number.into(),
            Scalar::Text(text) => text.into(),
        }
    }
}

impl Serialize for Scalar<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match *self {
            Scalar::Integer(number) => serializer.serialize_i64(number),
            Scalar::Unsigned(number) => serializer.serialize_u64(number),
            Scalar::Float(number) => serializer.serialize_f64(number),
            Scalar::Text(text) => serializer.serialize_str(text),
        }
    }
}

/// Serialises an encoded `Struct` as a plain JSON object, with its fields in stored order. Serialisation fails if the
/// bytes are not a `Struct`.
#[derive(Debug, Clone, Copy)]
pub struct PlainRow<'a>(pub &'a [u8]);

/// Serialises a `Struct` as a plain JSON object, with its fields in alphabetical order.
#[derive(Debug, Clone, Copy)]
pub struct PlainStruct<'a>(pub &'a Struct);

struct PlainNode<'a>(Node<'a>);

impl Serialize for PlainRow<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serialize_fields(Fields::of(self.0), serializer)
    }
}

impl Serialize for PlainStruct<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        PlainRow(&self.0.encode_to_vec()).serialize(serializer)
    }
}

fn serialize_fields<S: Serializer>(fields: Fields<'_>, serializer: S) -> Result<S::Ok, S::Error> {
    let mut object = serializer.serialize_map(None)?;
    for field in fields {
        let (name, value) = field.map_err(S::Error::custom)?;
        object.serialize_entry(name, &PlainNode(value))?;
    }
    object.end()
}

impl Serialize for PlainNode<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            Node::Null => serializer.serialize_unit(),
            Node::Boolean(truth) => serializer.serialize_bool(truth),
            // Write whole numbers as digits. Other programs would not read the exponent form as an integer.
            Node::Number(number) => match number as i64 {
                digits if digits as f64 == number && digits < i64::MAX => serializer.serialize_i64(digits),
                _ => Scalar::of_float(number).serialize(serializer),
            },
            Node::Text(text) => serializer.serialize_str(text),
            Node::Array(elements) => {
                let mut array = serializer.serialize_seq(None)?;
                for element in elements {
                    array.serialize_element(&PlainNode(element.map_err(S::Error::custom)?))?;
                }
                array.end()
            }
            Node::Object(fields) => match Label::of_encoded(fields) {
                Some(label) => Scalar::of_label(label).serialize(serializer),
                None => serialize_fields(fields, serializer),
            },
        }
    }
}
