//! NIFs for queries. If the caller stops waiting, the next read returns its rows.

use crate::{
    binaries::Names,
    client::ClientResource,
    errors::error_term,
    parameters::Given,
    reply::{Reply, ok, runtime, start, start_within},
    report::{Fields, fields_term},
    row_values::typed_term,
};
use hstreamdb::{
    Error, ErrorKind, PayloadKind, ReceivedBatch, Result,
    bindings::{CancelToken, PendingDelivery, QueryDelivery, typed_payload, typed_rows_of},
    query::QueryWarning,
};
use rustler::{Binary, Encoder, Env, LocalPid, Monitor, NifUnitEnum, Resource, ResourceArc, Term};
use std::time::Duration;

mod atoms {
    rustler::atoms! { ok, eof, warnings }
}

/// A query on the Erlang heap. It ends with its last reference or its owner, even if a read is still waiting.
pub struct RowsResource {
    query: QueryDelivery,
}

#[rustler::resource_impl]
impl Resource for RowsResource {
    const IMPLEMENTS_DOWN: bool = true;

    fn down<'a>(&'a self, _: Env<'a>, _: LocalPid, _: Monitor) {
        self.close_in_background();
    }

    fn destructor(self, _: Env<'_>) {
        self.close_in_background();
    }
}

impl RowsResource {
    fn closing(&self) -> impl Future<Output = Result<()>> + Send + use<> {
        let query = self.query.clone();
        async move { query.close().await }
    }

    fn close_in_background(&self) {
        if let Ok(runtime) = runtime() {
            // If the removal fails, the core retries it when the query is dropped.
            runtime.spawn(&CancelToken::new(), self.closing(), drop);
        }
    }
}

/// The function of `hstreamdb` that runs a statement.
#[derive(Clone, Copy, PartialEq, Eq, NifUnitEnum)]
enum SqlCall {
    Query,
    Select,
    Execute,
}

#[rustler::nif(schedule = "DirtyCpu")]
fn query<'a>(
    env: Env<'a>,
    client: ResourceArc<ClientResource>,
    sql: String,
    parameters: Term<'a>,
    call: SqlCall,
    timeout_ms: Option<u64>,
) -> Term<'a> {
    let client = client.0.clone();
    let given = Given::of(parameters);
    let starting = async move {
        let parameters = given.encode()?;
        match call {
            SqlCall::Execute => QueryDelivery::execute(&client, &sql, &parameters).await,
            _ => QueryDelivery::open(&client, &sql, &parameters, call == SqlCall::Select).await,
        }
    };
    start_within(env, timeout_ms.map(Duration::from_millis), starting, move |env, query| {
        (atoms::ok(), ResourceArc::new(RowsResource { query })).encode(env)
    })
}

/// Closes the query when the process exits.
#[rustler::nif]
fn own_query(env: Env<'_>, rows: ResourceArc<RowsResource>, owner: LocalPid) -> Term<'_> {
    if rows.monitor(Some(env), &owner).is_none() {
        rows.close_in_background();
    }
    ok(env, ())
}

/// Replies with the available rows, or with `warnings` if there are new ones to take first.
#[rustler::nif]
fn read_rows<'a>(env: Env<'a>, rows: ResourceArc<RowsResource>, timeout_ms: u64) -> Term<'a> {
    let runtime = match runtime() {
        Ok(runtime) => runtime,
        Err(error) => return error_term(env, &error),
    };
    let query = rows.query.clone();
    // A timeout loses nothing: the next call returns the rows.
    let in_time = async move {
        tokio::time::timeout(Duration::from_millis(timeout_ms), query.read()).await.map_err(|_| {
            Error::new(ErrorKind::Timeout, "read rows").with_message(format!("no row within {timeout_ms} ms"))
        })
    };
    let (reply, tag) = Reply::new(env);
    runtime.spawn(&CancelToken::new(), in_time, move |result| match result {
        Ok(Some(handed)) => reply.hand(handed, rows_term),
        Ok(None) => _ = reply.answer(|env| atoms::warnings().encode(env)),
        Err(error) => _ = reply.answer(move |env| error_term(env, &error)),
    });
    tag
}

fn rows_term<'a>(env: Env<'a>, handed: &PendingDelivery) -> Term<'a> {
    let terms = |batches: &[ReceivedBatch]| -> Result<Vec<_>> {
        let names = &mut Names::new(env);
        Ok(typed_rows_of(batches)?.into_iter().map(|row| typed_term(env, names, row)).collect())
    };
    match handed.result().map_err(Clone::clone).and_then(terms) {
        Ok(rows) if rows.is_empty() => atoms::eof().encode(env),
        Ok(rows) => (atoms::ok(), rows).encode(env),
        Err(error) => error_term(env, &error),
    }
}

fn warning_terms(env: Env<'_>, warnings: Vec<QueryWarning>) -> Vec<Term<'_>> {
    let fields = |warning: QueryWarning| -> Fields {
        vec![
            ("reason", warning.reason.into()),
            ("rows", warning.rows.into()),
            ("message", warning.message.into()),
        ]
    };
    warnings.into_iter().map(|warning| fields_term(env, fields(warning))).collect()
}

/// Returns `{Columns, Warnings, Progress}`. The last is `nil` unless the query reads stored records.
#[rustler::nif(schedule = "DirtyCpu")]
fn query_info(env: Env<'_>, rows: ResourceArc<RowsResource>) -> Term<'_> {
    let query = rows.query.query();
    let progress = query.progress().map(|read| (read.records, read.bytes, read.total_records));
    (query.columns(), warning_terms(env, query.warnings()), progress).encode(env)
}

#[rustler::nif]
fn row_count(rows: ResourceArc<RowsResource>) -> Option<u64> {
    rows.query.query().row_count()
}

/// Returns the warnings that no earlier call has returned.
#[rustler::nif]
fn take_warnings(env: Env<'_>, rows: ResourceArc<RowsResource>) -> Term<'_> {
    warning_terms(env, rows.query.take_warnings()).encode(env)
}

/// Returns an error if the result has no end.
#[rustler::nif]
fn check_finite(env: Env<'_>, rows: ResourceArc<RowsResource>) -> Term<'_> {
    rows.query.check_finite().map_or_else(|error| error_term(env, &error), |()| ok(env, ()))
}

#[rustler::nif]
fn close_query<'a>(env: Env<'a>, rows: ResourceArc<RowsResource>) -> Term<'a> {
    start(env, rows.closing(), ok)
}

/// Decodes a payload to a row. Runs on the runtime, because deep nesting could overflow a scheduler's stack.
#[rustler::nif(schedule = "DirtyCpu")]
fn payload_row<'a>(env: Env<'a>, payload: Binary<'a>, is_hrecord: bool) -> Term<'a> {
    let kind = if is_hrecord { PayloadKind::HRecord } else { PayloadKind::Raw };
    let payload = payload.to_vec();
    start(env, async move { typed_payload(kind, &payload) }, |env, row| {
        (atoms::ok(), typed_term(env, &mut Names::new(env), row)).encode(env)
    })
}
