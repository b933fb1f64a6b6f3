//! Statements that create a query.

use super::definition::Definition;
use super::inputs::is_same_select;
use crate::error::{Class, Code, ServerError};
use crate::stream::StreamId;
use hstream_query::Engine;
use hstream_query::engine::{
    Cause, Context, Options, Query, QueryCreation, QueryTarget, ServerOptions, SqlError,
};
use hstreamdb_proto::sql_error::{Diagnosis, Fault, SqlState};
use std::time::Duration;

/// Default retention of a stream that is created for a query.
const DEFAULT_RETENTION: Duration = Duration::from_secs(7 * 24 * 3600);

/// A request to create a query.
#[derive(Debug, Clone)]
pub(crate) struct NewQuery {
    /// Name of the query, already validated.
    pub id: String,
    /// Its statement. A name that is taken is reported before an error in the statement, as on upstream servers.
    pub statement: Result<NewStatement, ServerError>,
}

/// A parsed statement that creates a query, with the namespace applied to its names.
#[derive(Debug, Clone)]
pub(crate) struct NewStatement {
    /// The text to store.
    pub sql: String,
    pub context: Context,
    pub query: Query,
    /// The name of the result stream or view.
    pub result: String,
    pub into: QueryTarget,
    pub options: Options,
    /// The options that the text lacks.
    pub server_options: ServerOptions,
    /// Whether `REFRESH` repeats a stored statement. The query then keeps the token that it runs with.
    pub is_refresh: bool,
    /// The prefix that the names have here, and lack in the text.
    pub namespace: String,
    or_replace: bool,
}

/// Converts an error of the engine for the client. It gets the class of its cause.
pub(crate) fn invalid_sql(error: &SqlError) -> ServerError {
    let with_stage = |default: SqlState| {
        let state = error.fault().state.unwrap_or(default);
        let detail = error.to_string();
        let diagnosis =
            Diagnosis { state, position: error.at, message_start: detail.len() - error.text.len() };
        ServerError::new(Class::InvalidQuerySql, detail).with_diagnosis(diagnosis)
    };
    let class = match Cause::of(error) {
        Some(Cause::Parse) => return with_stage(SqlState::SyntaxError),
        Some(Cause::Bind) | None => return with_stage(SqlState::InvalidStatement),
        Some(Cause::Version | Cause::Plan) => return with_stage(SqlState::Unsupported),
        Some(Cause::Evaluation) => return with_stage(SqlState::DataException),
        Some(Cause::Space) => return ServerError::plain(Code::ResourceExhausted, error.text.as_str()),
        Some(Cause::NoTable) => Class::TableNotFound,
        Some(Cause::DuplicateKey) => Class::DuplicateKey,
        Some(Cause::NotNull) => Class::NullViolation,
        Some(Cause::Cardinality) => Class::CardinalityViolation,
        Some(Cause::Memory) => Class::QueryOutOfMemory,
        Some(Cause::Limit) => Class::QueryLimitExceeded,
        Some(Cause::State) => Class::QueryStateUnreadable,
        Some(Cause::Release) => Class::QueryNeedsUpgrade,
        Some(Cause::Internal) => Class::QueryEngineFailed,
    };
    ServerError::new(class, error.text.as_str())
}

/// Converts a fault that has no stage.
pub(crate) fn invalid_value(why: &Fault) -> ServerError {
    ServerError::new(Class::InvalidQuerySql, &**why)
        .with_state(why.state.unwrap_or(SqlState::InvalidStatement))
}

/// Refuses a valid statement for a reason that the engine cannot see.
pub(crate) fn refused(text: String) -> ServerError {
    invalid_sql(&Cause::Plan.error(text))
}

/// Refuses a view or a table with the name of this one.
pub(crate) fn name_taken(view: &Definition) -> ServerError {
    let name = &view.result.name;
    match view.is_table {
        true => ServerError::explained(
            Class::ViewExists,
            format!("{name} is a table; change it with ALTER TABLE, or drop it first"),
        ),
        false => ServerError::new(Class::ViewExists, name.as_str()),
    }
}

