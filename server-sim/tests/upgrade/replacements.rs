//! Tests the values of `STATE` that release 0.9 lacks.

use crate::support::connect;
use crate::upgrade::release::preceding_server;
use crate::upgrade::stored_state::client_of;
use crate::upgrade::{DEADLINE, started_seats};
use hstream_testkit::nats::{Nats, NatsOptions};
use hstream_testkit::{eventually, server_binary};
use hstreamdb_proto::api::CommandQuery;
use hstreamdb_proto::metadata::EDITION;
use tonic::{Request, Status};

const COUNTS: &str = "CREATE OR REPLACE VIEW v AS SELECT COUNT(*) AS n FROM s";

async fn run_in_2028(port: u16, sql: &str) -> Result<(), Status> {
    let mut request = Request::new(CommandQuery { stmt_text: sql.to_owned() });
    request.metadata_mut().insert(EDITION, 2028_u16.into());
    connect(port).await.execute_query(request).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the server of release 0.9; make test-all PARTS=upgrade builds it and runs this test"]
async fn a_change_with_the_default_of_state_waits_for_its_owner_and_a_repetition_does_not() {
    let old = preceding_server();
    let new = server_binary();
    let nats = Nats::start(NatsOptions::for_nodes()).unwrap();
    let logs = tempfile::tempdir().unwrap();
    let mut seats = started_seats(&nats, logs.path(), [&new, &new, &old]);
    let port = seats[0].options.port;
    client_of(port).await.execute_query("CREATE STREAM s").await.unwrap();
    connect(seats[2].options.port)
        .await
        .execute_query(CommandQuery { stmt_text: COUNTS.into() })
        .await
        .unwrap();
    run_in_2028(port, COUNTS).await.unwrap();
    let changed = format!("{COUNTS} WHERE a > 0");
    for sql in [changed.as_str(), &format!("{COUNTS} WITH (STATE = WARN)"), "REFRESH VIEW v"] {
        let refused = run_in_2028(port, sql).await.expect_err(sql);
        assert!(refused.message().contains("upgrade these nodes"), "{refused}");
    }

    seats[2].replace(&new);
    eventually("the view is replaced", DEADLINE, async || run_in_2028(port, &changed).await.ok()).await;
}
