//! Tests of the schema that a sink declares.

use super::*;

fn properties(start: &Value) -> Vec<String> {
    let schema = &start["catalog"]["streams"][0]["stream"]["json_schema"];
    schema["properties"].as_object().unwrap().keys().cloned().collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn new_field_restarts_the_destination_with_a_wider_schema() {
    let node = Node::new().await;
    let stream = node.stream("s", 1).await;
    node.fill(&stream, 0..10, 5).await;
    let run = node.run(json!({}), json!({"stream": "s", "state_every": "100ms"}));
    run.confirms(10).await;
    node.append(&stream, 0, &["{\"n\":10}".into(), "{\"n\":11,\"b\":\"x\"}".into(), "{\"n\":12}".into()])
        .await;
    run.confirms(13).await;
    run.stop().await;
    assert_eq!(node.numbers(), (0..13).collect::<Vec<_>>());
    assert_eq!(node.undeclared(), "");
    let reported: Vec<_> = node.starts().iter().map(properties).collect();
    assert_eq!(reported, [vec!["_hstream_record_id", "n"], vec!["_hstream_record_id", "b", "n"]]);
    // The next run already knows the new field.
    node.append(&stream, 0, &["{\"b\":\"y\"}".into()]).await;
    let run = node.run(json!({}), json!({"stream": "s", "state_every": "100ms"}));
    run.confirms(1).await;
    run.stop().await;
    assert_eq!((node.starts().len(), node.undeclared()), (3, String::new()));
}

#[tokio::test(flavor = "multi_thread")]
async fn frequent_new_fields_do_not_cause_a_restart_each() {
    let node = Node::new().await;
    let stream = node.stream("s", 1).await;
    for first in (0..3000).step_by(100) {
        let payloads: Vec<_> =
            (first..first + 100).map(|n| format!("{{\"n\":{n},\"k{}\":1}}", n / 10)).collect();
        node.append(&stream, 0, &payloads).await;
    }
    let run = node.run(json!({}), json!({"stream": "s", "state_every": "100ms"}));
    run.confirms(3000).await;
    run.stop().await;
    assert_eq!(node.numbers(), (0..3000).collect::<Vec<_>>());
    assert_eq!((node.starts().len(), node.undeclared()), (2, String::new()));
}

#[tokio::test(flavor = "multi_thread")]
async fn primary_key_sets_dedup_mode_key_and_cursor_in_the_catalog() {
    let node = Node::new().await;
    let stream = node.stream("s", 1).await;
    node.fill(&stream, 0..3, 3).await;
    let run = node.run(json!({}), json!({"stream": "s", "primary_key": "n", "state_every": "100ms"}));
    run.confirms(3).await;
    run.stop().await;
    let entry = &node.starts()[0]["catalog"]["streams"][0];
    assert_eq!(entry["destination_sync_mode"], "append_dedup");
    assert_eq!(
        (&entry["primary_key"], &entry["cursor_field"]),
        (&json!([["n"]]), &json!(["_hstream_order"]))
    );
    assert_eq!(node.undeclared(), "");
    let failure = node.run(json!({}), json!({"stream": "s", "primary_key": "id"})).fails().await;
    assert!(failure.final_ && failure.why.contains("\"id\" is not a field"), "{failure}");
}

#[tokio::test(flavor = "multi_thread")]
async fn labelled_columns_of_an_earlier_release_keep_their_labels() {
    let node = Node::new().await;
    let stream = node.stream("s", 1).await;
    let earlier =
        json!([["at", {"object": [["$timestamp", "text"]]}], ["sum", {"object": [["$numberLong", "text"]]}]]);
    node.saved().put(vec![("columns/s".to_owned(), earlier.to_string().into())]).await.unwrap();
    let at = json!({"$timestamp": "2026-01-05T10:00:00Z"});
    // The second run reads the columns that the first has stored.
    for sum in [json!({"$numberDouble": "1.5"}), json!({"$numberLong": "2"})] {
        node.append(&stream, 0, &[json!({"at": at, "sum": sum, "new": at}).to_string()]).await;
        let run = node.run(json!({}), json!({"stream": "s", "state_every": "100ms"}));
        run.confirms(1).await;
        run.stop().await;
        let data = node.data().pop().unwrap();
        assert_eq!((&data["at"], &data["sum"], &data["new"]), (&at, &sum, &at["$timestamp"]));
        let start = node.starts().pop().unwrap();
        let declared = &start["catalog"]["streams"][0]["stream"]["json_schema"]["properties"];
        assert_eq!([&declared["at"]["type"][1], &declared["sum"]["type"][1]], ["object", "object"]);
        assert_eq!(declared["new"]["format"], "date-time");
    }
}
