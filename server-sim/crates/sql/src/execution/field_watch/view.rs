//! Finds the columns that a read names, and that no row of a view over `*` has.

use super::hints::Candidates;
use super::{MAX_WARNINGS, MISSING_FIELD};
use crate::operators::view_rows::Source;
use hstream_query::engine::Query;
use std::ops::ControlFlow;

/// Returns the warnings as failures that affect no row.
///
/// The first `listed` of the `columns` are those of the view, and the others are the further names of the statement.
/// `needed` marks the columns that it reads, and `aliases` are its result columns.
pub(crate) fn missing_in_view(
    query: &Query,
    rows: &dyn Source,
    (columns, listed): (&[&str], usize),
    (needed, aliases): (&[bool], &[String]),
) -> Vec<(&'static str, u64, String)> {
    let named = columns.iter().zip(needed).skip(listed).filter(|(_, is_needed)| **is_needed);
    let missing: Vec<&str> = named.map(|(name, _)| *name).take(MAX_WARNINGS).collect();
    let Some(view) = query.sources.first().filter(|_| !missing.is_empty() && has_rows(rows, columns.len()))
    else {
        return Vec::new();
    };
    let candidates = Candidates {
        text: &query.text,
        fields: columns[..listed].to_vec(),
        aliases: aliases.iter().map(String::as_str).collect(),
        qualifiers: vec![view],
        other_source: None,
    };
    let message = |field| format!("no row of {view} has the column {field}{}", candidates.hint(field));
    missing.into_iter().map(|field| (MISSING_FIELD, 0, message(field))).collect()
}

fn has_rows(rows: &dyn Source, columns: usize) -> bool {
    let mut has_rows = false;
    let scanned = rows.scan(&vec![false; columns], &vec![None; columns], &mut |_| {
        has_rows = true;
        ControlFlow::Break(())
    });
    scanned.is_ok() && has_rows
}
