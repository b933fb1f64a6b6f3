//! Kills, overlapping runs and redelivery, in a directory.

use super::{
    duckdb::query,
    lake::{
        confirmed, deliver_with_kills, names_below, numbers, numbers_below, numbers_catalog, send, take_files,
    },
};
use crate::support::{Setup, catalog};
use serde_json::json;
use std::io::BufRead as _;

#[test]
fn an_earlier_run_cannot_publish_after_a_later_one_has_started() {
    let mut setup = Setup::of_type("files", json!({"format": "jsonl", "file_age": "100ms"}));
    let (mut earlier, mut input, output) = setup.start(&numbers_catalog());
    let mut lines = output.lines().map(Result::unwrap);
    send(&mut input, &numbers(0..10));
    assert_eq!(confirmed(&lines.next().unwrap()), Some(10));

    setup.config = json!({"format": "jsonl"});
    setup.write_all(&numbers_catalog(), &numbers(0..30));
    send(&mut input, &numbers(10..40));
    let failure = lines.next().unwrap();
    assert!(failure.contains("has taken over") && failure.contains("transient_error"), "{failure}");
    assert_eq!(earlier.wait().unwrap().code(), Some(1));
    assert_eq!(numbers_below(&setup.file("users")), Vec::from_iter(0..30));
}

#[test]
fn each_connector_and_each_reset_writes_the_records_once() {
    let mut setup = Setup::of_type("files", json!({"format": "jsonl"}));
    let mut copies = |connector: &str, generation: u64| {
        setup.environment = vec![("HSTREAM_CONNECTOR_ID".to_owned(), connector.to_owned())];
        let outcome = setup.write(&catalog(json!({}), json!({"generation_id": generation})), &numbers(0..10));
        (outcome.code.unwrap(), numbers_below(&setup.file("users")).len() / 10)
    };
    assert_eq!([copies("a", 1), copies("a", 1)], [(0, 1); 2]);
    assert_eq!([copies("b", 1), copies("a", 1), copies("b", 1)], [(0, 2); 3]);
    assert_eq!([copies("a", 2), copies("a", 2)], [(0, 3); 2]);
    assert_eq!(copies("a", 1), (1, 3), "a run from before the reset");
}

#[test]
fn removing_the_manifest_overwrites_no_file() {
    let setup = Setup::of_type("files", json!({"format": "jsonl"}));
    setup.write_all(&numbers_catalog(), &numbers(0..10));
    std::fs::remove_dir_all(setup.file("_hstream")).unwrap();
    setup.write_all(&numbers_catalog(), &numbers(10..20));
    assert_eq!(numbers_below(&setup.file("users")), Vec::from_iter(0..20));
}

/// Needs DuckDB.
mod system {
    use super::*;

    #[test]
    fn kills_neither_duplicate_nor_lose_records_while_a_loader_takes_the_files() {
        let setup = Setup::of_type("files", json!({"file_size": "1KB"}));
        let effective = deliver_with_kills(&setup, 5000, 25, || drop(take_files(&setup, None)));
        assert!(effective > 0);
        let sql = "SELECT count(*), count(DISTINCT n), min(n), max(n) FROM '**/*.parquet'";
        assert_eq!(query(&take_files(&setup, None), [sql]), [["5000|5000|0|4999"]]);
        let left = names_below(&setup.file(""));
        assert_eq!(left.len(), 2, "only the manifest and its head stay: {left:?}");
    }
}
