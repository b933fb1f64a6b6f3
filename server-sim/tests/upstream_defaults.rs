//! Tests of the calls of upstream's clients in which the defaults differ from those of this project's interfaces.

use crate::support::{Client, TestNode, append, create, poll, refusal, shards, stream};
use hstreamdb::bindings::plain_row;
use hstreamdb_proto::api::{
    CommandQuery, CreateQueryRequest, GetStreamRequest, GetSubscriptionRequest, SpecialOffset, Stream,
    Subscription,
};
use hstreamdb_proto::structure::Object;
use serde_json::{Value, json};
use tonic::{Code, Status};

async fn run(client: &Client, sql: &str) -> Result<Vec<Value>, Status> {
    let response = client.clone().execute_query(CommandQuery { stmt_text: sql.to_owned() }).await?;
    Ok(response.get_ref().result_set.iter().map(|row| json!(Object(row))).collect())
}

/// Returns the values of the field `n` in a stream.
async fn numbers(client: &Client, stream: &str) -> Vec<Value> {
    let rows = run(client, &format!("SELECT n FROM {stream}")).await.unwrap();
    rows.iter().map(|row| plain_row(row["SELECTVIEW"].as_object().unwrap().clone())["n"].clone()).collect()
}

#[tokio::test]
async fn streams_and_subscriptions_are_created_as_sent_and_only_once() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = TestNode::start(dir.path()).await;
    let client = &mut node.client;
    for (name, backlog_duration) in [("kept", 0), ("daily", 86_400)] {
        let sent = Stream { backlog_duration, ..stream(name, 1) };
        client.create_stream(sent.clone()).await.unwrap();
        let found = client.get_stream(GetStreamRequest { name: name.to_owned() }).await.unwrap();
        assert_eq!(found.into_inner().stream.unwrap().backlog_duration, backlog_duration);
        assert_eq!(refusal(client.create_stream(sent).await).0, Code::AlreadyExists);
    }
    let shard = shards(client, "kept").await[0];
    append(client, shard, "stored").await;
    for offset in [SpecialOffset::Earliest, SpecialOffset::Latest] {
        let id = offset.as_str_name().to_owned();
        let sent = Subscription {
            subscription_id: id.clone(),
            stream_name: "kept".to_owned(),
            ack_timeout_seconds: 60,
            max_unacked_records: 100,
            offset: offset as i32,
            creation_time: None,
        };
        client.create_subscription(sent.clone()).await.unwrap();
        let found = client.get_subscription(GetSubscriptionRequest { id }).await.unwrap().into_inner();
        assert_eq!(Subscription { creation_time: None, ..found.subscription.unwrap() }, sent);
        assert_eq!(refusal(client.create_subscription(sent).await).0, Code::AlreadyExists);
    }
    node.stop().await;
}

#[tokio::test]
async fn the_temporary_stream_of_a_shell_gets_only_new_rows() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = TestNode::start(dir.path()).await;
    let client = &mut node.client;
    create(client, "s", 1).await;
    run(client, "INSERT INTO s (n) VALUES (1);").await.unwrap();
    let statement = |name: &str| format!("CREATE STREAM {name} AS SELECT n FROM s;");
    let sql = statement("cli_generated_stream_a");
    client.create_query(CreateQueryRequest { sql, query_name: "cli_generated_a".to_owned() }).await.unwrap();
    run(client, &statement("cli_generated_stream_b")).await.unwrap();
    run(client, &statement("other")).await.unwrap();
    run(client, "INSERT INTO s (n) VALUES (2);").await.unwrap();
    for (name, expected) in
        [("cli_generated_stream_a", &[2][..]), ("cli_generated_stream_b", &[2]), ("other", &[1, 2])]
    {
        poll("the new row has its result", async || numbers(client, name).await.contains(&json!(2))).await;
        assert_eq!(numbers(client, name).await, expected, "{name}");
    }
    node.stop().await;
}

#[tokio::test]
async fn an_identical_creation_succeeds_and_a_different_one_is_an_error() {
    let dir = tempfile::tempdir().unwrap();
    let node = TestNode::start(dir.path()).await;
    let library = hstreamdb::Client::connect(&node.node.url()).await.unwrap();
    for (head, body, other) in [
        ("STREAM", "s WITH (DURATION = INTERVAL 1 DAY)", "s WITH (DURATION = INTERVAL 2 DAY)"),
        ("STREAM", "d (n INT)", "d (n TEXT)"),
        ("STREAM", "r AS SELECT n FROM s", "r AS SELECT m FROM s"),
        ("VIEW", "v AS SELECT COUNT(*) AS n FROM s", "v AS SELECT COUNT(m) AS n FROM s"),
        ("TABLE", "t (id INT PRIMARY KEY, n INT)", "t (id TEXT PRIMARY KEY)"),
        ("INDEX", "i ON t (n)", "i ON t (n, id)"),
    ] {
        let different = format!("CREATE {head} {other};");
        for _ in 0..2 {
            run(&node.client, &format!("CREATE {head} {body};")).await.expect(body);
        }
        assert_eq!(refusal(run(&node.client, &different).await).0, Code::AlreadyExists, "{other}");
        run(&node.client, &format!("CREATE {head} IF NOT EXISTS {other};")).await.expect(other);
        assert_eq!(library.execute(&different, ()).await.expect(other).warnings().len(), 1, "{other}");
    }
    let create = async |field: &str| {
        let sql = format!("CREATE STREAM named AS SELECT {field} FROM s;");
        node.client.clone().create_query(CreateQueryRequest { sql, query_name: "q".to_owned() }).await
    };
    create("n").await.unwrap();
    create("n").await.unwrap();
    assert_eq!(refusal(create("m").await).0, Code::AlreadyExists);
    node.stop().await;
}
