//! Tests of the defaults of new sinks.

use super::io_node::IoNode;
use hstream_testkit::Store;
use hstreamdb_proto::api::CreateConnectorRequest;
use serde_json::{Value, json};
use tonic::Code;

#[tokio::test]
async fn only_database_sinks_keep_their_position() {
    let node = IoNode::start_with(Store::Embedded, &[]).await;
    node.sql("CREATE STREAM s (id INT)").await;
    let sink = |name: &str, rest: &str| format!(r#"CREATE SINK CONNECTOR {name} TO {rest} "stream" = 's')"#);
    let client = node.library().await;
    let run = async |sql: String| format!("{:?}", client.execute(&sql, ()).await.unwrap().warnings());
    let kept = |config: String| serde_json::from_str::<Value>(&config).unwrap()["keep_position"].as_bool();
    for (name, rest, expected) in [
        ("a", r#"sqlite WITH ("path" = 'a.db',"#, Some(true)),
        ("a", r#"sqlite WITH ("path" = 'a.db',"#, Some(true)),
        ("c", r#"sqlite WITH ("path" = 'c.db', "keep_position" = FALSE,"#, Some(false)),
        ("d", "blackhole WITH (", None),
    ] {
        assert!(!run(sink(name, rest)).await.contains("already exists"), "{name}");
        assert_eq!(kept(node.get(name).await.config), expected, "{name}");
    }
    assert!(run(sink("a", r#"sqlite WITH ("path" = 'x.db',"#)).await.contains("with another path"));

    for (path, expected) in
        [("e.db", Ok(Some(true))), ("e.db", Ok(Some(true))), ("x.db", Err(Code::AlreadyExists))]
    {
        let config = json!({"stream": "s", "path": path}).to_string();
        let request = CreateConnectorRequest {
            name: "e".into(),
            r#type: "SINK".into(),
            target: "sqlite".into(),
            config,
        };
        let created = node.client().create_connector(request).await;
        assert_eq!(
            created.map(|created| kept(created.into_inner().config)).map_err(|error| error.code()),
            expected
        );
    }
}
