//! Tests of queries, views and push queries across an upgrade.

use crate::support::{connect, poll};
use crate::upgrade::{DEADLINE, NodeSlot, preceding_server, run, seats, try_run};
use hstream_testkit::nats::{Nats, NatsOptions};
use hstream_testkit::{Port, ServerOptions, ServerProcess, Store, eventually, server_binary};
use hstreamdb::bindings::plain_row;
use hstreamdb::{Client, ErrorKind, Offset, Record, Row, Rows};
use hstreamdb_proto::api::{CommandQuery, NodeState};
use prost_types::value::Kind;
use serde_json::{Value, json};
use std::ops::Range;
use std::path::Path;

/// A query without state, one with state, and views with each kind of aggregate state and with windows.
const STATEMENTS: [&str; 5] = [
    "CREATE STREAM rides;",
    "CREATE STREAM even AS SELECT n FROM rides WHERE n % 2 = 0;",
    "CREATE STREAM counts AS SELECT line, COUNT(*) AS n FROM rides GROUP BY line;",
    "CREATE VIEW lines AS SELECT line, COUNT(*) AS n, SUM(n) AS total, AVG(n) AS mean, MIN(n) AS low, MAX(n) AS high, \
     TOPK(n, 2) AS top, COUNT(DISTINCT n % 5) AS kinds FROM rides GROUP BY line;",
    "CREATE VIEW days AS SELECT line, COUNT(*) AS n FROM TUMBLE(rides, INTERVAL 1 DAY) GROUP BY line;",
];

async fn append_rides(client: &Client, numbers: Range<u64>) {
    let producer = client.producer("rides").build().await.unwrap();
    for n in numbers {
        let ride = Record::hrecord_json(&json!({"n": n, "line": "U1"}).to_string()).unwrap();
        producer.append(ride).await.unwrap().await.unwrap();
    }
}

/// The column `n` of all results in a stream.
async fn numbers_in(client: &Client, stream: &str) -> Vec<u64> {
    let reader = client.stream_reader(stream).until(Offset::Latest).open().await.unwrap();
    let mut numbers = Vec::new();
    while let Some(batch) = reader.next_batch().await.unwrap() {
        for record in batch.records().unwrap() {
            numbers.push(plain_row(record.deserialize().unwrap())["n"].as_u64().unwrap());
        }
    }
    numbers
}

/// The rows of a view, once a node serves it.
async fn view(client: &Client, name: &str) -> Vec<Row> {
    let read = async || try_run(client, &format!("SELECT * FROM {name};")).await.ok();
    eventually("the view is served", DEADLINE, read).await
}

/// Checks the queries and views of [`STATEMENTS`] after the rides `0..count`, at least five.
async fn check_results(client: &Client, count: u64) {
    let even: Vec<u64> = (0..count).step_by(2).collect();
    poll("all results are there", async || {
        numbers_in(client, "even").await.len() >= even.len()
            && numbers_in(client, "counts").await.last() >= Some(&count)
    })
    .await;
    assert_eq!(numbers_in(client, "even").await, even);
    let counts = numbers_in(client, "counts").await;
    assert!(counts.is_sorted_by(|one, next| one < next) && counts.last() == Some(&count), "{counts:?}");
    let expected = json!([{
        "line": "U1", "n": count, "total": count * (count - 1) / 2, "mean": (count - 1) as f64 / 2.0,
        "low": 0, "high": count - 1, "top": [count - 1, count - 2], "kinds": 5,
    }]);
    assert_eq!(Value::from(view(client, "lines").await), expected);
    // The test may run over midnight.
    assert_eq!(view(client, "days").await.iter().map(|day| day["n"].as_u64().unwrap()).sum::<u64>(), count);
}

