//! Tests of the two plans of continuous queries, and of tables, with the data of a release that has only the first
//! plan.

use crate::support::poll;
use crate::upgrade::queries::execute_at;
use crate::upgrade::release::{Feature, old_server_that};
use crate::upgrade::{DEADLINE, NodeSlot, single_seat};
use hstream_testkit::nats::{Nats, NatsOptions};
use hstream_testkit::{eventually, server_binary};

/// The second plan joins `z` before `y`, and keeps fewer columns in the copy of a view.
const JOIN: &str = "AS SELECT COUNT(*) AS n FROM a x, a y, a z WHERE x.id = z.id AND y.id = z.id;";
const TABLE: &str = "CREATE TABLE t (id BIGINT PRIMARY KEY, n BIGINT);";

async fn expect_count(seat: &NodeSlot, views: &[&str], count: u64) {
    for view in views {
        let read = async || execute_at(seat, &format!("SELECT * FROM {view};")).await.ok();
        assert_eq!(eventually(&format!("{view} is served"), DEADLINE, read).await, count, "{view}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "run by dev/upgrade.sh"]
async fn queries_keep_the_first_plan_and_tables_outlast_a_rollback() {
    let old = old_server_that(&[Feature::StandardSql], &[Feature::Tables]).await;
    let (nats, logs) = (Nats::start(NatsOptions::for_nodes()).unwrap(), tempfile::tempdir().unwrap());
    let (mut seat, new) = (single_seat(&nats, logs.path()), server_binary());
    seat.start(&old);
    let run = async |seat: &NodeSlot, sql: &str| _ = execute_at(seat, sql).await.unwrap();
    run(&seat, "CREATE STREAM s;").await;
    let ids = "CREATE VIEW a AS SELECT id, COUNT(*) AS c FROM s GROUP BY id;";
    poll("the view is created", async || execute_at(&seat, ids).await.is_ok()).await;
    run(&seat, &format!("CREATE VIEW by_old {JOIN}")).await;
    run(&seat, "INSERT INTO s (id) VALUES (1), (2);").await;
    expect_count(&seat, &["by_old"], 2).await;

    seat.replace(&new);
    run(&seat, "INSERT INTO s (id) VALUES (3);").await;
    run(&seat, TABLE).await;
    run(&seat, "INSERT INTO t (id, n) VALUES (1, 1), (2, 2);").await;
    run(&seat, &format!("CREATE VIEW second {JOIN}")).await;
    run(&seat, &format!("CREATE OR REPLACE VIEW by_old {JOIN}")).await;
    expect_count(&seat, &["by_old", "second", "t"], 3).await;

    // Queries with the second plan wait with their state.
    seat.replace(&old);
    run(&seat, "INSERT INTO s (id) VALUES (4);").await;
    expect_count(&seat, &["by_old"], 4).await;
    seat.replace(&new);
    expect_count(&seat, &["by_old", "second"], 4).await;
    expect_count(&seat, &["t"], 3).await;
}
