//! Tests the calls that find their node by a statement, a view or a program, while that node is frozen.

use super::cluster::{AllowedPrograms, Cluster};
use super::io_node::{TARGET, TIMEOUT};
use crate::support::refusal;
use futures::FutureExt as _;
use futures::future::join_all;
use hstream_testkit::eventually;
use hstreamdb_proto::api::*;
use hstreamdb_proto::extension::{InspectConnectorRequest, TEST_CONNECTOR};
use hstreamdb_proto::internal::call_unary;
use hstreamdb_proto::metadata::OWNER_UNREACHABLE;
use tonic::client::Grpc;
use tonic::transport::Channel;
use tonic::{Code, Request};

const VIEW: &str = "CREATE OR REPLACE VIEW v AS SELECT k, COUNT(*) AS n FROM s GROUP BY k;";
const QUERY: &str = "CREATE OR REPLACE STREAM q AS SELECT * FROM s;";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_for_a_frozen_node_are_refused_as_not_applied() {
    let mut cluster = Cluster::with_lease(&[AllowedPrograms::Nothing, AllowedPrograms::Both], "600000").await;
    let (entrance, mut owner) = (cluster.wire(1).await, cluster.wire(2).await);
    let spec = async || {
        entrance
            .clone()
            .get_connector_spec(GetConnectorSpecRequest { r#type: "SINK".into(), target: TARGET.into() })
            .await
            .map(drop)
    };
    eventually("node 1 knows the programs of node 2", TIMEOUT, async || spec().await.ok()).await;
    // A statement creates its query on the node that it reaches.
    for sql in ["CREATE STREAM s;", VIEW, QUERY] {
        owner.execute_query(CommandQuery { stmt_text: sql.into() }).await.unwrap();
    }
    let execute = async |sql: &str| {
        entrance.clone().execute_query(CommandQuery { stmt_text: sql.into() }).await.map(drop)
    };
    execute("PAUSE QUERY q;").await.unwrap();
    let name_on = async |node| {
        let found = async || {
            let name = format!("c{}", rand::random::<u32>());
            (cluster.looked_up(1, &name).await == node).then_some(name)
        };
        eventually("a name that the node owns", TIMEOUT, found).await
    };
    let (name, remote_name) = (name_on(1).await, name_on(2).await);
    let sink = format!("CREATE SINK CONNECTOR {remote_name} TO blackhole WITH (stream = 's');");
    let (first, frozen) = (cluster.process(1), cluster.process(2));
    let channel = Channel::from_shared(format!("http://127.0.0.1:{}", first.port())).unwrap();
    let mut extensions = Grpc::new(channel.connect().await.unwrap());

    frozen.pause().unwrap();
    let replace = CreateQueryRequest { sql: QUERY.into(), query_name: "other".into() };
    let delete = DeleteViewRequest { view_id: "v".into(), ignore_non_exist: false };
    let for_owner = [VIEW, "DROP VIEW v;", "DROP VIEW v CASCADE;", "TERMINATE QUERY q;", &sink]
        .map(|sql| execute(sql).boxed_local());
    let for_owner = for_owner.into_iter().chain([
        async { entrance.clone().create_query(replace).await.map(drop) }.boxed_local(),
        async { entrance.clone().delete_view(delete).await.map(drop) }.boxed_local(),
    ]);
    let create =
        CreateConnectorRequest { name, r#type: "SINK".into(), target: TARGET.into(), config: "{}".into() };
    let test = InspectConnectorRequest { r#type: "SINK".into(), target: TARGET.into(), ..Default::default() };
    let for_program = [
        spec().boxed_local(),
        async { entrance.clone().create_connector(create).await.map(drop) }.boxed_local(),
        async { call_unary::<_, _, ()>(&mut extensions, TEST_CONNECTOR, Request::new(test)).await.map(drop) }
            .boxed_local(),
    ];
    let (for_owner, for_program) = tokio::join!(join_all(for_owner), join_all(for_program));
    for (outcomes, expected) in [
        (for_owner, (Code::FailedPrecondition, "WrongServer", true)),
        (for_program, (Code::Unavailable, "ServerNotAvailable", false)),
    ] {
        for outcome in outcomes {
            let is_marked = outcome.as_ref().unwrap_err().metadata().contains_key(OWNER_UNREACHABLE);
            let (code, body) = refusal(outcome);
            let (_, class, detail) = body.expect("a body, which says that nothing was applied");
            assert_eq!((code, class.as_str(), is_marked), expected, "{detail}");
            assert!(detail.to_string().contains("node 2, which"), "{detail}");
        }
    }

    frozen.resume().unwrap();
    // Node 1 may still declare node 2 down, which ends a forwarded call. A read can be repeated.
    eventually("the view still answers", TIMEOUT, async || execute("SELECT * FROM v;").await.ok()).await;
    assert!(cluster.client.list_connectors().await.unwrap().is_empty());
}
