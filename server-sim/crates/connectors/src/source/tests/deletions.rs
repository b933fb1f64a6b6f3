//! Tests of the setting `delete_missing_rows`.

use super::*;
use crate::definition::Definition;
use crate::registry::ConnectorKind;
use hstream_records::encoder::{Batch, Header, NewRecord};
use hstream_store::{Expect, LogStore as _};

/// A full-refresh stream with a key.
const ITEMS: &str = r#"{"name":"items","json_schema":{},"supported_sync_modes":["full_refresh"],"source_defined_primary_key":[["id"]]}"#;
const COMPLETE: &str = "status items COMPLETE";
const ERROR_LINE: &str = r#"echo '{"type":"LOG","log":{"level":"ERROR","message":"the page is not JSON"}}'"#;

async fn harness() -> Harness {
    let mut harness = Harness::new().await;
    harness.settings.delete_missing_rows = true;
    harness
}

/// Returns a script that sends the rows with these ids, and then runs `end`.
fn rows(ids: &str, end: &str) -> String {
    format!(r#"for id in {ids}; do record items "{{\"n\":0,\"id\":$id}}"; done; {end}"#)
}

/// Runs the source, and returns the keys that it has deleted, in sorted order, and its warnings.
async fn deleted_by(harness: &mut Harness, offers: &str, read: &str) -> (Vec<String>, String) {
    let started = harness.start(offers, read);
    let progress = started.progress.clone();
    let _ = started.end().await;
    let run = harness.runs.to_string();
    let mut keys = Vec::new();
    for record in harness.records("items").await {
        let header = record.header.unwrap();
        let data: Value = serde_json::from_slice(&record.payload).unwrap();
        if header.attributes.get("airbyte_sync_id") == Some(&run) && data["_ab_cdc_deleted_at"].is_string() {
            keys.push(header.key);
        }
    }
    keys.sort();
    (keys, progress.health().warnings.into_values().collect())
}

/// Runs a read that must delete these keys without a warning.
async fn deletes(harness: &mut Harness, read: &str, keys: &[&str]) {
    let (deleted, warnings) = deleted_by(harness, ITEMS, read).await;
    assert_eq!(deleted, keys, "{read}");
    assert_eq!(warnings, "", "{read}");
}

/// Runs a read that must delete nothing, for this reason.
async fn keeps(harness: &mut Harness, offers: &str, read: &str, reason: &str) {
    let (deleted, warnings) = deleted_by(harness, offers, read).await;
    assert!(deleted.is_empty() && warnings.contains(reason), "{read}: {deleted:?}, {warnings:?}");
}

async fn trim_all(harness: &Harness) {
    let shard = harness.streams.by_name("items").unwrap().shards[0].id;
    harness.log.trim(shard, harness.log.tail(shard).unwrap()).await.unwrap();
}

#[tokio::test]
async fn a_vanished_key_is_deleted_once_and_can_return() {
    let mut harness = Harness::new().await;
    deletes(&mut harness, &rows("1 2 3 4", COMPLETE), &[]).await;
    deletes(&mut harness, &rows("1 2 3", COMPLETE), &[]).await;
    harness.settings.delete_missing_rows = true;
    deletes(&mut harness, &rows("1 2", COMPLETE), &["3", "4"]).await;
    deletes(&mut harness, &rows("1 2", COMPLETE), &[]).await;
    deletes(&mut harness, &rows("1 3", COMPLETE), &["2"]).await;
    deletes(&mut harness, &rows("1", COMPLETE), &["3"]).await;
}

#[tokio::test]
async fn more_keys_than_fit_in_memory_are_compared_in_all_shards() {
    let mut harness = harness().await;
    harness.settings.shards = 3;
    deletes(&mut harness, &rows("$(seq 100 199) $(seq 100 199)", COMPLETE), &[]).await;
    let odd: Vec<String> = (101..200).step_by(2).map(|id| id.to_string()).collect();
    let odd: Vec<&str> = odd.iter().map(String::as_str).collect();
    deletes(&mut harness, &rows("$(seq 100 2 199)", COMPLETE), &odd).await;
}

#[tokio::test]
async fn a_failed_incomplete_or_empty_read_deletes_nothing_and_its_rows_are_not_forgotten() {
    let mut harness = harness().await;
    deletes(&mut harness, &rows("1 2", COMPLETE), &[]).await;
    for (read, reason) in [
        (rows("1 3", "status items COMPLETE; exit 1"), "the run failed"),
        (COMPLETE.to_owned(), "no row with a key"),
        (rows("null", COMPLETE), "no row with a key"),
        (rows("1 4", "status items INCOMPLETE"), "did not report a complete read"),
        (rows("1", "true"), "did not report a complete read"),
        (rows("1", &format!("{ERROR_LINE}; {COMPLETE}")), "logged an error"),
    ] {
        keeps(&mut harness, ITEMS, &read, reason).await;
    }
    deletes(&mut harness, &rows("1", COMPLETE), &["2", "3", "4"]).await;
}

#[tokio::test]
async fn a_read_that_continues_after_a_failure_keeps_the_rows_of_its_first_part() {
    let mut harness = Harness::new().await;
    let first_part = rows("1", r#"state items '{"page":2}' 1; exit 1"#);
    deletes(&mut harness, &rows("1 2 3", COMPLETE), &[]).await;
    deletes(&mut harness, &first_part, &[]).await;
    harness.settings.delete_missing_rows = true;
    keeps(&mut harness, ITEMS, &rows("2", COMPLETE), "whose start is unknown").await;

    keeps(&mut harness, ITEMS, &first_part, "the run failed").await;
    harness.lose().await;
    harness.claim().await;
    deletes(&mut harness, &rows("2", COMPLETE), &["3"]).await;
}

#[tokio::test]
async fn a_row_that_was_too_large_is_not_deleted() {
    let mut harness = harness().await;
    harness.settings.error_stream = Some("refused".to_owned());
    deletes(&mut harness, &rows("1 2", COMPLETE), &[]).await;
    let large = r#"record items '{"id":2,"text":"'"$(head -c 120000 /dev/zero | tr '\0' x)"'"}'
        state items '{"page":2}' 1; exit 1"#;
    keeps(&mut harness, ITEMS, large, "the run failed").await;
    keeps(&mut harness, ITEMS, &rows("1", COMPLETE), "a record was skipped").await;
}

#[tokio::test]
async fn trimmed_records_are_reported_and_cause_no_deletion() {
    let mut harness = harness().await;
    deletes(&mut harness, &rows("1 2", COMPLETE), &[]).await;
    trim_all(&harness).await;
    keeps(&mut harness, ITEMS, &rows("1 3", COMPLETE), "earlier reads were trimmed").await;
    let (deleted, warnings) = deleted_by(&mut harness, ITEMS, &rows("1 4", COMPLETE)).await;
    assert!(deleted == ["3"] && warnings.contains("seven days"), "{deleted:?}, {warnings}");

    keeps(&mut harness, ITEMS, &rows("1", r#"state items '{"page":2}' 1; exit 1"#), "the run failed").await;
    trim_all(&harness).await;
    keeps(&mut harness, ITEMS, &rows("4", COMPLETE), "this read were trimmed").await;
}

#[tokio::test]
async fn rows_of_other_writers_stay() {
    let mut harness = harness().await;
    deletes(&mut harness, &rows("1 2", COMPLETE), &[]).await;
    let mut batch = Batch::default();
    let header = Header::new();
    batch.push(&NewRecord {
        header: &header,
        attributes: [("", None); 2],
        key: "9",
        payload: br#"{"id":9}"#,
    });
    let shard = harness.streams.by_name("items").unwrap().shards[0].id;
    harness.log.append(shard, batch.finish()).await.unwrap();
    deletes(&mut harness, &rows("1 3", COMPLETE), &["2"]).await;

    let mut other = Definition::new("other".to_owned(), ConnectorKind::Source, "test".to_owned(), 1);
    other.config.ours.insert("stream".to_owned(), "items".into());
    harness.meta.put(&Definition::key("other"), other.encode().unwrap(), Expect::Any).await.unwrap();
    keeps(&mut harness, ITEMS, &rows("1", COMPLETE), "another source connector").await;
}

#[tokio::test]
async fn a_deletion_has_the_fields_of_the_key_and_the_spelling_of_a_key_does_not_count() {
    let mut harness = harness().await;
    let offers = ITEMS.replace(r#"[["id"]]"#, r#"[["id"],["at","site"]]"#);
    let read = |ids: &[&str]| {
        let row = |id: &&str| format!(r#"record items '{{"n":0,"id":{id},"at":{{"site":"a"}}}}';"#);
        ids.iter().map(row).collect::<String>() + COMPLETE
    };
    deleted_by(&mut harness, &offers, &read(&["10", "2", "1", "123456789012345678901234567890"])).await;
    let (deleted, _) = deleted_by(&mut harness, &offers, &read(&["10.0", r#""2""#])).await;
    assert_eq!(deleted, [r#"[1,"a"]"#, r#"[123456789012345678901234567890,"a"]"#]);
    let last = harness.texts("items").await.pop().unwrap();
    let start = r#"{"at":{"site":"a"},"id":123456789012345678901234567890,"_ab_cdc_deleted_at":"20"#;
    assert!(last.starts_with(start), "{last}");
}

#[tokio::test]
async fn another_spelling_of_a_time_deletes_nothing_and_a_new_key_warns() {
    let mut harness = harness().await;
    let read = |fields: &str| format!("record items '{{{fields}}}'; {COMPLETE}");
    deletes(&mut harness, &read(r#""id":"2027-01-05T10:00:00Z""#), &[]).await;
    deletes(&mut harness, &read(r#""id":"2027-01-05T11:00:00.000+01:00""#), &[]).await;
    let offers = ITEMS.replace(r#"[["id"]]"#, r#"[["uuid"]]"#);
    keeps(&mut harness, &offers, &read(r#""uuid":"a""#), "lack a field of the current key").await;
}

#[tokio::test]
async fn streams_without_a_key_or_with_a_cursor_keep_their_rows() {
    let incremental = USERS.replace("users", "items");
    let keyless = PLANS.replace("plans", "items");
    for (offers, reason) in [(incremental, "read in full"), (keyless, "declares no key")] {
        let mut harness = harness().await;
        keeps(&mut harness, &offers, &rows("1 2", COMPLETE), reason).await;
        keeps(&mut harness, &offers, &rows("1", COMPLETE), reason).await;
    }
}
