//! Type labels in typed records: the objects, such as `{"$numberDecimal": "12.50"}`, for values that JSON lacks.

use super::decoder::Token;
use chrono::{DateTime, NaiveDate, NaiveTime, SecondsFormat, Utc};
use hstreamdb_proto::label::Label;
use hstreamdb_proto::label::name::{BINARY, DATE, DECIMAL, TIME, TIMESTAMP};
use hstreamdb_proto::sql_value::struct_codec;
use std::{any::type_name, borrow::Cow};

/// The name of a newtype struct whose content is meant as a type label.
pub(crate) const LABEL_TYPE: &str = "$hstreamdb::label";

/// Ends the refusal of an object that has the form of a label.
pub(super) const KEEP_OBJECT: &str = "so it would be read back as another type; append the record as JSON text, which \
                                      is stored unchanged, or pass the value itself";

const STANDARD_CRATES: [&str; 3] = ["alloc::", "core::", "std::"];
const POINTERS: [&str; 9] =
    ["::Box", "::Arc", "::Rc", "::Cow", "::Cell", "::RefCell", "::Mutex", "::RwLock", "::Reverse"];

/// Returns the label and the stored text of a value that serialises as the string `text`.
///
/// Serde has no times and decimals, so only the name of the Rust type distinguishes them from strings.
#[inline]
pub(super) fn of_string<'t>(rust_type: &str, text: &'t str) -> Option<(&'static str, Cow<'t, str>)> {
    if rust_type == type_name::<String>() {
        return None;
    }
    let rust_type = without_pointers(rust_type);
    if rust_type.starts_with("rust_decimal::") && rust_type.ends_with("::Decimal") {
        return Some((DECIMAL, text.into()));
    }
    if !rust_type.starts_with("chrono::") {
        return None;
    }
    if without_arguments(rust_type) == without_arguments(type_name::<DateTime<Utc>>()) {
        Some((TIMESTAMP, in_utc(text)))
    } else if rust_type == type_name::<NaiveDate>() {
        Some((DATE, text.into()))
    } else {
        (rust_type == type_name::<NaiveTime>()).then(|| (TIME, text.into()))
    }
}

/// Removes references, smart pointers and cells, which serialise as their target.
pub(super) fn without_pointers(mut rust_type: &str) -> &str {
    loop {
        rust_type = rust_type.trim_start_matches('&');
        rust_type = rust_type.strip_prefix("mut ").unwrap_or(rust_type);
        let generic = rust_type
            .strip_suffix('>')
            .filter(|_| STANDARD_CRATES.iter().any(|name| rust_type.starts_with(name)));
        match generic.and_then(|generic| generic.split_once('<')) {
            // The first argument of a `Cow` is a lifetime.
            Some((name, target)) if POINTERS.iter().any(|pointer| name.ends_with(pointer)) => {
                rust_type = target.strip_prefix("'_, ").unwrap_or(target);
            }
            _ => return rust_type,
        }
    }
}

fn without_arguments(rust_type: &str) -> &str {
    rust_type.split_once('<').map_or(rust_type, |(name, _)| name)
}

fn in_utc(text: &str) -> Cow<'_, str> {
    let converted = (!text.ends_with('Z')).then(|| text.parse::<DateTime<Utc>>().ok()).flatten();
    converted.map_or(text.into(), |time| time.to_rfc3339_opts(SecondsFormat::AutoSi, true).into())
}

/// Returns the reason to refuse an application's object, given as JSON text, if it would be read as a type label.
pub fn label_refusal(object: &str) -> Option<String> {
    let mut encoded = Vec::new();
    struct_codec::write_record_of_doubles(&mut encoded, object.as_bytes()).ok()?;
    encoded_label_refusal(&encoded)
}

#[cold]
pub(super) fn encoded_label_refusal(object: &[u8]) -> Option<String> {
    let label = struct_codec::label_name(object)?;
    Some(format!("the object has the form of the type label {label}, {KEEP_OBJECT}"))
}

/// Recognises a type label. `tokens` starts after a `Token::Object(1)`. Also returns the tokens that follow the label.
///
/// Internal to this repository's crates: it can change in any release.
#[inline]
pub fn split_label<'a>(tokens: &'a [Token<'a>]) -> Option<(Label<'a>, &'a [Token<'a>])> {
    use Token::{Name, Object, Text};
    match tokens {
        [Name(name), Text(text), rest @ ..] => Some((Label::of_text(name, text)?, rest)),
        [Name(BINARY), Object(count), rest @ ..] => {
            let (fields, rest) = rest.split_at_checked(count.checked_mul(2)?)?;
            let fields = fields.chunks(2).map(|field| match field {
                [Name(name), Text(text)] => Some((*name, *text)),
                _ => None,
            });
            Some((Label::of_base64(Label::binary_content(fields)?)?, rest))
        }
        _ => None,
    }
}
