//! Tests the text of a JSON boolean in both modes.

use crate::sql::lifecycle::run;
use crate::sql::schemas::{select, warnings};
use crate::sql::with_tokens::{ADMIN, Server};
use serde_json::json;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_declared_document_has_true_in_every_statement_and_the_other_spelling_warns() {
    let server = Server::start("");
    let client = server.client(ADMIN).await;
    let is_on =
        "doc->>'on' = 'true' AND doc #>> '{on}' = 'true' AND JSON_EXTRACT_PATH_TEXT(doc, 'on') = 'true'";
    run(
        &client,
        &[
            "CREATE STREAM s;",
            "CREATE TABLE t (id INT PRIMARY KEY, n INT, doc JSONB);",
            r#"INSERT INTO t VALUES (1, 0, '{"on": true}'), (2, 0, '{"on": "TRUE"}');"#,
            &format!("CREATE VIEW v AS SELECT id, n FROM t WHERE {is_on};"),
            &format!("UPDATE t SET n = n + 1 WHERE id IN (1, 2) AND {is_on};"),
            &format!("UPDATE t SET n = n + 10 WHERE {is_on};"),
        ],
    )
    .await;
    for rows in ["v", "t WHERE n > 0", &format!("t WHERE {is_on}")] {
        assert_eq!(
            select(&client, &format!("SELECT id, n FROM {rows}")).await,
            json!([{"id": 1, "n": 11}]),
            "{rows}"
        );
    }
    for (source, text, warns) in
        [("t", "true", false), ("t", "TRUE", true), ("s", "true", true), ("s", "TRUE", false)]
    {
        let sql = format!(
            "CREATE VIEW {source}_{warns} AS SELECT COUNT(*) AS n FROM {source} WHERE doc->>'on' = '{text}' \
             WITH (STRICT = FALSE);"
        );
        assert_eq!(warnings(&client, &sql).await.concat().contains("matches only a string"), warns, "{sql}");
    }
}
