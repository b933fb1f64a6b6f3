//! Snapshots and the sessions that wait for their locks.

use super::{
    definitions::snapshots,
    server::{Flavour, Server},
};
use serde_json::json;

test_on!(a_snapshot_warns_or_gives_way_without_further_grants: Mysql, MysqlWithoutGtids, Mariadb);
fn a_snapshot_warns_or_gives_way_without_further_grants(flavour: Flavour) {
    let server = Server::start(flavour, &["--lock-wait-timeout=30"]);
    server.run("CREATE TABLE t (id INT PRIMARY KEY, n INT, pad TEXT)");
    // The rows exceed the buffers between the database and the test, so an unread snapshot stands still.
    server.fill("t", 1500, "1, REPEAT('x', 20000)");
    let mut connector = server.connector("t");
    let mut run = connector.start();
    run.snapshot_row();
    server.client().try_run("SET lock_wait_timeout = 3; ALTER TABLE t ADD c INT").unwrap_err();
    assert!(run.warning("blocked sessions").contains("on_blocking"));
    drop(run);

    let mut connector = server.connector("t");
    (connector.config["purpose"], connector.config["snapshot_part_rows"]) = (json!("copy"), json!(2));
    let mut run = connector.start();
    for sql in ["LOCK TABLES t WRITE", "ALTER TABLE t DROP pad; DELETE FROM t WHERE id = 1"] {
        run.snapshot_row();
        server.run(sql);
        run.warning("giving way");
    }
    run.until_condition("t", "in_sync");
    run.until_rows("t", &server.rows("t"));
    drop(run);
    assert_eq!(snapshots(&connector, "t"), 2, "only the migration restarts it");
}
