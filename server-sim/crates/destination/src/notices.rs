//! Tells the runtime which table a stream goes to, and which values were not stored as they came.

use crate::{catalog::Stream, policy::Options};
use hstream_airbyte::{
    failure::{FailureKind, Result},
    output,
};
use serde_json::{Value, json};

/// Sends a TARGET message. `id` changes when the table is dropped and created again. It is `None` if there is no table.
/// It is empty if nothing identifies the table. `timeline` changes when the database may have lost commits.
pub fn send_target(stream: &Stream, id: Option<&str>, is_empty: bool, timeline: Option<&str>) -> Result<()> {
    output::send_json(&target(stream, id, is_empty, timeline))
}

/// Returns the message of [`send_target`].
pub fn target(stream: &Stream, id: Option<&str>, is_empty: bool, timeline: Option<&str>) -> Value {
    let target = json!({"stream_descriptor": stream.descriptor(), "id": id, "is_empty": is_empty, "timeline": timeline});
    json!({"type": "TARGET", "target": target})
}

/// Returns the result of checking one table. If the other tables would go on without it, a failure is only a warning.
pub fn tolerate(options: &Options, stream: &Stream, checked: Result<()>) -> Result<()> {
    match checked {
        Err(failure)
            if options.runtime.mirror && options.runtime.continues && failure.kind == FailureKind::Config =>
        {
            output::warn(&format!("table {stream}"), &failure.message)
        }
        other => other,
    }
}

/// Warns during the check of a mirror that records do not tell JSON's null from NULL.
pub fn warn_of_json_nulls(streams: &[Stream]) -> Result<()> {
    let mut names = Vec::new();
    for stream in streams {
        let columns = stream.declaration.columns.iter();
        let affected =
            columns.filter(|column| !column.is_not_null() && stream.documents.contains(&column.name));
        names.extend(affected.map(|column| format!("{}.{}", stream.name, column.name)));
    }
    if names.is_empty() {
        return Ok(());
    }
    output::warn(
        "JSON nulls",
        &format!("the JSON value null is copied as NULL in columns that allow both: {}", names.join(", ")),
    )
}

/// Repeats the source's first notes during the check of a mirror. Its other warnings must fit too.
pub fn warn_of_comparisons(streams: &[Stream]) -> Result<()> {
    const MAX_NOTES: usize = 16;
    let notes = streams.iter().flat_map(|stream| {
        stream.declaration.notes.iter().map(move |note| format!("table {stream}: {note}"))
    });
    notes.take(MAX_NOTES).try_for_each(|note| output::warn(&note, &note))
}

/// Counts of one transaction.
#[derive(Debug, Default)]
pub struct Notices {
    /// Characters that the database cannot store.
    pub replaced: u64,
    /// Updates with unchanged columns whose row was not in the table.
    pub without_row: u64,
}

impl Notices {
    /// Logs a warning for each count that is not zero, and resets it.
    pub fn send(&mut self, database: &str, table: &str) -> Result<()> {
        let Notices { replaced, without_row } = std::mem::take(self);
        if replaced > 0 {
            let note = format!(
                "{replaced} characters that {database} cannot hold (NUL, halves of surrogate pairs) were written to {table} as U+FFFD"
            );
            output::log("WARN", &note)?;
        }
        if without_row > 0 {
            let note = format!(
                "{without_row} updates left out unchanged values, but {table} did not have their rows; these values are now \
                 NULL, or the row is still missing if its column is NOT NULL"
            );
            output::log("WARN", &note)?;
        }
        Ok(())
    }
}
