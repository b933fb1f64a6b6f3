//! Runs management calls by their names in the core's table.

use crate::{
    client::ClientResource,
    errors::error_term,
    options::whole,
    reply::start,
    value::{value_from, value_term},
};
use hstreamdb::bindings::Value;
use rustler::{Atom, Encoder, Env, NifResult, ResourceArc, Term};
use std::time::Duration;

mod atoms {
    rustler::atoms! { ok }
}

/// Runs a call. With `total_ms` 0, the client's timeouts apply. Uses a dirty scheduler because arguments may be large.
#[rustler::nif(schedule = "DirtyCpu")]
fn call<'a>(
    env: Env<'a>,
    client: ResourceArc<ClientResource>,
    name: Atom,
    arguments: Vec<(Term<'a>, Term<'a>)>,
    total_ms: u64,
) -> NifResult<Term<'a>> {
    let name = name.to_term(env).atom_to_string()?;
    let mut given = Vec::with_capacity(arguments.len());
    for (argument, term) in arguments {
        let Ok(Value::Text(argument)) = value_from(argument) else { return Err(rustler::Error::BadArg) };
        match value_from(term) {
            Ok(options) if argument == "options" => given.push((argument, whole(options))),
            Ok(value) => given.push((argument, value)),
            Err(error) => return Ok(error_term(env, &error.with_resource(name))),
        }
    }
    let timeout = (total_ms > 0).then(|| Duration::from_millis(total_ms));
    let call = match client.0.prepare_call(timeout, &name, given) {
        Ok(call) => call,
        Err(error) => return Ok(error_term(env, &error)),
    };
    Ok(start(env, call, |env, answer| match answer {
        Value::Null => atoms::ok().encode(env),
        answer => (atoms::ok(), value_term(env, answer)).encode(env),
    }))
}
