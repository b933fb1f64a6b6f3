//! The error of a failed check.

use crate::error::{Class, ServerError};
use hstreamdb_proto::sql_error::SqlState;

/// The statement was not applied.
pub(super) fn refusal(state: SqlState, message: impl Into<String>) -> ServerError {
    ServerError::new(Class::InvalidQuerySql, message.into()).with_state(state)
}
