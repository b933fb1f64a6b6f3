//! Tests of CATALOG messages during a run.

use super::harness::Harness;
use crate::run::End;
use crate::source::declared_properties;
use hstream_testkit::{HANG_TIMEOUT, eventually};

fn stream(name: &str, column: &str) -> String {
    format!(r#"{{"name":"{name}","json_schema":{{"properties":{{"{column}":{{"type":"string"}}}}}}}}"#)
}

fn announce(name: &str, column: &str) -> String {
    format!(r#"say '{{"type":"CATALOG","catalog":{{"streams":[{}]}}}}'"#, stream(name, column))
}

async fn columns(harness: &Harness, target: &str) -> Vec<String> {
    let declared = declared_properties(&*harness.meta, "task", target).await.unwrap();
    declared.unwrap().into_iter().map(|(name, _)| name).collect()
}

#[tokio::test]
async fn an_announced_table_is_stored_before_its_records() {
    let mut harness = Harness::new().await;
    harness.has_extension = true;
    let read = format!(
        "{}; {}; record users '{{}}'; until_there go; {}",
        announce("unknown", "x"),
        announce("users", "new"),
        announce("users", "old")
    );
    let run = harness.start(&[stream("users", "old"), stream("plans", "kept")].join(","), &read);
    eventually("the record", HANG_TIMEOUT, || async { (run.progress.delivered().0 == 1).then_some(()) })
        .await;
    assert_eq!(columns(&harness, "users").await, ["new"]);
    assert_eq!(columns(&harness, "plans").await, ["kept"]);
    harness.touch("go");
    assert_eq!(run.end().await, Ok(End::Completed));
    assert_eq!(columns(&harness, "users").await, ["old"]);
}

#[tokio::test]
async fn a_source_without_the_extension_cannot_change_its_catalog() {
    let mut harness = Harness::new().await;
    assert_eq!(harness.run(&stream("users", "old"), &announce("users", "new")).await, Ok(End::Completed));
    assert_eq!(columns(&harness, "users").await, ["old"]);
}
