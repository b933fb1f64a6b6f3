//! Gives each server error its SQLSTATE and its position.

use crate::error::{Class, Code, ServerError};
use hstream_pgwire::{Error, code};
use hstreamdb_proto::parse::sql;
use hstreamdb_proto::sql_error::SqlState;

/// Converts the error of a statement that has changed nothing.
pub(super) fn pg_error(error: &ServerError, sql: &str) -> Error {
    let diagnosis = error.diagnosis();
    let missing_relation = if diagnosis.state == SqlState::UndefinedTable { error.subject() } else { None };
    let offset = diagnosis.offset_in(sql).or_else(|| relation_offset(sql, &missing_relation?));
    let hint = error.hint().map(Box::from);
    let has_written = error.has_written();
    let converted = Error { offset, hint, has_written, ..Error::new(diagnosis.state.code(), message(error)) };
    error.violation().into_iter().fold(converted, Error::with_violation)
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
    if error.code() == Code::Unavailable && error.diagnosis().state == SqlState::UndefinedTable {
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

/// Turns the subject of an error into a sentence, unless the error has one.
fn message(error: &ServerError) -> String {
    use Class::*;
    let Some(name) = error.subject() else { return error.sentence() };
    match error.class() {
        Some(StreamNotFound | ViewNotFound) => format!("relation \"{name}\" does not exist"),
        Some(StreamExists | ViewExists) => format!("relation \"{name}\" already exists"),
        Some(QueryNotFound) => format!("query \"{name}\" does not exist"),
        Some(QueryExists) => format!("query \"{name}\" already exists"),
        Some(ConnectorNotFound) => format!("connector \"{name}\" does not exist"),
        Some(ConnectorExists) => format!("connector \"{name}\" already exists"),
        _ => error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_with_a_space_gets_a_sentence_and_a_position() {
        let sql = r#"INSERT INTO "order items" VALUES (1)"#;
        let missing = pg_error(&ServerError::new(Class::StreamNotFound, "order items"), sql);
        assert_eq!(&*missing.message, r#"relation "order items" does not exist"#);
        assert_eq!(missing.offset, Some(12));
        let explained = pg_error(&ServerError::explained(Class::StreamExists, "t is a table"), sql);
        assert_eq!(&*explained.message, "t is a table");
    }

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
