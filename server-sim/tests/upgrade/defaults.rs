//! Tests that a statement has the defaults of the node that receives it, also if a node of the other release runs it.

use crate::support::{connect, poll};
use crate::upgrade::queries::until_all_run;
use crate::upgrade::stored_state::client_of;
use crate::upgrade::{DEADLINE, preceding_server, started_seats};
use hstream_testkit::nats::{Nats, NatsOptions};
use hstream_testkit::{eventually, server_binary};
use hstreamdb::admin::ResourceKind;
use hstreamdb_proto::api::{CommandQuery, CreateQueryRequest};
use hstreamdb_proto::metadata::EDITION;
use hstreamdb_proto::structure::Object;
use serde_json::{Value, json};
use tonic::{Request, Status};

/// A plain gRPC client, which calls only one node.
#[derive(Clone, Copy)]
struct Caller {
    port: u16,
    /// Whether it sends the header of our clients.
    has_header: bool,
}

impl Caller {
    fn request<T>(self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if self.has_header {
            request.metadata_mut().insert(EDITION, 2028_u16.into());
        }
        request
    }

    async fn try_run(self, sql: &str) -> Result<String, Status> {
        let request = self.request(CommandQuery { stmt_text: sql.to_owned() });
        let rows = connect(self.port).await.execute_query(request).await?.into_inner().result_set;
        Ok(Value::from_iter(rows.iter().map(|row| json!(Object(row)))).to_string())
    }

    async fn run(self, sql: &str) -> String {
        self.try_run(sql).await.expect(sql)
    }

    async fn assert_refused(self, sql: &str, reason: &str) {
        let refusal = self.try_run(sql).await.expect_err(sql);
        assert!(refusal.message().contains(reason), "{sql}: {refusal}");
    }

    /// Creates views until one is placed on the node at `owner`, and returns the options in its stored text.
    async fn options_of_a_view_at(self, owner: u16) -> String {
        let client = client_of(self.port).await;
        for name in (0..40).map(|number| format!("named{number}")) {
            let sql = format!("CREATE VIEW {name} AS SELECT COUNT(*) AS n FROM s");
            let request = self.request(CreateQueryRequest { sql: sql.clone(), query_name: name.clone() });
            let query = connect(self.port).await.create_query(request).await.unwrap().into_inner();
            if client.lookup_resource(ResourceKind::Query, &name).await.unwrap().address.port() == owner {
                return query.query_text.replace(&sql, "");
            }
        }
        panic!("no view is placed on the node at port {owner}");
    }
}

fn counts_by(key: &str) -> String {
    format!("CREATE OR REPLACE STREAM counts AS SELECT COUNT(*) FROM s GROUP BY {key}")
}

/// Runs `check` with a caller of a node of one release, and the port of a node of the other. That node owns the table
/// `t` with one row, the view `v` and the query `counts`.
async fn across_releases(calls_preceding: bool, has_header: bool, check: impl AsyncFnOnce(Caller, u16)) {
    let old = preceding_server();
    let new = server_binary();
    let nats = Nats::start(NatsOptions::for_nodes()).unwrap();
    let logs = tempfile::tempdir().unwrap();
    let releases = if calls_preceding { [&*old, &new, &new] } else { [&*new, &old, &old] };
    let seats = started_seats(&nats, logs.path(), releases);
    until_all_run(&seats).await;
    let caller = Caller { port: seats[0].options.port, has_header };
    let owner = Caller { port: seats[1].options.port, has_header: true };
    for sql in [
        "CREATE STREAM s",
        "INSERT INTO s (a, b) VALUES (1, 1)",
        "CREATE TABLE t (id INT PRIMARY KEY, n INT)",
        "INSERT INTO t VALUES (0, 0)",
        &counts_by("a"),
        "CREATE VIEW v AS SELECT COUNT(*) AS n FROM s",
    ] {
        owner.run(sql).await;
    }
    eventually("the node knows the view", DEADLINE, async || caller.try_run("SELECT n FROM v").await.ok())
        .await;
    check(caller, owner.port).await;
}

async fn assert_safe_defaults(caller: Caller, owner: u16) {
    caller.run("CREATE TABLE t (id INT PRIMARY KEY, n INT)").await;
    assert!(caller.run("INSERT INTO t VALUES (1, 1)").await.contains("row_count"));
    caller.assert_refused("INSERT INTO t VALUES (0, 1)", "DuplicateKey").await;
    caller.assert_refused("SELECT 1 / id FROM t", "zero").await;
    caller.assert_refused(&counts_by("b"), "STATE = WARN").await;
    caller.run("CREATE OR REPLACE VIEW v AS SELECT SUM(a + 6) AS n FROM s").await;
    let is_rebuilt = async || caller.run("SELECT n FROM v").await.contains("\"7\"");
    poll("the view has the stored record", is_rebuilt).await;
    assert_eq!(caller.options_of_a_view_at(owner).await, " WITH (START = EARLIEST)");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "run by dev/upgrade.sh"]
async fn an_owner_of_the_preceding_release_applies_the_defaults_for_every_caller_of_this_one() {
    for has_header in [true, false] {
        across_releases(false, has_header, assert_safe_defaults).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "run by dev/upgrade.sh"]
async fn an_owner_of_this_release_applies_the_defaults_for_our_clients_of_the_preceding_one() {
    across_releases(true, true, assert_safe_defaults).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "run by dev/upgrade.sh"]
async fn an_owner_adds_no_defaults_to_a_statement_that_the_preceding_release_forwards() {
    across_releases(true, false, async |caller, owner| {
        caller.run("INSERT INTO t VALUES (0, 7) WITH (WAIT = TRUE)").await;
        assert!(caller.run("SELECT n FROM t").await.contains("\"7\""));
        caller.run("SELECT 1 / id FROM t").await;
        caller.run(&counts_by("b")).await;
        assert_eq!(caller.options_of_a_view_at(owner).await, "");
    })
    .await;
}
