//! Runs a change of rows for several sets of parameters, which share their appends or their commit.

use crate::error::{Class, ServerError};
use crate::node_state::access::Access;
use crate::postgres::errors::{pg_error, write_error};
use crate::postgres::failover::Failover;
use crate::postgres::reply::page;
use crate::query::{Action, Settings};
use crate::routing::call::Call;
use crate::statement::{Described, Options, Prepared, Reply};
use hstream_pgwire::{Error, Outcome, Page, Parameters, Result, code};
use hstream_query::engine::{ParameterSet, Repetition, TypedParameters, Verb};
use hstream_query::{Holder, StateMemory};
use hstreamdb_proto::sql_value::pg_type::PgType;

/// The limits of the sets that run together.
const MAX_SETS: usize = 1024;
const MAX_SET_BYTES: usize = 256 << 10;
/// A longer statement has enough rows by itself.
const MAX_GATHERED_SQL_BYTES: usize = 32 << 10;
/// An estimate of the memory for bound rows and their records, per byte of the statement and of its parameters.
const MEMORY_PER_BYTE: usize = 16;

/// Whether [`run_many`] runs this statement.
pub(in crate::postgres) fn changes_rows(action: &Action) -> bool {
    appended_rows(action).is_some() || matches!(action, Action::ChangeTable(_) | Action::AppendSelected(_))
}

/// The number of rows of an `INSERT … VALUES` into a stream.
fn appended_rows(action: &Action) -> Option<usize> {
    match action {
        Action::Insert { records, .. } => Some(records.len()),
        _ => None,
    }
}

/// Returns the outcomes of one or more leading sets, or the error of the first.
pub(in crate::postgres) async fn run_many(
    node: &Access,
    statement: &Described,
    sets: &[Parameters],
    types: &[&[Option<PgType>]],
    settings: Settings,
) -> Vec<Result<Outcome>> {
    let mut limit = if statement.sql.len() > MAX_GATHERED_SQL_BYTES { 1 } else { MAX_SETS };
    loop {
        let parameters = leading(statement, sets, types, limit);
        let count = parameters.sets.len();
        let text_bytes: usize =
            sets.iter().take(count).flatten().map(|value| size_of::<u64>() + value.text_bytes()).sum();
        let _memory = match reserve((statement.sql.len() + text_bytes) * MEMORY_PER_BYTE).await {
            Ok(memory) => memory,
            Err(error) => return vec![Err(error)],
        };
        match Box::pin(apply(node, statement, &parameters, settings, None)).await {
            Ok(reply) => return outcomes(statement, reply),
            // Nothing was stored, and the record may be that of a later set.
            Err(Failure::Run(error)) if count > 1 && error.class() == Some(Class::InvalidRecordSize) => {
                limit = count / 2
            }
            Err(failure) => {
                let mut error = failure.into_error(&statement.sql);
                if error.has_written && count > 1 {
                    error = error.with_detail(format!(
                        "The next {} statements may also have been applied.",
                        count - 1
                    ));
                }
                return vec![Err(error)];
            }
        }
    }
}

/// Takes at most `limit` leading sets, and at least one.
fn leading(
    statement: &Described,
    sets: &[Parameters],
    types: &[&[Option<PgType>]],
    limit: usize,
) -> TypedParameters {
    let mut bytes = 0;
    let fitting = sets.iter().take(limit).take_while(|set| {
        bytes += set.iter().map(|value| size_of_val(value) + value.text_bytes()).sum::<usize>();
        bytes <= MAX_SET_BYTES
    });
    let taken = sets.iter().zip(types).take(fitting.count().max(1)).map(|(values, types)| {
        let types = if **types == *statement.types { statement.types.clone() } else { (*types).into() };
        ParameterSet { types, values: values.clone() }
    });
    TypedParameters::new(Repetition::Statements, Vec::from_iter(taken))
}

/// Divides a reply among the sets that it covers.
fn outcomes(statement: &Described, reply: Reply) -> Vec<Result<Outcome>> {
    if reply.returned.as_ref().is_some_and(|returned| !statement.fits(&returned.columns)) {
        let text =
            "the rows were changed, but cannot be returned, because the table was altered at the same time";
        return vec![Err(Error::new(code::STATEMENT_COMPLETION_UNKNOWN, text).after_write())];
    }
    let mut counts = reply.counts();
    let mut all = page(reply);
    let mut rows = all.rows.into_iter();
    let mut outcomes = Vec::new();
    if counts.is_empty() {
        counts.push(0);
    }
    let is_truncate =
        matches!(&statement.action, Action::ChangeTable(change) if change.verb == Verb::Truncate);
    for count in counts {
        let rows = rows.by_ref().take(count as usize).collect();
        let warnings = std::mem::take(&mut all.warnings);
        let page = Page { rows, warnings, ..Page::default() };
        outcomes.push(Ok(Outcome { count: (!is_truncate).then_some(count), page, more: None }));
    }
    outcomes
}

/// The reason why a change has no reply.
pub(super) enum Failure {
    Bind(ServerError),
    ResultChanged,
    Run(ServerError),
}

impl Failure {
    pub(super) fn into_error(self, sql: &str) -> Error {
        match self {
            Failure::Bind(error) => pg_error(&error, sql),
            Failure::ResultChanged => Error::result_type_changed(),
            Failure::Run(error) => write_error(&error, sql),
        }
    }
}

/// Runs a change, and waits for the next owner if its table has none. The reply has one count for each statement.
/// `bound` is the statement with these parameters, if the caller has it already.
pub(super) async fn apply(
    node: &Access,
    statement: &Described,
    parameters: &TypedParameters,
    settings: Settings,
    mut bound: Option<Prepared>,
) -> Result<Reply, Failure> {
    let failover = Failover::begin();
    loop {
        let prepared = match bound.take() {
            Some(prepared) => prepared.for_caller(node),
            None => statement
                .bind(node, parameters, settings)
                .await
                .map_err(Failure::Bind)?
                .ok_or(Failure::ResultChanged)?,
        };
        let appended = match (appended_rows(prepared.action()), appended_rows(&statement.action)) {
            // A stream has replaced the table, so the rows of one set are unknown.
            (Some(_), None) => {
                Described::check_target(node, &statement.sql).await.map_err(Failure::Bind)?;
                return Err(Failure::ResultChanged);
            }
            (all, of_one) => all.zip(of_one),
        };
        let outcome = Box::pin(prepared.run(&Call::default(), Options::default())).await;
        match (outcome.and_then(|outcome| outcome.into_reply()), appended) {
            (Ok(reply), Some((all, of_one))) => {
                return Ok(reply.with_counts(vec![of_one as u64; all / of_one.max(1)]));
            }
            (Ok(reply), None) => return Ok(reply),
            (Err(error), _) if failover.retries(node, &error).await => {}
            (Err(error), _) => return Err(Failure::Run(error)),
        }
    }
}

/// Counts memory against the node's limit until the result is dropped.
pub(super) async fn reserve(bytes: usize) -> Result<StateMemory> {
    let mut memory = StateMemory::new(Holder::Write);
    memory.resize(bytes).await.map_err(|error| Error::new(code::OUT_OF_MEMORY, error.text))?;
    Ok(memory)
}
