//! NIFs for push queries. If the caller stops waiting, the next read returns its rows.

use crate::{
    client::ClientResource,
    errors::error_term,
    reader::give,
    reply::{ok, start},
    value::json_term,
};
use hstreamdb::{
    Error, ErrorKind,
    bindings::{CancelSafe, PushQuery, rows_of},
};
use rustler::{Encoder, Env, Resource, ResourceArc, Term};
use serde_json::Value as Json;
use std::time::Duration;

mod atoms {
    rustler::atoms! { ok, eof }
}

/// A push query on the Erlang heap; it ends with its last reference.
pub struct RowsResource(CancelSafe<PushQuery>);

#[rustler::resource_impl]
impl Resource for RowsResource {}

#[rustler::nif(schedule = "DirtyCpu")]
fn query<'a>(env: Env<'a>, client: ResourceArc<ClientResource>, sql: String) -> Term<'a> {
    let client = client.0.clone();
    start(env, async move { PushQuery::start(&client, &sql).await }, |env, query| {
        (atoms::ok(), ResourceArc::new(RowsResource(CancelSafe::new(query)))).encode(env)
    })
}

/// Replies with the available rows.
#[rustler::nif]
fn read_rows<'a>(env: Env<'a>, rows: ResourceArc<RowsResource>, timeout_ms: u64) -> Term<'a> {
    let query = rows.0.clone();
    // A timeout loses nothing: the next call returns the rows.
    let in_time = async move {
        tokio::time::timeout(Duration::from_millis(timeout_ms), query.read(u32::MAX)).await.map_err(|_| {
            Error::new(ErrorKind::Timeout, "read rows").with_message(format!("no row within {timeout_ms} ms"))
        })
    };
    give(env, in_time, |env, handed| match handed.result() {
        Ok([]) => atoms::eof().encode(env),
        Ok(batches) => match rows_of(batches) {
            Ok(rows) => {
                let rows: Vec<_> = rows.into_iter().map(|row| json_term(env, Json::Object(row))).collect();
                (atoms::ok(), rows).encode(env)
            }
            Err(error) => error_term(env, &error),
        },
        Err(error) => error_term(env, error),
    })
}

#[rustler::nif]
fn close_query<'a>(env: Env<'a>, rows: ResourceArc<RowsResource>) -> Term<'a> {
    let query = rows.0.clone();
    let close = async move {
        query.close();
        query.source().close().await
    };
    start(env, close, ok)
}
