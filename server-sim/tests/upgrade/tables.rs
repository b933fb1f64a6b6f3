//! Tests that a capture source, tables, views over them and a sink continue with the state that another release has
//! stored.

use crate::upgrade::queries::until_all_run;
use crate::upgrade::stored_state::{client_of, start, view};
use crate::upgrade::{DEADLINE, NodeSlot, preceding_server, run, seats};
use hstream_testkit::nats::{Nats, NatsOptions};
use hstream_testkit::{Postgres, Store, eventually, server_binary};
use hstreamdb::{Client, Offset};
use serde_json::json;
use std::path::Path;

const REVENUE: &str = "SELECT c.country, COUNT(*) AS orders, SUM(o.total) AS total \
                       FROM orders o JOIN customers c ON o.customer = c.id GROUP BY c.country";

/// Returns the settings with which a connector reaches a database.
pub(crate) fn connection(postgres: &Postgres) -> String {
    format!(
        r#""host" = '127.0.0.1', "port" = {}, "user" = 'tester', "password" = '{}', "database" = 'postgres'"#,
        postgres.port(),
        Postgres::PASSWORD.replace('\'', "''"),
    )
}

/// Starts three nodes, each with its own folder for connectors.
pub(crate) async fn cluster_with_connectors(nats: &Nats, folder: &Path, binary: &Path) -> Vec<NodeSlot> {
    let mut seats = seats(nats, folder);
    for (at, seat) in seats.iter_mut().enumerate() {
        let tasks = folder.join(format!("tasks-{at}"));
        seat.options.flags.extend(["--io-tasks-path".to_owned(), tasks.display().to_string()]);
    }
    std::thread::scope(|scope| seats.iter_mut().for_each(|seat| drop(scope.spawn(|| seat.start(binary)))));
    until_all_run(&seats).await;
    seats
}

/// Runs in rounds. PostgreSQL has the same rows as the tables, and computes the expected result.
struct Shop {
    postgres: Postgres,
    rounds: u64,
}

