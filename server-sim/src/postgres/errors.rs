//! Gives each server error its SQLSTATE and its position.

use crate::error::{Class, Code, ServerError};
use crate::node_state::access::is_no_shard;
use crate::statement::Diagnosis;
use hstream_pgwire::{Error, code};
use hstreamdb_proto::parse::sql;

/// Converts the error of a statement that has changed nothing.
pub(super) fn pg_error(error: &ServerError, sql: &str) -> Error {
    let detail = error.detail();
    if error.class() != Some(Class::InvalidQuerySql) {
        let state = sqlstate(error);
        let offset = (state == code::UNDEFINED_TABLE).then(|| relation_offset(sql, &detail)).flatten();
        return Error { offset, ..Error::new(state, message(error, detail)) };
    }
    let diagnosis = Diagnosis::of(&detail, sql);
    Error { offset: diagnosis.offset, ..Error::new(diagnosis.code, diagnosis.message) }
}

/// Finds the name of a missing relation. The engine takes it for an undeclared stream, and so reports no position.
fn relation_offset(text: &str, name: &str) -> Option<usize> {
    let after = |words: &[&str]| {
        let pairs = sql::code(text).zip(sql::code(text).skip(1));
        let mut starts =
            pairs.filter(|(word, _)| words.iter().any(|one| word.is(one))).map(|(_, next)| next.start);
        starts.find(|start| {
            sql::relation_name(&mut sql::code(&text[*start..]).peekable())
                .is_some_and(|found| found.eq_ignore_ascii_case(name))
        })
    };
    after(&["FROM", "JOIN", "INTO", "UPDATE"]).or_else(|| after(&[","]))
}

/// Converts the error of a change. A lost store or node, which has no class, leaves the outcome open.
pub(super) fn write_error(error: &ServerError, sql: &str) -> Error {
    if is_no_shard(error) {
        return Error::new(code::UNDEFINED_TABLE, "the stream was dropped during the statement");
    }
    let is_lost = matches!(
        error.code(),
        Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled | Code::Internal | Code::Unknown
    );
    if error.class().is_some() || !is_lost {
        return pg_error(error, sql);
    }
    Error::new(code::STATEMENT_COMPLETION_UNKNOWN, error.detail())
        .with_hint("The statement, or an earlier step of it, may have been applied. Check that before you repeat it.")
        .after_write()
}

fn sqlstate(error: &ServerError) -> &'static str {
    use Class::*;
    match (error.class(), error.code()) {
        (Some(StreamNotFound | ViewNotFound | TableNotFound | NonExistentStream | ShardNotFound), _) => {
            code::UNDEFINED_TABLE
        }
        (Some(StreamExists | ViewExists), _) => code::DUPLICATE_TABLE,
        (Some(InvalidStreamName | InvalidQueryId | InvalidViewId | InvalidConnectorName), _) => {
            code::INVALID_NAME
        }
        (Some(FoundSubscription | FoundAssociatedView), _) => code::DEPENDENT_OBJECTS_STILL_EXIST,
        // Released programs get these errors without a class.
        (None, Code::FailedPrecondition) if error.detail().ends_with(" CASCADE") => {
            code::DEPENDENT_OBJECTS_STILL_EXIST
        }
        (None, Code::AlreadyExists) => code::DUPLICATE_TABLE,
        (Some(DuplicateKey), _) => code::UNIQUE_VIOLATION,
        (Some(NullViolation), _) => code::NOT_NULL_VIOLATION,
        (Some(CardinalityViolation), _) => code::CARDINALITY_VIOLATION,
        (Some(QueryOutOfMemory), _) => code::OUT_OF_MEMORY,
        (Some(QueryLimitExceeded | InvalidRecordSize), _) => code::PROGRAM_LIMIT_EXCEEDED,
        (Some(QueryEngineFailed), _) => code::INTERNAL_ERROR,
        (Some(QueryNeedsUpgrade | InvalidSqlStatement), _) | (_, Code::Unimplemented) => {
            code::FEATURE_NOT_SUPPORTED
        }
        (Some(QueryStateUnreadable | DecodeHStreamRecordErr), _) | (_, Code::DataLoss) => {
            code::DATA_CORRUPTED
        }
        (Some(WrongServer), _) | (_, Code::Unavailable) => code::CANNOT_CONNECT_NOW,
        (_, Code::InvalidArgument | Code::OutOfRange) => code::INVALID_PARAMETER_VALUE,
        (_, Code::NotFound) => code::UNDEFINED_OBJECT,
        (_, Code::AlreadyExists) => code::DUPLICATE_OBJECT,
        (_, Code::PermissionDenied) => code::INSUFFICIENT_PRIVILEGE,
        (_, Code::Unauthenticated) => code::INVALID_AUTHORIZATION_SPECIFICATION,
        (_, Code::ResourceExhausted) => code::INSUFFICIENT_RESOURCES,
        // Not 40001, on which applications repeat the earlier statements of their transaction.
        (_, Code::FailedPrecondition | Code::Aborted) => code::OBJECT_NOT_IN_PREREQUISITE_STATE,
        (_, Code::Cancelled | Code::DeadlineExceeded) => code::QUERY_CANCELED,
        (_, Code::Ok | Code::Unknown | Code::Internal) => code::INTERNAL_ERROR,
    }
}

/// The detail of many classes is only a name, which this turns into a sentence.
fn message(error: &ServerError, detail: String) -> String {
    use Class::*;
    match error.class() {
        _ if detail.contains(' ') => detail,
        Some(StreamNotFound | ViewNotFound | TableNotFound) => {
            format!("relation \"{detail}\" does not exist")
        }
        Some(StreamExists | ViewExists) => format!("relation \"{detail}\" already exists"),
        Some(QueryNotFound) => format!("query \"{detail}\" does not exist"),
        Some(QueryExists) => format!("query \"{detail}\" already exists"),
        Some(ConnectorNotFound) => format!("connector \"{detail}\" does not exist"),
        Some(ConnectorExists) => format!("connector \"{detail}\" already exists"),
        _ => error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lost_call_leaves_the_outcome_of_a_change_open() {
        for (error, expected) in [
            (ServerError::plain(Code::Unavailable, "the node is down"), ("40003", true)),
            (ServerError::new(Class::ServerNotAvailable, "not applied"), ("57P03", false)),
            (crate::node_state::access::no_shard(7), ("42P01", false)),
            (ServerError::plain(Code::ResourceExhausted, "the disk is full"), ("53000", false)),
        ] {
            let converted = write_error(&error, "");
            assert_eq!((converted.code, converted.has_written), expected, "{error}");
        }
    }
}
