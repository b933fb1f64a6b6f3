//! Tests of queries, connectors and open calls when the token file changes.

use crate::sql::lifecycle::result_of;
use crate::sql::with_tokens::{ADMIN, Body, Server};
use crate::sql::{TIMEOUT, results};
use hstream_testkit::eventually;
use hstreamdb::{AuthToken, Client, Consumer, Error, ErrorKind, Reader, Record, Rows, SubscriptionOptions};
use serde_json::{Value, json};
use std::sync::{Arc, Mutex};
use tokio::time::timeout;

const GRANTED: &str = "read:orders,copy manage:orders,copy,totals write:copy";
const WITHOUT_ORDERS: &str = "read:copy manage:orders,copy,totals write:copy";

/// Every kind of unbounded read of `orders`, started with the same token.
struct Readers {
    reader: Reader,
    consumer: Consumer,
    rows: Rows,
    http_rows: Body,
    http_records: Body,
}

impl Readers {
    async fn open(server: &Server, client: &Client, token: &str) -> Readers {
        client.create_subscription("sub", "orders", SubscriptionOptions::new()).await.unwrap();
        let select = "SELECT n FROM orders EMIT CHANGES;";
        Readers {
            reader: client.stream_reader("orders").open().await.unwrap(),
            consumer: client.consumer("sub").start().await.unwrap(),
            rows: client.query(select).await.unwrap(),
            http_rows: server.http(token, "POST /v1/sql", select).await,
            http_records: server.http(token, "GET /v1/streams/orders/records?follow=true", "").await,
        }
    }

    /// Asserts that each reader receives order `n` next.
    async fn receive(&mut self, n: u64) {
        let expected = json!({"n": n});
        let consumed = timeout(TIMEOUT, self.consumer.next_batch()).await.unwrap().unwrap().unwrap();
        self.consumer.ack_batch(&consumed).unwrap();
        for batch in [timeout(TIMEOUT, self.reader.next_batch()).await.unwrap().unwrap().unwrap(), consumed] {
            assert_eq!(batch.records().unwrap()[0].deserialize::<Value>().unwrap(), expected);
        }
        assert_eq!(
            Value::Object(timeout(TIMEOUT, self.rows.next()).await.unwrap().unwrap().unwrap()),
            expected
        );
        for body in [&mut self.http_rows, &mut self.http_records] {
            let line = body.line().await.unwrap();
            assert!(line.contains(&expected.to_string()), "{line}");
        }
    }

    /// Returns the final errors of the client calls and the remainders of the HTTP responses.
    async fn ends(mut self) -> ([Error; 3], [String; 2]) {
        let errors = [
            timeout(TIMEOUT, self.reader.next_batch()).await.unwrap().unwrap_err(),
            timeout(TIMEOUT, self.consumer.next_batch()).await.unwrap().unwrap_err(),
            timeout(TIMEOUT, self.rows.next()).await.unwrap().unwrap_err(),
        ];
        (errors, [self.http_rows.rest().await, self.http_records.rest().await])
    }
}

async fn append(admin: &Client, n: u64) {
    admin.append("orders", Record::hrecord_json(&json!({"n": n}).to_string()).unwrap()).await.unwrap();
}

/// Creates a query, a view and a sink over `orders`.
async fn create_tasks(server: &Server, client: &Client) {
    for sql in [
        "CREATE STREAM copy AS SELECT n FROM orders;",
        "CREATE VIEW totals AS SELECT n, COUNT(*) AS orders FROM orders GROUP BY n;",
        &server.create_sink("export", "orders"),
    ] {
        client.execute(sql, ()).await.unwrap();
    }
}

/// The number of orders that the query and the sink have written. The sink may repeat some.
async fn written(server: &Server, admin: &Client) -> (usize, usize) {
    let exported = std::fs::read_to_string(server.sink_file("export")).unwrap_or_default();
    let is_exported =
        |n: &u64| exported.contains(&format!("\"n\":{n}")) || exported.contains(&format!("\"n\": {n}"));
    (results(admin, "copy").await.len(), (1..10).filter(is_exported).count())
}

async fn tasks_reach(server: &Server, admin: &Client, orders: usize) {
    eventually("the query and the sink have written all orders", TIMEOUT, async || {
        (written(server, admin).await == (orders, orders)).then_some(())
    })
    .await;
    assert_eq!(result_of(admin, "SELECT * FROM totals;").await.as_array().unwrap().len(), orders);
}

/// Waits until both queries and the sink report this reason.
async fn tasks_say(admin: &Client, reason: &str) {
    eventually(&format!("the tasks say {reason:?}"), TIMEOUT, async || {
        let queries = result_of(admin, "SHOW QUERIES;").await.to_string();
        let sink = admin.get_connector("export").await.unwrap().docker_status;
        (queries.matches(reason).count() == 2 && sink.contains(reason)).then_some(())
    })
    .await;
}