/// Returns the replication factor, retention in seconds and shard count of a new result stream.
pub(crate) fn made_as(options: &Options) -> (Option<u32>, u32, u32) {
    let kept = options.duration.unwrap_or(DEFAULT_RETENTION);
    // Zero means unlimited, so a fraction of a second is rounded up.
    let kept = u32::try_from(kept.as_secs().max(u64::from(!kept.is_zero()))).unwrap_or(u32::MAX);
    (options.replicate, kept, options.shards.unwrap_or(1))
}

impl Definition {
    /// Returns the stream that the statement has created, if any, and the retention in seconds that it gave that
    /// stream.
    pub fn created_stream(&self, engine: &dyn Engine) -> Option<(StreamId, u32)> {
        match self.own_stream() {
            Some(own) => Some((own.stream, made_as(&self.parse(engine).ok()?.1).1)),
            None => Some((self.result.stream, self.result.made?.1)),
        }
    }
}

impl NewStatement {
    /// The caller handles `IF NOT EXISTS`.
    pub fn of(creation: QueryCreation, sql: &str, context: &Context, namespace: &str) -> NewStatement {
        let QueryCreation { into, name: mut result, mut query, mut options, or_replace, .. } = creation;
        for name in query.sources.iter_mut().chain([&mut result]).chain(&mut options.dead_letters) {
            name.insert_str(0, namespace);
        }
        let sql = sql.to_owned();
        let context = context.clone();
        let namespace = namespace.to_owned();
        NewStatement {
            sql,
            context,
            query,
            result,
            into,
            options,
            server_options: ServerOptions::default(),
            is_refresh: false,
            namespace,
            or_replace,
        }
    }

    /// The statement of a push query. Its result stream gets a hidden name later.
    pub fn of_push(query: Query, options: Options, sql: &str, context: Context) -> NewStatement {
        let sql = sql.to_owned();
        let result = String::new();
        let into = QueryTarget::NewStream;
        NewStatement {
            sql,
            context,
            query,
            result,
            into,
            options,
            server_options: ServerOptions::default(),
            is_refresh: false,
            namespace: String::new(),
            or_replace: false,
        }
    }

    pub fn with_options(mut self, server_options: ServerOptions) -> NewStatement {
        if server_options.keeps_records == Some(true) {
            self.options.duration = Some(Duration::ZERO);
        }
        NewStatement { server_options, ..self }
    }

    /// Returns whether this statement replaces that of `existing`.
    pub fn replaces(&self, existing: &Definition) -> bool {
        self.or_replace && self.creates_result_of(existing) && !existing.is_table
    }

    /// Returns whether this statement creates the stream, view or table that `existing` has created.
    pub fn creates_result_of(&self, existing: &Definition) -> bool {
        let is_same = match self.into {
            QueryTarget::Stream => false,
            QueryTarget::NewStream => existing.result.made.is_some(),
            QueryTarget::View => existing.is_view,
        };
        is_same && existing.result.name == self.result
    }

    /// Returns whether `stored` has the same `SELECT`, dialect and parameters.
    pub fn repeats(&self, engine: &dyn Engine, stored: &Definition) -> bool {
        stored.is_parsed_as(&self.context)
            && stored.parse(engine).is_ok_and(|(query, _)| is_same_select(&query, &self.query))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hstreamdb_proto::error_body::ErrorBody;

    #[test]
    fn each_cause_has_its_code_and_the_status_that_released_clients_expect() {
        for (error, code, name, detail) in [
            (
                SqlError { class: "Codegen", at: None, text: "x".into() },
                402,
                "InvalidQuerySql",
                "Codegen exception: x",
            ),
            (Cause::Plan.error("x"), 402, "InvalidQuerySql", "Plan exception: x"),
            (Cause::Evaluation.error("x"), 402, "InvalidQuerySql", "Evaluation exception: x"),
            (Cause::Memory.error("x"), 450, "QueryOutOfMemory", "x"),
            (Cause::Limit.error("x"), 451, "QueryLimitExceeded", "x"),
            (Cause::State.error("x"), 452, "QueryStateUnreadable", "x"),
            (Cause::Release.error("x"), 453, "QueryNeedsUpgrade", "x"),
            (Cause::Internal.error("x"), 454, "QueryEngineFailed", "x"),
        ] {
            let body = ErrorBody { error: code, message: name.into(), extra: detail.into() };
            assert_eq!(invalid_sql(&error).to_wire(), (Code::InvalidArgument, body.to_json()));
        }
    }
}
