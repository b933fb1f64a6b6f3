//! Finds the causes of the errors and warnings that a node of release 0.8 sends as text.
//!
//! Like [`released`], this file is frozen. It goes away with the support for such nodes.

use crate::error::{Class, Code, ServerError};
use hstream_query::internal::{Effect, Warning};
use hstreamdb_proto::sql_error::{Diagnosis, SqlState, released};

/// Returns `None` if the class of the error tells its cause.
pub(super) fn diagnosis(error: &ServerError) -> Option<Diagnosis> {
    let detail = error.detail();
    Some(match (error.class(), error.code()) {
        (Some(Class::InvalidQuerySql), _) => released::diagnosis(&detail),
        (None, Code::FailedPrecondition) if detail.ends_with(" CASCADE") => {
            Diagnosis::of(SqlState::DependentObjects)
        }
        (None, Code::Unavailable)
            if detail.starts_with("shard ") && detail.ends_with(" is not found; nothing was stored") =>
        {
            Diagnosis::of(SqlState::UndefinedTable)
        }
        _ => return None,
    })
}

/// Decodes a warning of a view read, which is the only kind of read that another node runs.
pub(super) fn effect(Warning { reason, message, .. }: &Warning) -> Effect {
    let is_of_table = message.starts_with("table ");
    match reason.as_str() {
        _ if message.starts_with("an expression of this SELECT failed") => Effect::OwnFailure,
        "terminated" | "aborted" => Effect::Stopped,
        "paused" | "stalled" | "waiting" | "full" | "source" => Effect::Stale,
        "copying" | "catching_up" | "stale" | "failed" => Effect::Stale,
        "gone" if is_of_table || message.ends_with("rebuilds it from its tables") => Effect::Incomplete,
        "incomplete" if !message.contains(" reads view ") => Effect::Incomplete,
        _ if is_of_table && message.contains("to get these rows, correct the values") => Effect::Incomplete,
        _ => Effect::Advice,
    }
}
