//! Ensures that the codec for serde reads back what it writes.
//!
//! The application's type need not implement `PartialEq`, so two values count as equal if they serialise alike in
//! [`Style::Exact`]. Decoding each record would make appends several times slower. A *rigid* type, which consists of
//! derived and well-known implementations only, treats all values of one shape alike, so each thread checks each of its
//! shapes once.

use super::failing_field;
use crate::record::{
    PayloadKind,
    structured::{self, EXACT_DECIMAL, EXACT_SOME, EXACT_TYPE, Refused, Style, exceeds_decimal},
};
use bytes::Bytes;
use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value as Json;
use std::{any::TypeId, cell::RefCell, collections::BTreeSet, mem::discriminant};

/// A thread forgets its checked shapes when it has this many.
const MAX_SHAPES: usize = 4096;

const OTHER_VARIANT: &str =
    r#"the value would read back as another variant; give the enum #[serde(tag = "type")]"#;

thread_local! {
    /// The shapes of rigid types that have read back equal.
    static CHECKED: RefCell<BTreeSet<(u64, TypeId)>> = const { RefCell::new(BTreeSet::new()) };
}

/// The requirement for the value that is read back.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Rule {
    /// It has the same variants, and another round trip does not change it.
    Stable,
    /// It equals the written value.
    Equal,
}

/// Encodes a value, unless it would not read back.
pub(super) fn encode<T: Serialize + DeserializeOwned + 'static>(
    value: &T,
    rule: Rule,
) -> Result<Bytes, Refused> {
    let (payload, shape) = structured::encode_labelled(value, Style::Stored)?;
    let shape = (shape, TypeId::of::<T>());
    // The set is missing only while the thread ends.
    if CHECKED.try_with(|checked| checked.borrow().contains(&shape)) != Ok(true)
        && check(value, &payload, rule)?
    {
        let _ = CHECKED.try_with(|checked| {
            let mut checked = checked.borrow_mut();
            if checked.len() >= MAX_SHAPES {
                checked.clear();
            }
            checked.insert(shape);
        });
    }
    Ok(payload)
}

/// Decodes a value, unless a decimal would be rounded.
pub(super) fn decode<T: Serialize + DeserializeOwned>(
    kind: PayloadKind,
    payload: &[u8],
) -> Result<T, Refused> {
    let (value, findings) = structured::decode_labelled(kind, payload, false)?;
    if findings.has_long_decimal
        && let Ok((decoded, _)) = structured::encode_labelled(&value, Style::Exact)
        && let Some(refused) = find_rounded(&json_of(kind, payload), &json_of(PayloadKind::HRecord, &decoded))
    {
        return Err(refused);
    }
    Ok(value)
}

/// Compares a value with what its payload decodes to. Returns whether all values of its shape read back equal.
fn check<T: Serialize + DeserializeOwned>(value: &T, payload: &[u8], rule: Rule) -> Result<bool, Refused> {
    let unreadable = |refused: Refused| {
        refused.map_reason(|reason| {
            format!("the value would not read back ({reason}); change the type or its serde attributes")
        })
    };
    let (decoded, findings) =
        structured::decode_labelled::<T>(PayloadKind::HRecord, payload, true).map_err(|refused| {
            unreadable(refused.deepen(failing_field::find::<T>(&json_of(PayloadKind::HRecord, payload))))
        })?;
    if discriminant(value) != discriminant(&decoded) {
        return Err(Refused::new(OTHER_VARIANT));
    }
    let (written, _) = structured::encode_labelled(value, Style::Exact)?;
    let (read, _) = structured::encode_labelled(&decoded, Style::Exact).map_err(unreadable)?;
    if written != read {
        let written = json_of(PayloadKind::HRecord, &written);
        let read = json_of(PayloadKind::HRecord, &read);
        match find_change(&written, &read) {
            Some(refused) if rule == Rule::Equal => return Err(refused),
            Some(changed) => {
                check_variants(&written, &read)?;
                return find_second_change(&decoded, &read, payload)
                    .unwrap_or(Some(changed))
                    .map_or(Ok(false), Err);
            }
            None => {}
        }
    }
    Ok(findings.is_rigid && structured::serializes_plainly(value, &findings))
}

/// Returns what another round trip changes in the value of `payload`, whose exact form is `read`.
fn find_second_change<T: Serialize + DeserializeOwned>(
    decoded: &T,
    read: &Json,
    payload: &[u8],
) -> Result<Option<Refused>, Refused> {
    let change_in = |payload: &[u8]| -> Result<Option<Refused>, Refused> {
        let (value, _) = structured::decode_labelled::<T>(PayloadKind::HRecord, payload, false)?;
        let (exact, _) = structured::encode_labelled(&value, Style::Exact)?;
        Ok(find_change(read, &json_of(PayloadKind::HRecord, &exact)))
    };
    let (again, _) = structured::encode_labelled(decoded, Style::Stored)?;
    match change_in(&again)? {
        // A generated default, such as the current time, differs even between two reads of one record.
        Some(_) if change_in(payload)?.is_some() => Ok(None),
        change => Ok(change),
    }
}

