//! Removes the values of source records from the errors and warnings of a read, for a caller with only `read-view`.
//!
//! A message can quote a record or a group that the view does not show. So messages are replaced, unless they are known
//! to be about the statement or the caller. Classes, SQLSTATEs, reasons and counts stay.

use crate::error::{Class, Code, Result, ServerError};
use crate::node_state::access::Access;
use crate::query::{Definition, ResultPage};
use hstream_query::engine::{Effect, Warning};

const HIDDEN: &str = "the details require the right to read the view's sources";

/// Applies to a statement that reads a view whose sources its caller may not read.
#[derive(Debug, Clone)]
pub(super) struct Redaction {
    /// The names of such views.
    views: String,
}

impl Redaction {
    pub(super) fn of<'d>(
        node: &Access,
        views: impl IntoIterator<Item = &'d Definition>,
    ) -> Option<Redaction> {
        let caller = node.caller();
        let hidden =
            views.into_iter().filter(|view| !caller.rights().are_all() && view.check_read(caller).is_err());
        let names = Vec::from_iter(hidden.map(|view| view.result.name.as_str()));
        (!names.is_empty()).then(|| Redaction { views: names.join(", ") })
    }

    pub(super) fn page(&self, page: Result<ResultPage>) -> Result<ResultPage> {
        let mut page = page.map_err(|error| self.error(error))?;
        page.warnings.iter_mut().for_each(|warning| self.warning(warning));
        Ok(page)
    }

    pub(super) fn error(&self, error: ServerError) -> ServerError {
        let diagnosis = error.diagnosis();
        // Only the parser and the binder give positions, and they see no rows.
        if diagnosis.position.is_some()
            || matches!(
                error.class(),
                Some(Class::PermissionDenied | Class::ViewNotFound | Class::WrongServer)
            )
        {
            return error;
        }
        let outcome = match error.code() {
            Code::Unavailable => "is not possible now, so try again".to_owned(),
            _ => format!("has failed with SQLSTATE {}", diagnosis.state.code()),
        };
        let text = format!("the read of view {} {outcome}; {HIDDEN}", self.views);
        let redacted = match error.class() {
            Some(class) => ServerError::explained(class, text),
            None => ServerError::plain(error.code(), text),
        };
        let redacted = redacted.with_state(diagnosis.state);
        match error.hint() {
            Some(hint) => redacted.with_hint(hint),
            None => redacted,
        }
    }

    fn warning(&self, warning: &mut Warning) {
        let effect = match (warning.effect(), warning.rows) {
            (Effect::Stale | Effect::Stopped | Effect::Previous, _) => "may be out of date".to_owned(),
            (Effect::Advice | Effect::UtcDates, 0) => "has a warning".to_owned(),
            (_, 0) => "may lack rows".to_owned(),
            (_, 1) => "lacks, or has NULL for, 1 row".to_owned(),
            (_, rows) => format!("lacks, or has NULL for, {rows} rows"),
        };
        warning.message = format!("the read of view {} {effect} ({}); {HIDDEN}", self.views, warning.reason);
        warning.subject.clear();
    }
}