impl Shop {
    /// Creates the resources through the node at `port`, and runs the first round.
    async fn start(port: u16) -> Shop {
        let postgres = Postgres::start_with(|_| Ok(vec!["wal_level=logical".to_owned()])).unwrap();
        let orders = "CREATE TABLE orders (id BIGINT PRIMARY KEY, customer BIGINT, total DECIMAL(12,2))";
        let customers = "CREATE TABLE customers (id BIGINT PRIMARY KEY, country TEXT, notes JSONB)";
        postgres.query(&format!(
            "{orders}; {customers}; CREATE TABLE report (country text PRIMARY KEY, orders bigint, total numeric);
             INSERT INTO orders SELECT id, id % 5 + 1, id * 1.25 FROM generate_series(1, 100) id"
        ));
        let database = connection(&postgres);
        let client = client_of(port).await;
        for sql in [
            format!(r#"CREATE SOURCE CONNECTOR shop FROM postgresql WITH ({database}, "tables" = 'orders');"#),
            format!("{orders} FROM shop_orders;"),
            format!("{customers} WITH (SHARDS = 2);"),
            format!("CREATE VIEW revenue AS {REVENUE};"),
            "CREATE VIEW tiers AS SELECT COALESCE(notes->'tier', '0') AS tier, COUNT(*) AS n FROM customers GROUP BY 1;"
                .to_owned(),
            format!(
                r#"CREATE SINK CONNECTOR report TO postgresql WITH ({database}, "view" = 'revenue', "table" = 'report');"#
            ),
        ] {
            run(&client, &sql).await;
        }
        let mut shop = Shop { postgres, rounds: 0 };
        shop.round(port).await;
        shop
    }

    async fn change_customers(&self, client: &Client, sql: &str) {
        self.postgres.query(sql);
        run(client, sql).await;
    }

    async fn round(&mut self, port: u16) {
        self.rounds += 1;
        let (n, client) = (self.rounds, client_of(port).await);
        self.postgres.query(&format!(
            "INSERT INTO orders VALUES (100 + {n}, {n}, 9.90); DELETE FROM orders WHERE id = 5 * {n};
             UPDATE orders SET total = total + 0.01, customer = {n} WHERE id = {n}"
        ));
        let insert = format!(r#"INSERT INTO customers VALUES ({n}, 'c{}', '{{"tier": 1}}');"#, n % 2);
        self.change_customers(&client, &insert).await;
        // A change that is applied twice gives another name.
        self.change_customers(&client, "UPDATE customers SET country = country || 'x' WHERE id = 1;").await;
        self.until_reported().await;
        assert_eq!(view(&client, "tiers").await, [json!({"tier": 1, "n": n})]);
        assert_eq!(view(&client, "orders").await.len(), 100);
        // A second snapshot would repeat all rows.
        assert!(client.stream_storage("shop_orders").await.unwrap().records < 200);
    }

    async fn until_reported(&self) {
        let expected = self.postgres.query(&format!("{REVENUE} ORDER BY 1"));
        eventually("the sink's table equals the query", DEADLINE, async || {
            let found =
                self.postgres.query("SELECT country, orders, total::numeric(12,2) FROM report ORDER BY 1");
            if found == expected { Ok(()) } else { Err(format!("{found:?} instead of {expected:?}")) }
        })
        .await;
    }

    /// Checks that a table of the earlier release holds the changes that it has not applied.
    async fn check_hold(&self, port: u16) {
        let client = client_of(port).await;
        run(&client, "PAUSE QUERY customers;").await;
        let change = "UPDATE customers SET country = 'held' WHERE id = 1";
        self.postgres.query(change);
        run(&client, &format!("{change} WITH (WAIT = FALSE, STRICT = FALSE);")).await;
        let refused = client.trim_stream("customers", Offset::Latest).await.unwrap_err().to_string();
        assert!(refused.contains("force"), "{refused}");
        run(&client, "RESUME QUERY customers;").await;
        self.until_reported().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "run by dev/upgrade.sh"]
async fn tables_and_connectors_survive_upgrade_and_rollback_of_a_data_directory() {
    let old = preceding_server();
    let (new, folder) = (server_binary(), tempfile::tempdir().unwrap());
    let mut server = start(&old, folder.path(), Store::Embedded);
    let mut shop = Shop::start(server.port()).await;
    for (is_killed, next) in [(true, &new), (true, &old), (false, &new)] {
        if is_killed { server.kill() } else { server.stop() }.unwrap();
        server = start(next, folder.path(), Store::Embedded);
        shop.round(server.port()).await;
    }
    shop.check_hold(server.port()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "run by dev/upgrade.sh"]
async fn columns_that_were_appended_in_memory_have_their_defaults_in_the_preceding_release() {
    let folder = tempfile::tempdir().unwrap();
    let server = start(&server_binary(), folder.path(), Store::Embedded);
    let client = client_of(server.port()).await;
    for statement in [
        "CREATE TABLE t (id INT PRIMARY KEY);",
        "INSERT INTO t VALUES (1);",
        "ALTER TABLE t ADD COLUMN a INT DEFAULT 7;",
        "INSERT INTO t VALUES (2, 8);",
        "ALTER TABLE t ADD COLUMN b TEXT DEFAULT 'new';",
    ] {
        run(&client, statement).await;
    }
    let rows = [json!({"id": 1, "a": 7, "b": "new"}), json!({"id": 2, "a": 8, "b": "new"})];
    assert_eq!(view(&client, "t").await, rows);
    server.kill().unwrap();
    let server = start(&preceding_server(), folder.path(), Store::Embedded);
    assert_eq!(view(&client_of(server.port()).await, "t").await, rows);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "run by dev/upgrade.sh"]
async fn tables_and_connectors_survive_a_rolling_upgrade_and_rollback() {
    let (old, new) = (preceding_server(), server_binary());
    let (nats, logs) = (Nats::start(NatsOptions::for_nodes()).unwrap(), tempfile::tempdir().unwrap());
    let mut seats = cluster_with_connectors(&nats, logs.path(), &old).await;
    let mut shop = Shop::start(seats[0].options.port).await;
    for (replaced, release, called) in [(0, &new, 0), (1, &new, 2), (2, &new, 1), (1, &old, 1), (1, &new, 0)]
    {
        tokio::task::block_in_place(|| seats[replaced].replace(release));
        until_all_run(&seats).await;
        shop.round(seats[called].options.port).await;
    }
    shop.check_hold(seats[0].options.port).await;
}