async fn until_accepted(server: &Server, token: &str) {
    let connect =
        async || Client::builder().url(server.url()).auth_token(token).unwrap().connect().await.ok();
    eventually("the server has read the token file", TIMEOUT, connect).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn revoking_a_right_stops_work_and_restoring_it_resumes_tasks() {
    let server = Server::start(&format!("team name=c {GRANTED}\n"));
    let (admin, client) = (server.client(ADMIN).await, server.client("team").await);
    admin.execute("CREATE STREAM orders;", ()).await.unwrap();
    create_tasks(&server, &client).await;
    let mut readers = Readers::open(&server, &client, "team").await;
    let unaffected = client.stream_reader("copy").open().await.unwrap();
    append(&admin, 1).await;
    readers.receive(1).await;
    tasks_reach(&server, &admin, 1).await;
    let shard = admin.list_shards("orders").await.unwrap()[0].id;
    let polled = client.polled_reader("orders", shard).timeout(2 * TIMEOUT).open().await.unwrap();
    assert_eq!(polled.read(1).await.unwrap().len(), 1);
    let long_poll = tokio::spawn(async move { polled.read(1).await });

    server.set_tokens(&format!("team name=c {WITHOUT_ORDERS}\n"));
    let reason = "c may not read orders";
    let (errors, http_ends) = readers.ends().await;
    for error in errors.into_iter().chain([timeout(TIMEOUT, long_poll).await.unwrap().unwrap().unwrap_err()])
    {
        assert!(error.kind() == ErrorKind::PermissionDenied && error.to_string().contains(reason), "{error}");
    }
    for end in http_ends {
        assert!(end.starts_with("{\"error\"") && end.contains(reason), "{end}");
    }
    tasks_say(&admin, reason).await;
    append(&admin, 2).await;
    // Once a new administrator query has seen the order, the stopped tasks would have seen it too if they were running.
    let mut witness = admin.query("SELECT n FROM orders WHERE n = 2 WITH (START = EARLIEST)").await.unwrap();
    timeout(TIMEOUT, witness.next()).await.unwrap().unwrap().unwrap();
    assert_eq!(written(&server, &admin).await, (1, 1));

    server.set_tokens(&format!("team name=c {GRANTED}\n"));
    tasks_reach(&server, &admin, 2).await;
    for _ in 0..2 {
        timeout(TIMEOUT, unaffected.next_batch()).await.unwrap().unwrap().unwrap();
    }
    assert_eq!(unaffected.gap_count(), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn work_survives_token_replacement_and_stops_when_its_name_is_removed() {
    let server = Server::start(&format!("first name=c {GRANTED}\n"));
    let (admin, client) = (server.client(ADMIN).await, server.client("first").await);
    admin.execute("CREATE STREAM orders;", ()).await.unwrap();
    create_tasks(&server, &client).await;
    let mut readers = Readers::open(&server, &client, "first").await;
    append(&admin, 1).await;
    readers.receive(1).await;

    server.set_tokens(&format!("second name=c {GRANTED}\n"));
    until_accepted(&server, "second").await;
    append(&admin, 2).await;
    readers.receive(2).await;
    tasks_reach(&server, &admin, 2).await;

    server.set_tokens("");
    let (errors, http_ends) = readers.ends().await;
    for error in errors {
        assert_eq!(error.kind(), ErrorKind::Unauthenticated, "{error}");
    }
    for end in http_ends {
        assert!(end.contains("the token of this call, c, was removed"), "{end}");
    }
    tasks_say(&admin, "it runs with the rights of c, and this node has no token of that name").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tasks_and_reads_of_an_unrestricted_token_survive_token_rotation() {
    let server = Server::start("first\n");
    let token = Arc::new(Mutex::new("first"));
    let provider = {
        let token = token.clone();
        move || std::future::ready(Ok(AuthToken::new(*token.lock().unwrap())))
    };
    let client = Client::builder().url(server.url()).token_provider(provider).connect().await.unwrap();
    let admin = server.client(ADMIN).await;
    admin.execute("CREATE STREAM orders;", ()).await.unwrap();
    create_tasks(&server, &client).await;
    let mut rows = client.query("SELECT n FROM orders").await.unwrap();
    let reader = client.stream_reader("orders").open().await.unwrap();

    server.set_tokens("first\nsecond\n");
    until_accepted(&server, "second").await;
    *token.lock().unwrap() = "second";
    server.set_tokens("second\nthird\n");
    until_accepted(&server, "third").await;
    append(&admin, 1).await;
    tasks_reach(&server, &admin, 1).await;
    assert_eq!(timeout(TIMEOUT, rows.next()).await.unwrap().unwrap().unwrap()["n"], 1);
    assert_eq!(timeout(TIMEOUT, reader.next_batch()).await.unwrap().unwrap().unwrap().len(), 1);
    client.close(TIMEOUT).await.unwrap();
}
