//! Explains to the users of unsupported tools why a statement has failed. They did not write that statement.

use crate::error::{Error, code};

const DUMP: &str =
    "Use the server's own backups, or SHOW CREATE for a definition and psql's \\copy for rows.";

/// The `application_name` that each tool sets, and the alternative to it.
const TOOLS: [(&str, &str); 4] = [
    ("pg_dump", DUMP),
    ("pg_dumpall", DUMP),
    (
        "postgres_fdw",
        "It needs transactions. A PostgreSQL sink keeps a copy of a view or a table in PostgreSQL.",
    ),
    ("dbt", "It needs schemas and transactions. Deploy views with CREATE OR REPLACE VIEW."),
];

pub(super) fn is_unsupported(application: &str) -> bool {
    TOOLS.iter().any(|(name, _)| *name == application)
}

/// Names the tool in an error about a missing feature.
pub(super) fn explain(application: &str, error: &mut Error) {
    // Class 42 has the errors for unknown syntax and names.
    let is_unknown = error.code.starts_with("42") && error.code != code::INSUFFICIENT_PRIVILEGE;
    if (is_unknown || matches!(error.code, code::FEATURE_NOT_SUPPORTED | code::ACTIVE_SQL_TRANSACTION))
        && !error.is_stale_plan
        && let Some((name, alternative)) = TOOLS.into_iter().find(|(name, _)| *name == application)
    {
        error.message = format!("HStreamDB does not support {name}: {}", error.message);
        error.hint = Some(alternative.into());
    }
}
