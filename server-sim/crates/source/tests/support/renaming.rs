//! The renames of an omitted column, which both databases must follow.

use super::Connector;
use serde_json::json;

/// `rename_table` renames the table `t` to `u`.
pub fn check(mut connector: Connector, execute: impl Fn(&str), rename_table: &str) {
    execute("CREATE TABLE t (id int PRIMARY KEY, pin text, n int); INSERT INTO t VALUES (1, 'secret', 0)");
    (connector.config["table_pattern"], connector.config["omit_columns"]) = (json!("*"), json!("t.pin"));
    let rename = |old: &str, new: &str| {
        execute(&format!("ALTER TABLE t RENAME COLUMN {old} TO {new}; UPDATE t SET n = n + 1"))
    };
    let rows = |n: u32| [json!({"id": 1, "n": n})];
    connector.read_to_end().unwrap();
    let mut run = connector.start();
    run.catalog();
    rename("pin", "running");
    run.until_rows("t", &rows(1));
    assert_ne!(run.store.condition("t").0, "stale");
    drop(run);
    rename("running", "unseen");
    rename("unseen", "paused");
    connector.read_to_end().unwrap();
    connector.store.reset("t");
    rename("paused", "last");
    connector.read_to_end().unwrap();
    assert_eq!(connector.store.rows("t"), rows(4));
    execute(rename_table);
    connector.start().until_rows("u", &rows(4));
    assert!(
        !json!([connector.store.records("t"), connector.store.records("u")]).to_string().contains("secret")
    );

    (connector.config["omit_columns"], connector.config["on_schema_change"]) = (json!(""), json!("snapshot"));
    connector.start().until_rows("u", &[json!({"id": 1, "n": 4, "last": "secret"})]);
}
