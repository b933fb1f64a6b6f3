//! Decodes the wire format of structured records directly to maps.

use crate::{binaries::binary_term, maps::map};
use hstreamdb::{
    RecordId,
    bindings::{StructDecoder, Token},
};
use rustler::{Encoder, Env, Term, types::atom};
use std::cell::RefCell;

/// A thread keeps its decoder's buffers only for payloads of at most this size.
const MAX_RETAINED_BYTES: usize = 1 << 20;
/// The id in errors, because the caller passes only a payload.
const NO_ID: RecordId = RecordId { shard_id: 0, batch_id: 0, batch_index: 0 };

thread_local! {
    static DECODER: RefCell<StructDecoder> = RefCell::default();
}

/// Decodes a payload to a map with binary keys.
///
/// # Errors
/// `Codec` if the payload is not a structured record.
pub fn decode_map<'a>(env: Env<'a>, payload: &[u8]) -> hstreamdb::Result<Term<'a>> {
    let decode = |decoder: &mut StructDecoder| {
        decoder.decode(NO_ID, payload, |tokens| next_term(env, &mut tokens.iter().copied()))
    };
    if payload.len() > MAX_RETAINED_BYTES {
        return decode(&mut StructDecoder::default());
    }
    DECODER.with_borrow_mut(decode)
}

fn next_term<'a, 'b>(env: Env<'a>, tokens: &mut impl Iterator<Item = Token<'b>>) -> Term<'a> {
    match tokens.next() {
        Some(Token::Object(fields)) => {
            map(env, (0..fields).map(|_| (next_term(env, tokens), next_term(env, tokens))))
        }
        Some(Token::List(items)) => {
            (0..items).map(|_| next_term(env, tokens)).collect::<Vec<_>>().encode(env)
        }
        Some(Token::Name(text) | Token::Text(text)) => binary_term(env, text.as_bytes()),
        Some(Token::Bool(value)) => value.encode(env),
        Some(Token::Integer(number)) => number.encode(env),
        Some(Token::Unsigned(number)) => number.encode(env),
        Some(Token::Float(number)) => number.encode(env),
        Some(Token::Null) | None => atom::undefined().encode(env),
    }
}