/// Fails if the exact forms of two values have different structs, or different variants of one name.
fn check_variants(written: &Json, read: &Json) -> Result<(), Refused> {
    fn unit_variant(text: &str) -> Option<&str> {
        let (name, _index) = text.strip_prefix('\0')?.rsplit_once(' ')?;
        (!name.starts_with('$') && !text.starts_with(EXACT_SOME)).then_some(name)
    }
    match (written, read) {
        _ if find_change(written, read).is_none() => Ok(()),
        (Json::Object(written), Json::Object(read)) if written.get(EXACT_TYPE) != read.get(EXACT_TYPE) => {
            Err(Refused::new(OTHER_VARIANT))
        }
        (Json::Object(written), Json::Object(read)) => written.iter().try_for_each(|(name, field)| {
            check_variants(field, read.get(name).unwrap_or(field)).map_err(|refused| refused.in_field(name))
        }),
        (Json::Array(written), Json::Array(read)) => {
            find_in_items(written, read, |written, read| check_variants(written, read).err())
                .map_or(Ok(()), Err)
        }
        (Json::String(written), Json::String(read))
            if unit_variant(written).is_some_and(|name| unit_variant(read) == Some(name)) =>
        {
            Err(Refused::new(OTHER_VARIANT))
        }
        _ => Ok(()),
    }
}

/// Converts a payload that is known to be valid.
fn json_of(kind: PayloadKind, payload: &[u8]) -> Json {
    match kind {
        PayloadKind::HRecord => structured::deserialize(payload).unwrap_or_default(),
        PayloadKind::Raw => serde_json::from_slice(payload).unwrap_or_default(),
    }
}

/// Returns the first difference between the exact forms of two values.
fn find_change(written: &Json, read: &Json) -> Option<Refused> {
    let changed = || Refused::new("the value would read back changed; check the field's serde attributes");
    match (written, read) {
        _ if written == read => None,
        (Json::Object(written), Json::Object(read)) if written.get(EXACT_TYPE) != read.get(EXACT_TYPE) => {
            Some(Refused::new(OTHER_VARIANT))
        }
        (Json::Object(written), Json::Object(read)) => written.keys().chain(read.keys()).find_map(|name| {
            let change = match written.get(name).zip(read.get(name)) {
                Some((written, read)) => find_change(written, read)?,
                None => changed(),
            };
            Some(change.in_field(name))
        }),
        (Json::Array(items), Json::Array(read_items)) if items.len() == read_items.len() => {
            // A `HashSet` serialises in any order.
            find_in_items(items, read_items, find_change).filter(|_| unordered(written) != unordered(read))
        }
        (Json::String(written), _) if written.starts_with(EXACT_SOME) => Some(Refused::new(
            "Some of a value that is stored as null would read back as None; use None, or an enum",
        )),
        _ => Some(changed()),
    }
}

/// Returns a text that does not depend on the order of any list.
fn unordered(json: &Json) -> String {
    let mut parts: Vec<String> = match json {
        Json::Array(items) => items.iter().map(unordered).collect(),
        Json::Object(fields) => {
            fields.iter().map(|(name, value)| format!("{name:?}:{}", unordered(value))).collect()
        }
        scalar => return scalar.to_string(),
    };
    parts.sort_unstable();
    format!("[{}]", parts.join(","))
}

/// Returns the first stored decimal that has lost digits in the exact form of the decoded value.
///
/// Serde buffers the content of tagged enums and flattened structs, so the deserialiser does not see their field types.
fn find_rounded(stored: &Json, decoded: &Json) -> Option<Refused> {
    let (stored, decoded) = match (stored, decoded) {
        (Json::Object(stored), Json::Object(decoded)) => {
            return stored
                .iter()
                .find_map(|(name, value)| Some(find_rounded(value, decoded.get(name)?)?.in_field(name)));
        }
        (Json::Array(stored), Json::Array(decoded)) => return find_in_items(stored, decoded, find_rounded),
        (Json::Object(label), Json::String(decoded)) => {
            (label.values().next()?.as_str()?.to_owned(), decoded)
        }
        (Json::String(text), Json::String(decoded)) => (text.clone(), decoded),
        (Json::Number(number), Json::String(decoded)) => (number.to_string(), decoded),
        _ => return None,
    };
    let decoded = decoded.strip_prefix(EXACT_DECIMAL).unwrap_or(decoded);
    (exceeds_decimal(&stored) && !exceeds_decimal(decoded) && decoded.parse::<f64>().is_ok())
        .then(Refused::rounded_decimal)
}

fn find_in_items(one: &[Json], other: &[Json], find: fn(&Json, &Json) -> Option<Refused>) -> Option<Refused> {
    one.iter().zip(other).enumerate().find_map(|(index, (one, other))| Some(find(one, other)?.in_item(index)))
}
