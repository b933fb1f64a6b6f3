//! Compares the manual's list of error codes with their definitions.

use hstreamdb_proto::api::ErrorCode;
use std::collections::BTreeSet;

/// Returns the codes in the first column of the table below a heading.
fn listed(heading: &str) -> BTreeSet<String> {
    let page = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/interfaces/errors.md");
    let page = std::fs::read_to_string(page).unwrap();
    let section = page.split("\n## ").find(|section| section.starts_with(heading)).unwrap();
    let cells = section.lines().filter_map(|line| line.strip_prefix("| ")?.split(" |").next());
    // Codes are in backticks, which the table's header has not.
    cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)).map(str::to_owned).collect()
}

/// Returns the text between `before` and `after` in each line of a source file that ends with `after`.
fn defined(source: &str, before: &str, after: &str) -> BTreeSet<String> {
    let values = source.lines().filter_map(|line| line.split_once(before)?.1.strip_suffix(after));
    values.map(str::to_owned).collect()
}

#[test]
fn the_manual_lists_each_error_code() {
    let mut codes = defined(include_str!("../src/error_body.rs"), ": i32 = ", ";");
    let upstream = (0..1000_i32).filter(|number| ErrorCode::try_from(*number).is_ok());
    codes.extend(upstream.map(|number| number.to_string()));
    assert_eq!(listed("Error codes"), codes);
}

#[test]
fn the_manual_lists_each_sqlstate() {
    assert_eq!(listed("SQLSTATE"), defined(include_str!("../src/sql_error/state.rs"), " = \"", "\","));
}
