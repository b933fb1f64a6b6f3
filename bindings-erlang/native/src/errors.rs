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

/// Like [`error_term`], with `absent` instead of `undefined`. It is for terms that `hstreamdb_absent` does not convert.
pub fn error_term_with<'a>(env: Env<'a>, error: &Error, absent: Atom) -> Term<'a> {
    (atoms::error(), error_map_with(env, error, absent)).encode(env)
}

/// The map alone.
pub fn error_map<'a>(env: Env<'a>, error: &Error) -> Term<'a> {
    error_map_with(env, error, atoms::undefined())
}

/// The map of [`error_term_with`].
pub fn error_map_with<'a>(env: Env<'a>, error: &Error, absent: Atom) -> Term<'a> {
    // Kind names come from the core's fixed table, so no outside text becomes an atom.
    let kind = Atom::from_str(env, error.kind().name()).unwrap_or_else(|_| atoms::error());
    let pairs = [
        (atoms::kind(), kind.encode(env)),
        (atoms::message(), error.to_string().encode(env)),
        (atoms::operation(), error.operation().encode(env)),
        (atoms::resource(), optional(env, absent, error.resource())),
        (atoms::status(), optional(env, absent, error.status())),
        (atoms::code(), optional(env, absent, error.code())),
        (atoms::sqlstate(), optional(env, absent, error.sqlstate())),
        (atoms::position(), optional(env, absent, error.position())),
        (atoms::extra(), optional(env, absent, error.extra_json())),
        (atoms::node(), optional(env, absent, error.node())),
        (atoms::tries(), error.tries().encode(env)),
        (atoms::retryable(), error.is_retryable().encode(env)),
        (atoms::may_have_been_applied(), error.may_have_been_applied().encode(env)),
    ];
    map(env, pairs.map(|(name, value)| (name.encode(env), value)))
}

fn optional<'a>(env: Env<'a>, absent: Atom, value: Option<impl Encoder>) -> Term<'a> {
    value.map_or_else(|| absent.encode(env), |value| value.encode(env))
}
