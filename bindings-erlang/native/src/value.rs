//! Converts the core's values to and from terms.

use crate::{
    elixir::{self, Content, Scalar},
    errors::error_map,
    ids::id_term,
    maps::map,
    scalars::{integer_of, label_of, tuple_of},
};
use bytes::Bytes;
use hstreamdb::{
    Error, ErrorKind, RecordId,
    bindings::{FieldPath, Value, label::MAX_PLAIN_INTEGER, label_refusal},
};
use rustler::{
    Atom, Binary, Encoder, Env, ListIterator, MapIterator, Term, TermType, types::tuple::get_tuple,
};
use serde_json::Value as Json;

mod atoms {
    rustler::atoms! { undefined, null, nil, record_id }
}

/// Maximum nesting of lists and maps. It exceeds the limit of structured records; a scheduler's stack has 320 KiB.
const MAX_DEPTH: usize = 32;
/// The tags of atoms in the external term format.
const UTF8_ATOM: u8 = 118;
const SMALL_UTF8_ATOM: u8 = 119;

/// The terms that get a type label.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Labels {
    None,
    /// Tagged values, Elixir's times and decimals, and large integers.
    All,
}

/// Encodes a value. Struct field names and words become atoms, and strings become binaries.
pub fn value_term<'a>(env: Env<'a>, value: Value) -> Term<'a> {
    match value {
        Value::Bool(value) => value.encode(env),
        Value::Integer(number) => number.encode(env),
        Value::Id(number) => number.encode(env),
        Value::Hash(number) => number.encode(env),
        Value::Number(number) => float_term(env, number),
        Value::Text(text) => text.encode(env),
        Value::Word(word) => atom(env, word),
        Value::RecordId(id) => id_term(env, &id),
        Value::Error(error) => error_map(env, &error),
        Value::Json(json) => json_term(env, json),
        Value::List(values) => {
            let terms: Vec<_> = values.into_iter().map(|value| value_term(env, value)).collect();
            terms.encode(env)
        }
        Value::Map(pairs) => {
            map(env, pairs.into_iter().map(|(key, value)| (value_term(env, key), value_term(env, value))))
        }
        Value::Struct(spec, values) => {
            let names = spec.fields.iter().map(|field| atom(env, field.name));
            map(env, names.zip(values.into_iter().map(|value| value_term(env, value))))
        }
        // Null, or a variant added in a later version of the core.
        _ => atoms::undefined().encode(env),
    }
}

/// Only for names from the core's tables, because atoms are never garbage-collected.
fn atom<'a>(env: Env<'a>, name: &str) -> Term<'a> {
    Atom::from_str(env, name).map_or_else(|_| name.encode(env), |atom| atom.encode(env))
}

