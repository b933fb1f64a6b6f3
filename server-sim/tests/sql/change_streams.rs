//! Tests of the records that a query with `CHANGE_COLUMN` writes when it is replaced.

use crate::sql::TIMEOUT;
use crate::sql::lifecycle::{read, run};
use crate::sql::schemas::warnings;
use crate::sql::table_lifecycle::expect_refusal;
use crate::sql::tables::assert_warns;
use crate::sql::with_tokens::{ADMIN, Server};
use hstream_testkit::eventually;
use hstreamdb::Client;
use serde_json::json;

const TABLE: [&str; 2] =
    ["CREATE TABLE a (id INT PRIMARY KEY, v INT);", "INSERT INTO a VALUES (1, 10), (2, 20), (3, 30);"];

fn replacement(select: &str, options: &str) -> String {
    format!("CREATE OR REPLACE STREAM cs AS {select} WITH (CHANGE_COLUMN = 'op'{options});")
}

/// Runs statements, and checks the change and the id of the records that they add to `cs`.
async fn expect(client: &Client, statements: &[&str], (all, added): (&mut Vec<String>, &str)) {
    run(client, statements).await;
    all.extend(added.split(", ").map(str::to_owned));
    let written = eventually(added, TIMEOUT, async || {
        let rows = super::results(client, "cs").await;
        let rows = rows.iter().map(|row| format!("{} {}", row["op"].as_str().unwrap(), row["id"]));
        Some(Vec::from_iter(rows)).filter(|rows| rows.len() >= all.len())
    });
    assert_eq!(written.await, *all);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_rows_that_the_new_query_lacks_are_withdrawn() {
    let server = Server::start("");
    let (client, all) = (&server.client(ADMIN).await, &mut Vec::new());
    let create = replacement("SELECT * FROM a", "");
    expect(client, &[TABLE[0], TABLE[1], &create], (all, "insert 1, insert 2, insert 3")).await;
    let deletion = "DELETE FROM a WHERE id = 2;";
    let unread = ["PAUSE QUERY cs;", deletion, "ALTER TABLE a ADD COLUMN z INT;", &create];
    expect(client, &unread, (all, "delete 2, insert 1, insert 3")).await;
    // Any column may be a reader's key, until a table names one.
    let capped = replacement("SELECT id, LEAST(v, 15) AS v, z FROM a", ", STATE = REBUILD");
    expect(client, &[&capped], (all, "delete 3, insert 1, insert 3")).await;
    let copy = "CREATE TABLE b (id INT PRIMARY KEY, v INT) FROM cs WITH (CHANGE_COLUMN = 'op');";
    let narrow = replacement("SELECT id, v FROM a WHERE id > 1", "");
    run(client, &[copy]).await;
    assert_eq!(warnings(client, &narrow).await, [""; 0]);
    expect(client, &[], (all, "delete 1, insert 3")).await;
    assert_eq!(read(client, "b").await.unwrap(), json!([{"id": 3, "v": 30}]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replacement_says_if_the_old_results_are_unknown() {
    let server = Server::start("");
    let (client, create) = (&server.client(ADMIN).await, replacement("SELECT * FROM a", ""));
    expect(client, &[TABLE[0], TABLE[1], &create], (&mut Vec::new(), "insert 1, insert 2, insert 3")).await;
    run(client, &["TERMINATE QUERY cs;", "DROP TABLE a;", TABLE[0]]).await;
    let text = "cannot withdraw its earlier results (a table that it read was dropped)";
    expect_refusal(client, &replacement("SELECT * FROM a", ", STATE = REBUILD"), text).await;
    assert_warns(&warnings(client, &create).await, text);
}
