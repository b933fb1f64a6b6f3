//! Finds the values of a database's JSON columns that a table cannot keep exactly.

use crate::logical::table::{TablePlan, field};
use crate::values::Value;
use hstreamdb_proto::parse::json_fields::{elements, members};
use std::collections::BTreeSet;

/// Adds the JSON columns for which a wrapped record has such a value. The record's depth has been checked.
pub(super) fn inexact_columns(
    plan: &TablePlan,
    record: &[u8],
    has_long_number: bool,
    found: &mut BTreeSet<String>,
) {
    let is_suspect = has_long_number || memchr::memmem::find(record, b"\"$").is_some();
    let Some(record) = is_suspect.then(|| std::str::from_utf8(record).ok()).flatten() else { return };
    let mut row = "";
    let _ = members(record, |name, value| row = if name == field::VALUE { value } else { row });
    let _ = members(row, |name, value| {
        let column = plan.json_columns().find(|column| column.accepts_name(name.as_bytes()));
        if let Some(column) = column.filter(|column| !found.contains(&column.name) && !is_exact(value)) {
            found.insert(column.name.clone());
        }
    });
}

fn is_exact(json: &str) -> bool {
    let mut are_exact = true;
    let mut has_label = false;
    let _ = match json.as_bytes().first() {
        Some(b'[') => elements(json, |element| are_exact = are_exact && is_exact(element)),
        Some(b'{') => members(json, |name, value| {
            (are_exact, has_label) = (are_exact && is_exact(value), has_label || name.starts_with('$'));
        }),
        Some(b'-' | b'0'..=b'9') => return is_exact_number(json),
        _ => Ok(()),
    };
    are_exact
        && (!has_label || Value::of_any_json(json).into_iter().any(|value| matches!(value, Value::Json(_))))
}

/// Whether a number is an integer of 64 bits, or has the digits of the shortest text of its float.
fn is_exact_number(number: &str) -> bool {
    let digits = |text: &str| {
        let digits = text.chars().take_while(|next| !matches!(next, 'e' | 'E')).filter(char::is_ascii_digit);
        String::from_iter(digits).trim_matches('0').to_owned()
    };
    number.parse::<i64>().is_ok()
        || number.parse::<u64>().is_ok()
        || number.parse::<f64>().is_ok_and(|float| digits(&format!("{float:e}")) == digits(number))
}
