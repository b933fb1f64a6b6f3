//! Parses inputs with one record per line.

use super::format::Format;
use super::object;
use super::outbox::Outbox;
use super::record_mapping::{Key, MAX_LINE_BYTES, RecordMapping};
use crate::decoding::{ADVICE, checked};
use anyhow::Result;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use encoding_rs::Encoding;
use hstreamdb::Record;
use hstreamdb_proto::parse::json_fields::unquoted;
use hstreamdb_proto::parse::lines::LineEnd;
use hstreamdb_proto::parse::time::{Zone, parse_delivery_time};
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io::{BufRead, Read as _};
use std::time::{Duration, UNIX_EPOCH};

/// # Errors
/// Reading cannot continue. Lines that cannot become records are reported to the outbox instead.
pub(super) fn parse(
    mut input: impl BufRead,
    end: LineEnd,
    format: Format,
    decoded: Option<&'static Encoding>,
    recipe: &RecordMapping,
    outbox: &RefCell<Outbox>,
) -> Result<()> {
    let mut line = Vec::new();
    for number in 1.. {
        line.clear();
        let read = input.by_ref().take(MAX_LINE_BYTES).read_until(end.byte(), &mut line)?;
        if read == 0 {
            break;
        }
        if !line.ends_with(&[end.byte()]) && read as u64 == MAX_LINE_BYTES {
            input.skip_until(end.byte())?;
            line = Vec::new();
            if outbox.borrow().wants(number) {
                let reason = format!(
                    "is longer than {} MiB, which exceeds the record size limit",
                    MAX_LINE_BYTES >> 20
                );
                outbox.borrow_mut().push(number, Err(reason));
            }
            continue;
        }
        let line = end.strip(&line);
        let mut outbox = outbox.borrow_mut();
        if line.is_empty() || !outbox.wants(number) {
            continue;
        }
        if format != Format::Lines && line.trim_ascii().is_empty() {
            continue;
        }
        let (key, payload) = match split(line, &recipe.key) {
            Ok(parts) => parts,
            Err(reason) => {
                outbox.push(number, Err(reason));
                continue;
            }
        };
        if payload.len() < line.len() {
            outbox.count_key();
        }
        if format == Format::Lines && !recipe.objects && decoded.is_none() {
            outbox.push_bytes(number, key, payload);
        } else {
            outbox.push(number, record(key, payload, format, decoded, recipe));
        }
    }
    Ok(())
}

/// Splits a line into its key and its payload.
fn split<'a>(line: &'a [u8], key: &'a Key) -> Result<(&'a str, &'a [u8]), String> {
    let separator = match key {
        Key::Same(key) => return Ok((key, line)),
        Key::Field(_) => return Err("has no fields to take a key from".to_owned()),
        Key::Before(separator) => separator.as_bytes(),
    };
    let Some(at) = memchr::memmem::find(line, separator) else {
        return Ok(("", line));
    };
    let (key, rest) = line.split_at(at);
    let key = std::str::from_utf8(key).map_err(|_| format!("has a key that is not UTF-8 text; {ADVICE}"))?;
    Ok((key, rest.get(separator.len()..).unwrap_or_default()))
}

fn record(
    key: &str,
    payload: &[u8],
    format: Format,
    decoded: Option<&'static Encoding>,
    recipe: &RecordMapping,
) -> Result<Record, String> {
    let text = checked(payload, decoded);
    if decoded.is_some() {
        text.as_ref().map_err(String::clone)?;
    }
    if format == Format::Lines {
        let hrecord = if recipe.objects { text.and_then(object::hrecord).ok() } else { None };
        let record =
            hrecord.map_or_else(|| Record::raw(payload.to_vec()), |hrecord| Record::hrecord(&hrecord));
        return Ok(record.with_key(key));
    }
    let text = text?;
    if format == Format::Records {
        return stored(text, recipe.keeps_due_times);
    }
    let value: Value = serde_json::from_str(text)
        .map_err(|error| format!("is not valid JSON: {}", describe_json_error(&error)))?;
    let record = object::record(&value, text, recipe.raw, &recipe.key)?;
    Ok(if key.is_empty() { record } else { record.with_key(key) })
}

/// Formats a JSON error without the line number, which is always 1.
fn describe_json_error(error: &serde_json::Error) -> String {
    error.to_string().replace(" at line 1 column ", " at column ")
}

/// A record in the format of `hstream read -o json`. Its id and time are ignored.
#[derive(Deserialize)]
struct Stored {
    deliver_at: Option<String>,
    #[serde(default)]
    key: String,
    #[serde(default)]
    attributes: BTreeMap<String, String>,
    value: Option<Box<RawValue>>,
    base64: Option<String>,
}

fn stored(text: &str, keeps_due_time: bool) -> Result<Record, String> {
    let stored: Stored = serde_json::from_str(text)
        .map_err(|error| format!("is not a record: {}", describe_json_error(&error)))?;
    let record = match (stored.value.as_deref().map(RawValue::get), stored.base64) {
        (Some(json), None) if json.starts_with('{') => Record::hrecord(&object::hrecord(json)?),
        (Some(json), None) if json.starts_with('"') => Record::raw(
            unquoted(json).ok_or("is not a record: its value has half a surrogate pair")?.into_owned(),
        ),
        (None, Some(text)) => {
            Record::raw(BASE64_STANDARD.decode(text).map_err(|error| format!("is not a record: {error}"))?)
        }
        _ => return Err("is not a record: it needs a value, text or an object, or base64".to_owned()),
    };
    let attributes = stored.attributes.into_iter().collect();
    let record = Record { attributes, ..record.with_key(stored.key) };
    let Some(time) = stored.deliver_at.filter(|_| keeps_due_time) else { return Ok(record) };
    let ms =
        parse_delivery_time(&time, Zone::Local).map_err(|reason| format!("is not a record: {reason}"))?;
    let time = UNIX_EPOCH.checked_add(Duration::from_millis(ms.max(0).cast_unsigned()));
    Ok(record.with_deliver_at(time.ok_or("has a deliver_at that is out of range")?))
}
