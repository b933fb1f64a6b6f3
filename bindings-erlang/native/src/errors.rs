//! Converts core errors to `{error, Map}`.

use crate::maps::map;
use hstreamdb::Error;
use rustler::{Atom, Encoder, Env, Term};

mod atoms {
    rustler::atoms! {
        error, undefined, kind, message, operation, resource, status, code, extra, node, tries, retryable,
        may_have_been_applied, sqlstate, position
    }
}

/// `{error, #{kind, message, status, code, extra, node, may_have_been_applied, ...}}`.
pub fn error_term<'a>(env: Env<'a>, error: &Error) -> Term<'a> {
    (atoms::error(), error_map(env, error)).encode(env)
}

/// The map alone.
pub fn error_map<'a>(env: Env<'a>, error: &Error) -> Term<'a> {
    // Kind names come from the core's fixed table, so no outside text becomes an atom.
    let kind = Atom::from_str(env, error.kind().name()).unwrap_or_else(|_| atoms::error());
    let pairs = [
        (atoms::kind(), kind.encode(env)),
        (atoms::message(), error.to_string().encode(env)),
        (atoms::operation(), error.operation().encode(env)),
        (atoms::resource(), optional(env, error.resource())),
        (atoms::status(), optional(env, error.status())),
        (atoms::code(), optional(env, error.code())),
        (atoms::sqlstate(), optional(env, error.sqlstate())),
        (atoms::position(), optional(env, error.position())),
        (atoms::extra(), optional(env, error.extra_json())),
        (atoms::node(), optional(env, error.node())),
        (atoms::tries(), error.tries().encode(env)),
        (atoms::retryable(), error.is_retryable().encode(env)),
        (atoms::may_have_been_applied(), error.may_have_been_applied().encode(env)),
    ];
    map(env, pairs.map(|(name, value)| (name.encode(env), value)))
}

/// `undefined` where there is nothing.
fn optional<'a>(env: Env<'a>, value: Option<impl Encoder>) -> Term<'a> {
    value.map_or_else(|| atoms::undefined().encode(env), |value| value.encode(env))
}
