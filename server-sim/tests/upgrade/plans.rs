//! Tests of the two plans of continuous queries, and of tables, beside a release that has only the first plan.

use crate::queries::{execute_at, until_all_run};
use crate::release::{Feature, old_server_that};
use crate::support::poll;
use crate::{DEADLINE, NodeSlot, seats};
use hstream_testkit::nats::{Nats, NatsOptions};
use hstream_testkit::{eventually, server_binary};
use std::path::Path;

/// The second plan joins `z` before `y`, and keeps fewer columns in the copy of a view.
const JOIN: &str = "AS SELECT COUNT(*) AS n FROM a x, a y, a z WHERE x.id = z.id AND y.id = z.id;";
const TABLE: &str = "CREATE TABLE t (id BIGINT PRIMARY KEY, n BIGINT);";

async fn expect_count(seat: &NodeSlot, views: &[&str], count: u64) {
    for view in views {
        let read = async || execute_at(seat, &format!("SELECT * FROM {view};")).await.ok();
        assert_eq!(eventually(&format!("{view} is served"), DEADLINE, read).await, count, "{view}");
    }
}

async fn replace(seats: &mut [NodeSlot], at: usize, release: &Path) {
    tokio::task::block_in_place(|| seats[at].replace(release));
    until_all_run(seats).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "run by dev/upgrade.sh"]
async fn queries_keep_the_first_plan_and_tables_wait_for_the_last_node() {
    let old = old_server_that(&[Feature::StandardSql], &[Feature::Tables]).await;
    let (nats, logs) = (Nats::start(NatsOptions::for_nodes()).unwrap(), tempfile::tempdir().unwrap());
    let (mut seats, new) = (seats(&nats, logs.path()), server_binary());
    std::thread::scope(|scope| seats.iter_mut().for_each(|seat| drop(scope.spawn(|| seat.start(&old)))));
    until_all_run(&seats).await;
    let run = async |seat: &NodeSlot, sql: &str| _ = execute_at(seat, sql).await.unwrap();
    run(&seats[0], "CREATE STREAM s;").await;
    let ids = "CREATE VIEW a AS SELECT id, COUNT(*) AS c FROM s GROUP BY id;";
    poll("the view is created", async || execute_at(&seats[0], ids).await.is_ok()).await;
    run(&seats[0], &format!("CREATE VIEW by_old {JOIN}")).await;
    run(&seats[0], "INSERT INTO s (id) VALUES (1), (2);").await;
    expect_count(&seats[0], &["by_old"], 2).await;

    // In a mixed cluster, a new query gets the first plan, so an old node can take it over.
    replace(&mut seats, 0, &new).await;
    run(&seats[0], &format!("CREATE VIEW by_new {JOIN}")).await;
    let refused = execute_at(&seats[0], TABLE).await.unwrap_err();
    assert!(refused.contains("a table") && refused.contains("earlier release: 2, 3"), "{refused}");
    let first_plans = ["by_old", "by_new"];
    expect_count(&seats[0], &first_plans, 2).await;
    seats[0].process.take().unwrap().stop().unwrap();
    run(&seats[1], "INSERT INTO s (id) VALUES (3);").await;
    expect_count(&seats[1], &first_plans, 3).await;
    seats[0].start(&new);
    until_all_run(&seats).await;

    for at in [1, 2] {
        replace(&mut seats, at, &new).await;
    }
    poll("the table is created", async || execute_at(&seats[0], TABLE).await.is_ok()).await;
    run(&seats[0], "INSERT INTO t (id, n) VALUES (1, 1), (2, 2);").await;
    run(&seats[1], &format!("CREATE VIEW second {JOIN}")).await;
    run(&seats[2], &format!("CREATE OR REPLACE VIEW by_old {JOIN}")).await;
    expect_count(&seats[0], &["by_old", "by_new", "second", "t"], 3).await;

    // Queries with the second plan move to the last new node, and then wait for one with their state.
    for at in [0, 1] {
        replace(&mut seats, at, &old).await;
    }
    expect_count(&seats[2], &["second", "t"], 3).await;
    replace(&mut seats, 2, &old).await;
    run(&seats[0], "INSERT INTO s (id) VALUES (4);").await;
    expect_count(&seats[0], &first_plans, 4).await;
    replace(&mut seats, 0, &new).await;
    expect_count(&seats[0], &["by_old", "by_new", "second"], 4).await;
    expect_count(&seats[0], &["t"], 3).await;
}
