//! Errors and notices, with PostgreSQL's fields.

use hstreamdb_proto::sql_error::Violation;
use std::fmt;

pub type Result<T, E = Error> = std::result::Result<T, E>;

/// An error or a warning as the client receives it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Error {
    /// The SQLSTATE.
    pub code: &'static str,
    pub message: String,
    pub detail: Option<Box<str>>,
    pub hint: Option<Box<str>>,
    /// The operation that failed, such as a line of `COPY`.
    pub context: Option<Box<str>>,
    /// The subject of a constraint error.
    pub violation: Option<Box<Violation>>,
    /// The offset in the statement in bytes, from 0. The connection converts it to characters.
    pub offset: Option<usize>,
    /// Whether the connection closes after the error.
    pub is_fatal: bool,
    /// Whether the failed statement has stored something, or may have.
    pub has_written: bool,
    /// Whether it is [`Error::result_type_changed`].
    pub is_stale_plan: bool,
}

impl Error {
    pub fn new(code: &'static str, message: impl Into<String>) -> Error {
        Error {
            code,
            message: message.into(),
            detail: None,
            hint: None,
            context: None,
            violation: None,
            offset: None,
            is_fatal: false,
            has_written: false,
            is_stale_plan: false,
        }
    }

    pub fn with_detail(self, detail: impl Into<Box<str>>) -> Error {
        Error { detail: Some(detail.into()), ..self }
    }

    pub fn with_hint(self, hint: impl Into<Box<str>>) -> Error {
        Error { hint: Some(hint.into()), ..self }
    }

    pub fn with_context(self, context: impl Into<Box<str>>) -> Error {
        Error { context: Some(context.into()), ..self }
    }

    pub fn with_violation(self, mut violation: Violation) -> Error {
        Error { detail: violation.detail.take().map(Box::from), violation: Some(violation.into()), ..self }
    }

    pub fn at(self, offset: usize) -> Error {
        Error { offset: Some(offset), ..self }
    }

    pub fn fatal(self) -> Error {
        Error { is_fatal: true, ..self }
    }

    pub fn after_write(self) -> Error {
        Error { has_written: true, ..self }
    }

    /// The error of a prepared statement whose columns have changed. Drivers recognize it, and prepare again.
    pub fn result_type_changed() -> Error {
        Error {
            is_stale_plan: true,
            ..Error::new(code::FEATURE_NOT_SUPPORTED, "cached plan must not change result type")
        }
    }

    /// Converts the offset to characters of `text`, in which the statement begins at the byte `start`.
    pub(crate) fn in_characters(self, text: &str, start: usize) -> Error {
        let before = self.offset.and_then(|offset| text.get(..start + offset));
        Error { offset: before.map(|before| before.chars().count()), ..self }
    }

    /// Removes an offset that refers to another text than the client's current one.
    pub(crate) fn without_offset(self) -> Error {
        Error { offset: None, ..self }
    }

    pub(crate) fn protocol(message: impl Into<String>) -> Error {
        Error::new(code::PROTOCOL_VIOLATION, message)
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (SQLSTATE {})", self.message, self.code)
    }
}

impl std::error::Error for Error {}

/// SQLSTATE codes, named as in appendix A of PostgreSQL's manual.
pub mod code {
    pub const WARNING: &str = "01000";
    pub const CONNECTION_FAILURE: &str = "08006";
    pub const PROTOCOL_VIOLATION: &str = "08P01";
    pub const FEATURE_NOT_SUPPORTED: &str = "0A000";
    pub const CARDINALITY_VIOLATION: &str = "21000";
    pub const STRING_DATA_RIGHT_TRUNCATION: &str = "22001";
    pub const NUMERIC_VALUE_OUT_OF_RANGE: &str = "22003";
    pub const INVALID_DATETIME_FORMAT: &str = "22007";
    pub const DATETIME_FIELD_OVERFLOW: &str = "22008";
    pub const CHARACTER_NOT_IN_REPERTOIRE: &str = "22021";
    pub const INVALID_PARAMETER_VALUE: &str = "22023";
    pub const INVALID_TEXT_REPRESENTATION: &str = "22P02";
    pub const INVALID_BINARY_REPRESENTATION: &str = "22P03";
    pub const BAD_COPY_FILE_FORMAT: &str = "22P04";
    pub const NOT_NULL_VIOLATION: &str = "23502";
    pub const UNIQUE_VIOLATION: &str = "23505";
    pub const ACTIVE_SQL_TRANSACTION: &str = "25001";
    pub const READ_ONLY_SQL_TRANSACTION: &str = "25006";
    pub const NO_ACTIVE_SQL_TRANSACTION: &str = "25P01";
    pub const IN_FAILED_SQL_TRANSACTION: &str = "25P02";
    pub const IDLE_IN_TRANSACTION_SESSION_TIMEOUT: &str = "25P03";
    pub const INVALID_SQL_STATEMENT_NAME: &str = "26000";
    pub const INVALID_AUTHORIZATION_SPECIFICATION: &str = "28000";
    pub const INVALID_PASSWORD: &str = "28P01";
    pub const DEPENDENT_OBJECTS_STILL_EXIST: &str = "2BP01";
    pub const INVALID_CURSOR_NAME: &str = "34000";
    pub const INVALID_SAVEPOINT_SPECIFICATION: &str = "3B001";
    pub const STATEMENT_COMPLETION_UNKNOWN: &str = "40003";
    pub const INSUFFICIENT_PRIVILEGE: &str = "42501";
    pub const SYNTAX_ERROR: &str = "42601";
    pub const INVALID_NAME: &str = "42602";
    pub const DUPLICATE_COLUMN: &str = "42701";
    pub const UNDEFINED_COLUMN: &str = "42703";
    pub const UNDEFINED_OBJECT: &str = "42704";
    pub const DUPLICATE_OBJECT: &str = "42710";
    pub const DATATYPE_MISMATCH: &str = "42804";
    pub const WRONG_OBJECT_TYPE: &str = "42809";
    pub const UNDEFINED_TABLE: &str = "42P01";
    pub const UNDEFINED_PARAMETER: &str = "42P02";
    pub const DUPLICATE_CURSOR: &str = "42P03";
    pub const DUPLICATE_PREPARED_STATEMENT: &str = "42P05";
    pub const DUPLICATE_TABLE: &str = "42P07";
    pub const INSUFFICIENT_RESOURCES: &str = "53000";
    pub const OUT_OF_MEMORY: &str = "53200";
    pub const TOO_MANY_CONNECTIONS: &str = "53300";
    pub const PROGRAM_LIMIT_EXCEEDED: &str = "54000";
    pub const OBJECT_NOT_IN_PREREQUISITE_STATE: &str = "55000";
    pub const CANT_CHANGE_RUNTIME_PARAM: &str = "55P02";
    pub const QUERY_CANCELED: &str = "57014";
    pub const ADMIN_SHUTDOWN: &str = "57P01";
    pub const CANNOT_CONNECT_NOW: &str = "57P03";
    pub const IDLE_SESSION_TIMEOUT: &str = "57P05";
    pub const INTERNAL_ERROR: &str = "XX000";
    pub const DATA_CORRUPTED: &str = "XX001";
}
