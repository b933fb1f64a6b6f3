//! Encodes the numbers of JSON text with all their digits, for the declared columns that need them.
//!
//! The output follows the ordinary encoding of the same text, whose fields it replaces.

use super::encode::write_field;
use super::from_json::write_wanted;
use super::numbers::is_long_number;
use super::wire::{bytes, nested};
use crate::parse::json_fields;
use crate::sql_value::Value;
use crate::sql_value::decimal::Decimal;
use crate::structure::MAX_DEPTH;
use smallvec::SmallVec;
use std::borrow::Cow;

/// The name and the JSON of each field.
type Fields<'j> = SmallVec<[(Cow<'j, str>, &'j str); 32]>;

/// Writes those fields of a JSON object that `is_exact` accepts and that have a long number.
pub fn write_exact_fields(out: &mut Vec<u8>, json: &[u8], is_exact: &dyn Fn(&[u8]) -> bool) {
    let fields = fields_of(json);
    for (index, (name, json)) in fields.iter().enumerate().filter(|(_, (name, _))| is_exact(name.as_bytes()))
    {
        if let Some(value) = exact(json, 0)
            && fields[index + 1..].iter().all(|(later, _)| later != name)
        {
            let start = out.len();
            if write_field(out, name, &value).is_err() {
                out.truncate(start);
            }
        }
    }
}

/// Like [`write_exact_fields`], for the objects in the named fields. It writes nothing unless the first of them is an
/// object.
pub fn write_exact_parts(out: &mut Vec<u8>, json: &[u8], parts: &[&str], is_exact: &dyn Fn(&[u8]) -> bool) {
    let fields = fields_of(json);
    let objects = parts.iter().map_while(|part| {
        let (name, json) = fields.iter().rfind(|(name, _)| name == part)?;
        json.starts_with('{').then_some((name.as_bytes(), json.as_bytes()))
    });
    for (name, json) in objects {
        let mut object = Vec::new();
        let mut replaced = Vec::new();
        write_exact_fields(&mut replaced, json, is_exact);
        if !replaced.is_empty() && write_wanted(&mut object, json, &|_| true).is_ok() {
            object.extend(replaced);
            nested(out, 1, |out| {
                bytes(out, 1, name);
                nested(out, 2, |out| bytes(out, 5, &object));
            });
        }
    }
}

fn fields_of(json: &[u8]) -> Fields<'_> {
    json_fields::fields(std::str::from_utf8(json).unwrap_or_default()).collect()
}

/// Converts a long number, or an array that has one. A number that no DECIMAL holds becomes a string, which columns
/// also read.
pub fn exact(json: &str, depth: usize) -> Option<Value<'_>> {
    if is_long_number(json) {
        return Some(Decimal::parse(json).map_or(Value::text(json), Value::Decimal));
    }
    if !json.starts_with('[') || depth == MAX_DEPTH {
        return None;
    }
    let mut elements = Vec::new();
    json_fields::elements(json, |element| elements.push(element)).ok()?;
    let mut has_long_number = false;
    let array = Value::array(elements.into_iter().map(|element| {
        let value = exact(element, depth + 1);
        has_long_number |= value.is_some();
        value.map_or_else(|| element.to_owned(), |value| value.to_json())
    }));
    has_long_number.then_some(array)
}