/// Encodes JSON, such as a query row. Names and strings become binaries and null becomes `undefined`. Integers are
/// exact.
pub fn json_term(env: Env<'_>, json: Json) -> Term<'_> {
    match json {
        Json::Null => atoms::undefined().encode(env),
        Json::Bool(value) => value.encode(env),
        Json::Number(number) => match (number.as_i64(), number.as_u64()) {
            (Some(whole), _) => whole.encode(env),
            (None, Some(whole)) => whole.encode(env),
            (None, None) => float_term(env, number.as_f64().unwrap_or(f64::NAN)),
        },
        Json::String(text) => text.encode(env),
        Json::Array(items) => {
            items.into_iter().map(|item| json_term(env, item)).collect::<Vec<_>>().encode(env)
        }
        Json::Object(entries) => {
            map(env, entries.into_iter().map(|(name, value)| (name.encode(env), json_term(env, value))))
        }
    }
}

fn float_term(env: Env<'_>, number: f64) -> Term<'_> {
    // Erlang has no NaN or infinity.
    if number.is_finite() { number.encode(env) } else { atoms::undefined().encode(env) }
}

/// Decodes a term. `undefined`, `nil` and `null` become null, and other atoms become strings. Elixir dates, times and
/// decimals become strings, and sets become lists.
///
/// # Errors
/// `InvalidArgument`, with the field, for an unsupported term such as a pid.
pub fn value_from(term: Term<'_>) -> Result<Value, Error> {
    nested(Labels::None, term, 0).map_err(|refusal| error_of("call", &refusal))
}

/// The JSON of a structured record. All values keep their types.
///
/// # Errors
/// As [`value_from`], and for values that JSON would change, such as a binary that is not UTF-8.
pub fn json_from(term: Term<'_>) -> Result<Json, Error> {
    let checked = nested(Labels::All, term, 0).and_then(|value| value.check_json().map(|()| value.into()));
    checked.map_err(|refusal| error_of("encode hrecord", &refusal))
}

/// The field that is not accepted, and the reason.
type Refusal = (FieldPath, String);

fn error_of(operation: &'static str, (path, reason): &Refusal) -> Error {
    Error::new(ErrorKind::InvalidArgument, operation).with_message(path.describe(reason))
}

fn nested(labels: Labels, term: Term<'_>, depth: usize) -> Result<Value, Refusal> {
    if depth > MAX_DEPTH {
        return Err(refuse(format!("lists and maps are nested deeper than {MAX_DEPTH}")));
    }
    match term.get_type() {
        TermType::Atom => atom_value(term),
        TermType::Integer if labels == Labels::All => match term.decode::<i64>() {
            Ok(number) if number.unsigned_abs() <= MAX_PLAIN_INTEGER => Ok(Value::Integer(number)),
            _ => Ok(Value::Json(integer_of(term)?.to_labelled())),
        },
        TermType::Integer => integer_value(term),
        TermType::Float => term.decode().map(Value::Number).map_err(|_| refuse("a float is malformed")),
        TermType::Binary => match text_value(term)? {
            Value::Bytes(_) if labels == Labels::All => {
                Err(refuse("the binary is not UTF-8; write {bytes, Binary} for a BYTEA"))
            }
            value => Ok(value),
        },
        TermType::List => {
            let items = term.list_length().and_then(|_| term.decode::<ListIterator<'_>>());
            list_value(labels, items.map_err(|_| refuse("a list is improper"))?, depth)
        }
        TermType::Map => match elixir::content(term).transpose().map_err(refuse)? {
            Some(Content::Text(scalar, text)) if labels == Labels::All && scalar != Scalar::NaiveDateTime => {
                label_of(scalar, &text).map(Value::Json)
            }
            Some(Content::Text(_, text)) => Ok(Value::Text(text)),
            Some(Content::Items(entries)) => list_value(labels, entries.map(|(member, _)| member), depth),
            None => map_value(labels, term, depth),
        },
        TermType::Tuple if labels == Labels::All => {
            tuple_value(term).or_else(|_| Ok(Value::Json(tuple_of(term)?.to_labelled())))
        }
        TermType::Tuple => tuple_value(term),
        other => Err(refuse(format!("a value of the type {other:?} is not accepted"))),
    }
}

fn list_value<'a>(
    labels: Labels,
    items: impl Iterator<Item = Term<'a>>,
    depth: usize,
) -> Result<Value, Refusal> {
    let mut values = Vec::new();
    for item in items {
        values.push(
            nested(labels, item, depth + 1).map_err(|(path, reason)| (path.in_item(values.len()), reason))?,
        );
    }
    Ok(Value::List(values))
}

fn map_value(labels: Labels, map: Term<'_>, depth: usize) -> Result<Value, Refusal> {
    let mut pairs = Vec::new();
    for (key, value) in MapIterator::new(map).into_iter().flatten() {
        let key = match nested(Labels::None, key, depth + 1)? {
            // As a key, `nil` is a name like any other.
            Value::Null => atom_text(key)?,
            key => key,
        };
        match nested(labels, value, depth + 1) {
            Ok(value) => pairs.push((key, value)),
            Err((path, reason)) => {
                let name = Json::from(key);
                return Err((path.in_field(name.as_str().unwrap_or(&name.to_string())), reason));
            }
        }
    }
    let is_like_label = matches!(&pairs[..], [(Value::Text(name), _)] if name.starts_with('$'));
    let map = Value::Map(pairs);
    if is_like_label
        && labels == Labels::All
        && depth > 0
        && let Some(reason) = label_refusal(&Json::from(map.clone()).to_string())
    {
        return Err(refuse(reason));
    }
    Ok(map)
}

fn atom_value(term: Term<'_>) -> Result<Value, Refusal> {
    if let Ok(value) = term.decode::<bool>() {
        return Ok(Value::Bool(value));
    }
    let nothing = [atoms::undefined(), atoms::null(), atoms::nil()];
    if term.decode::<Atom>().is_ok_and(|atom| nothing.contains(&atom)) {
        return Ok(Value::Null);
    }
    atom_text(term)
}

fn atom_text(term: Term<'_>) -> Result<Value, Refusal> {
    // Before OTP 26, the VM gives an atom beyond Latin-1 only in the external term format.
    let unicode = || match term.to_binary().as_slice() {
        [_, SMALL_UTF8_ATOM, _, text @ ..] | [_, UTF8_ATOM, _, _, text @ ..] => {
            String::from_utf8(text.to_vec()).ok()
        }
        _ => None,
    };
    let text = term.atom_to_string().ok().or_else(unicode);
    text.map(Value::Text).ok_or_else(|| refuse("the atom is malformed"))
}

fn integer_value(term: Term<'_>) -> Result<Value, Refusal> {
    let small = term.decode().map(Value::Integer);
    small
        .or_else(|_| term.decode().map(Value::Id))
        .or_else(|_| term.decode().map(Value::Hash))
        .map_err(|_| refuse("the integer is out of range; write it as text"))
}

/// Record ids.
fn tuple_value(term: Term<'_>) -> Result<Value, Refusal> {
    let parts = get_tuple(term).unwrap_or_default();
    match parts.as_slice() {
        [tag, shard, batch, index] if is(*tag, atoms::record_id()) => {
            let id = || {
                Ok(RecordId {
                    shard_id: shard.decode()?,
                    batch_id: batch.decode()?,
                    batch_index: index.decode()?,
                })
            };
            id().map(Value::RecordId)
                .map_err(|_: rustler::Error| refuse("the numbers of a record id are malformed"))
        }
        _ => Err(refuse("a tuple is not accepted")),
    }
}

fn is(term: Term<'_>, atom: Atom) -> bool {
    term.decode().is_ok_and(|found: Atom| found == atom)
}

/// Text, or bytes where it is not UTF-8.
fn text_value(term: Term<'_>) -> Result<Value, Refusal> {
    let bytes: Binary<'_> = term.decode().map_err(|_| refuse("a binary is malformed"))?;
    Ok(match std::str::from_utf8(bytes.as_slice()) {
        Ok(text) => Value::Text(text.to_owned()),
        Err(_) => Value::Bytes(Bytes::copy_from_slice(bytes.as_slice())),
    })
}

fn refuse(reason: impl Into<String>) -> Refusal {
    (FieldPath::default(), reason.into())
}