async fn expect_rows(rows: &mut Rows, numbers: Range<u64>) {
    for n in numbers {
        let row = tokio::time::timeout(DEADLINE, rows.next()).await.expect("the row comes");
        assert_eq!(row.unwrap().unwrap()["n"], n);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "run by dev/upgrade.sh"]
async fn running_queries_and_views_of_an_earlier_release_continue_from_its_data_directory() {
    let old = preceding_server();
    let (dir, port) = (tempfile::tempdir().unwrap(), Port::keep());
    let flags = ["--token", "admin-token", "--token", "board-token name=board read:rides"]
        .map(str::to_owned)
        .to_vec();
    let options = ServerOptions {
        store: Store::Embedded,
        port: port.number(),
        flags,
        ..ServerOptions::new(dir.path())
    };
    let start = |binary: &Path| {
        ServerProcess::start(&ServerOptions { binary: binary.to_owned(), ..options.clone() }).unwrap()
    };
    let server = start(&old);
    let with_token =
        async |token| Client::builder().url(server.url()).auth_token(token).unwrap().connect().await.unwrap();
    let (admin, reader) = (with_token("admin-token").await, with_token("board-token").await);
    for sql in STATEMENTS {
        run(&admin, sql).await;
    }
    run(&admin, "CREATE STREAM later AS SELECT n FROM rides;").await;
    admin.pause_query("later").await.unwrap();
    let mut rows = admin.query("SELECT n FROM rides").await.unwrap();
    append_rides(&admin, 0..20).await;
    check_results(&admin, 20).await;
    // The queries may be in the middle of a step.
    append_rides(&admin, 20..30).await;
    server.kill().unwrap();

    let server = start(&server_binary());
    append_rides(&admin, 30..50).await;
    check_results(&admin, 50).await;
    expect_rows(&mut rows, 0..50).await;
    assert_eq!(view(&reader, "lines").await.len(), 1);
    assert_eq!(try_run(&reader, "DROP VIEW lines;").await.unwrap_err().kind(), ErrorKind::PermissionDenied);
    assert_eq!(numbers_in(&admin, "later").await, [0_u64; 0]);
    admin.resume_query("later").await.unwrap();
    poll("the paused query catches up", async || numbers_in(&admin, "later").await.into_iter().eq(0..50))
        .await;

    // Downgrade while the data directory contains a push query.
    let _hidden = reader.query("SELECT n FROM rides").await.unwrap();
    let listed = admin.list_queries().await.unwrap().len();
    server.stop().unwrap();
    let _server = start(&old);
    append_rides(&admin, 50..60).await;
    check_results(&admin, 60).await;
    assert_eq!(admin.list_queries().await.unwrap().len(), listed);
}

pub(crate) async fn until_all_run(seats: &[NodeSlot]) {
    for seat in seats {
        let mut node = connect(seat.options.port).await;
        poll("every node sees three that run", async || {
            let nodes = node.describe_cluster(()).await.map(|seen| seen.into_inner().server_nodes_status);
            nodes.is_ok_and(|nodes| {
                nodes.iter().filter(|node| node.state == NodeState::Running as i32).count() == 3
            })
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "run by dev/upgrade.sh"]
async fn queries_views_and_push_queries_continue_while_nodes_are_replaced_one_by_one() {
    let old = preceding_server();
    let (nats, logs) = (Nats::start(NatsOptions::for_nodes()).unwrap(), tempfile::tempdir().unwrap());
    let mut seats = seats(&nats, logs.path());
    std::thread::scope(|scope| seats.iter_mut().for_each(|seat| drop(scope.spawn(|| seat.start(&old)))));
    until_all_run(&seats).await;
    let nodes: Vec<String> = seats.iter().map(|seat| format!("127.0.0.1:{}", seat.options.port)).collect();
    let client = Client::connect(&format!("hstream://{}", nodes.join(","))).await.unwrap();
    for sql in STATEMENTS {
        run(&client, sql).await;
    }
    let mut throughout = client.query("SELECT n FROM rides").await.unwrap();
    let mut count = 0;
    for (at, release) in [(0, server_binary()), (1, server_binary()), (2, server_binary()), (1, old)] {
        append_rides(&client, count..count + 10).await;
        tokio::task::block_in_place(|| seats[at].replace(&release));
        until_all_run(&seats).await;

        let mut rows = client.query("SELECT n FROM rides").await.unwrap();
        append_rides(&client, count + 10..count + 20).await;
        expect_rows(&mut rows, count + 10..count + 20).await;
        rows.close().await.unwrap();
        expect_rows(&mut throughout, count..count + 20).await;
        count += 20;
        check_results(&client, count).await;
    }
}

/// Runs a statement through one node, and returns the rows of a view as the sum of their column `n`.
async fn execute_at(seat: &NodeSlot, sql: &str) -> Result<u64, String> {
    let statement = CommandQuery { stmt_text: sql.to_owned() };
    let answer = connect(seat.options.port).await.execute_query(statement).await;
    let rows = answer.map_err(|status| status.message().to_owned())?.into_inner().result_set;
    let field = |row: &prost_types::Struct, name: &str| row.fields.get(name)?.kind.clone();
    let count = |row: &prost_types::Struct| {
        let Kind::StructValue(row) = field(row, "SELECTVIEW")? else { return None };
        let Kind::StructValue(labelled) = field(&row, "n")? else { return None };
        let Kind::StringValue(digits) = field(&labelled, "$numberLong")? else { return None };
        digits.parse::<u64>().ok()
    };
    Ok(rows.iter().filter_map(count).sum())
}

/// Appends rows, and checks that each view has counted all rows.
async fn append_and_check(seat: &NodeSlot, numbers: Range<u64>, views: &[&str]) {
    for n in numbers.clone() {
        execute_at(seat, &format!("INSERT INTO rides (n) VALUES ({n});")).await.unwrap();
    }
    for view in views {
        let read = async || execute_at(seat, &format!("SELECT * FROM {view};")).await.ok();
        assert_eq!(
            eventually(&format!("view {view} is served"), DEADLINE, read).await,
            numbers.end,
            "{view}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "run by dev/upgrade.sh"]
async fn queries_that_chose_the_first_dialect_run_on_earlier_nodes() {
    let old = preceding_server();
    let (nats, logs) = (Nats::start(NatsOptions::for_nodes()).unwrap(), tempfile::tempdir().unwrap());
    let (mut seats, new) = (seats(&nats, logs.path()), server_binary());
    seats[0].options.flags.extend(["--sql-dialect".into(), "1".into()]);
    std::thread::scope(|scope| {
        for (seat, release) in seats.iter_mut().zip([&new, &old, &old]) {
            scope.spawn(move || seat.start(release));
        }
    });
    until_all_run(&seats).await;
    execute_at(&seats[0], "CREATE STREAM rides;").await.unwrap();
    for sql in [
        "CREATE OR REPLACE VIEW by_flag AS SELECT COUNT(*) AS n FROM rides GROUP BY 1;",
        "CREATE OR REPLACE VIEW by_option AS SELECT COUNT(*) AS n FROM rides GROUP BY 1 WITH (DIALECT = 1);",
    ] {
        poll(sql, async || execute_at(&seats[0], sql).await.is_ok()).await;
    }
    append_and_check(&seats[0], 0..5, &["by_flag", "by_option"]).await;

    seats[0].process.take().unwrap().stop().unwrap();
    append_and_check(&seats[1], 5..10, &["by_flag", "by_option"]).await;
    seats[0].start(&new);
    until_all_run(&seats).await;
    append_and_check(&seats[0], 10..15, &["by_flag", "by_option"]).await;
    // The length is 2 in the first dialect, and 3 in the default dialect of the other nodes.
    assert_eq!(
        execute_at(&seats[0], "SELECT ARRAY_LENGTH([n, n, n, n][0:2]) AS n FROM by_flag;").await,
        Ok(2)
    );
}
