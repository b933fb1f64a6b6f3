//! Decodes the wire format of structured records directly to maps.

use crate::{
    binaries::{Names, binary_term},
    maps::map,
    row_values::native_term,
};
use hstreamdb::{
    RecordId, SqlValue,
    bindings::{StructDecoder, Token},
};
use rustler::{Encoder, Env, NifUnitEnum, Term, types::atom};
use serde_json::Value as Json;
use std::{cell::RefCell, slice::Iter};

/// A thread keeps its decoder's buffers only for payloads of at most this size.
const MAX_RETAINED_BYTES: usize = 1 << 20;
/// The id in errors, because the caller passes only a payload.
const NO_ID: RecordId = RecordId { shard_id: 0, batch_id: 0, batch_index: 0 };

thread_local! {
    static DECODER: RefCell<StructDecoder> = RefCell::default();
}

/// The terms that type labels become.
#[derive(Clone, Copy, PartialEq, Eq, NifUnitEnum)]
pub enum Form {
    /// Maps, as they are stored.
    Plain,
    /// Native values.
    Native,
    /// Native values, with each time and timestamp as `{precise, Value, Digits}`. `Digits` is the length of its
    /// fraction.
    Precise,
    /// With `nil` for null. A record that may have labels is `{precise, Fields}`, which the caller converts.
    Elixir,
}

/// Returns the length of the fraction in the text of a time.
pub fn fraction_digits(text: &str) -> usize {
    text.split_once('.').map_or(0, |(_, fraction)| fraction.bytes().take_while(u8::is_ascii_digit).count())
}

/// Decodes a payload to a map with binary keys.
///
/// # Errors
/// `Codec` if the payload is not a structured record.
pub fn decode_map<'a>(env: Env<'a>, payload: &[u8], form: Form) -> hstreamdb::Result<Term<'a>> {
    let decode = |decoder: &mut StructDecoder| {
        decoder.decode(NO_ID, payload, |tokens| match tokens {
            [Token::Object(fields), rest @ ..] if form == Form::Elixir && rest.iter().any(may_be_label) => {
                (Form::Precise, object_term::<true>(env, Form::Precise, *fields, &mut rest.iter()))
                    .encode(env)
            }
            // The record itself is never a label.
            [Token::Object(fields), rest @ ..] if form != Form::Plain => {
                object_term::<true>(env, form, *fields, &mut rest.iter())
            }
            _ => next_term::<false>(env, form, &mut tokens.iter()),
        })
    };
    if payload.len() > MAX_RETAINED_BYTES {
        return decode(&mut StructDecoder::default());
    }
    DECODER.with_borrow_mut(decode)
}

fn may_be_label(token: &Token<'_>) -> bool {
    matches!(token, Token::Name(name) if name.starts_with('$'))
}

fn object_term<'a, const NATIVE: bool>(
    env: Env<'a>,
    form: Form,
    fields: usize,
    tokens: &mut Iter<'_, Token<'_>>,
) -> Term<'a> {
    map(
        env,
        (0..fields).map(|_| (next_term::<NATIVE>(env, form, tokens), next_term::<NATIVE>(env, form, tokens))),
    )
}

fn next_term<'a, const NATIVE: bool>(env: Env<'a>, form: Form, tokens: &mut Iter<'_, Token<'_>>) -> Term<'a> {
    match tokens.next().copied() {
        Some(Token::Object(fields)) => {
            if NATIVE
                && fields == 1
                && let label = tokens.as_slice()
                && let Some(value) = take_label(tokens)
            {
                let has_fraction = matches!(value, SqlValue::Time(_) | SqlValue::Timestamp(_));
                let term = native_term(env, &mut Names::new(env), value);
                return match label {
                    [_, Token::Text(text), ..] if has_fraction && form == Form::Precise => {
                        (Form::Precise, term, fraction_digits(text)).encode(env)
                    }
                    _ => term,
                };
            }
            object_term::<NATIVE>(env, form, fields, tokens)
        }
        Some(Token::List(items)) => {
            (0..items).map(|_| next_term::<NATIVE>(env, form, tokens)).collect::<Vec<_>>().encode(env)
        }
        Some(Token::Name(text) | Token::Text(text)) => binary_term(env, text.as_bytes()),
        Some(Token::Bool(value)) => value.encode(env),
        Some(Token::Integer(number)) => number.encode(env),
        Some(Token::Unsigned(number)) => number.encode(env),
        Some(Token::Float(number)) => number.encode(env),
        Some(Token::Null) if form == Form::Elixir => atom::nil().encode(env),
        Some(Token::Null) | None => atom::undefined().encode(env),
    }
}

/// Consumes the only field of an object if it is a type label, and returns its value.
fn take_label(tokens: &mut Iter<'_, Token<'_>>) -> Option<SqlValue> {
    use Token::{Name, Object, Text};
    let (name, content, rest) = match tokens.as_slice() {
        [Name(name), ..] if !name.starts_with('$') => return None,
        [Name(name), Text(text), rest @ ..] => (name, Json::from(*text), rest),
        [Name(name), Object(1), Name(inner), Text(text), rest @ ..] => {
            (name, Json::from_iter([(*inner, *text)]), rest)
        }
        [Name(name), Object(2), Name(first), Text(one), Name(second), Text(two), rest @ ..] => {
            (name, Json::from_iter([(*first, *one), (*second, *two)]), rest)
        }
        _ => return None,
    };
    let value = SqlValue::from_label(&[((*name).to_owned(), content)].into_iter().collect())?;
    *tokens = rest.iter();
    Some(value)
}
