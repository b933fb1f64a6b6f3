//! Tests views that release 0.9 has computed with its time zone rules.

use crate::upgrade::DEADLINE;
use crate::upgrade::release::{Feature, old_server_with};
use crate::upgrade::stored_state::{client_of, start, view};
use hstream_testkit::{Store, eventually, server_binary};
use hstreamdb::{Client, Offset};
use serde_json::json;

const WARNING: &str = "earlier rules of the time zone America/Vancouver";
/// It is 23:30 on the day before with the earlier rules, and 00:30 with the current ones.
const INSTANT: &str = "2027-01-04T07:30:00Z";

/// Returns the response with its warnings.
async fn run(client: &Client, sql: &str) -> String {
    format!("{:?}", client.execute_query(sql).await.expect(sql))
}

async fn count_days(client: &Client, name: &str, source: &str, zone: &str) {
    let day = format!("(at AT TIME ZONE '{zone}')::DATE::TEXT");
    run(
        client,
        &format!("CREATE VIEW {name} AS SELECT {day} AS day, COUNT(*) AS n FROM {source} GROUP BY 1;"),
    )
    .await;
}

async fn warns(client: &Client, name: &str) -> bool {
    let read = async || client.query(&format!("SELECT * FROM {name};")).await.ok();
    let rows = eventually("the view is served", DEADLINE, read).await;
    rows.warnings().iter().any(|warning| warning.message.contains(WARNING))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "run by dev/upgrade.sh"]
async fn a_view_of_a_changed_zone_warns_until_it_is_rebuilt() {
    let old = old_server_with(&[Feature::Cancellations]).await;
    let folder = tempfile::tempdir().unwrap();
    let server = start(&old, folder.path(), Store::Embedded);
    let client = client_of(server.port()).await;
    run(&client, "CREATE TABLE t (id INT PRIMARY KEY, at TIMESTAMPTZ);").await;
    run(&client, "CREATE STREAM whole (at TIMESTAMPTZ);").await;
    run(&client, "CREATE STREAM trimmed (at TIMESTAMPTZ);").await;
    for source in ["t", "whole", "trimmed"] {
        count_days(&client, &format!("of_{source}"), source, "America/Vancouver").await;
    }
    count_days(&client, "berlin", "t", "Europe/Berlin").await;
    run(&client, "CREATE VIEW reader AS SELECT MAX(day) AS day FROM of_t;").await;
    run(&client, &format!("INSERT INTO t VALUES (1, '{INSTANT}') WITH (WAIT = TRUE);")).await;
    run(&client, &format!("INSERT INTO whole VALUES ('{INSTANT}');")).await;
    run(&client, &format!("INSERT INTO trimmed VALUES ('{INSTANT}');")).await;
    let before = [json!({"day": "2027-01-03", "n": 1})];
    for name in ["of_t", "of_whole", "of_trimmed"] {
        assert_eq!(view(&client, name).await, before, "{name}");
    }
    client.trim_stream("trimmed", Offset::Latest).await.unwrap();
    server.stop().unwrap();

    let server = start(&server_binary(), folder.path(), Store::Embedded);
    let client = client_of(server.port()).await;
    count_days(&client, "new", "t", "America/Vancouver").await;
    assert!(!warns(&client, "new").await);
    assert!(!warns(&client, "berlin").await);
    assert!(warns(&client, "reader").await);
    for name in ["of_t", "of_whole"] {
        run(&client, &format!("REFRESH VIEW {name};")).await;
        assert!(warns(&client, name).await, "{name}");
        run(&client, &format!("REFRESH VIEW {name} WITH (STATE = REBUILD, CASCADE = TRUE);")).await;
        assert!(!warns(&client, name).await, "{name}");
        assert_eq!(view(&client, name).await, [json!({"day": "2027-01-04", "n": 1})], "{name}");
    }
    assert!(!warns(&client, "reader").await);
    assert_eq!(view(&client, "reader").await, [json!({"day": "2027-01-04"})]);

    let response = run(&client, "REFRESH VIEW of_trimmed WITH (STATE = REBUILD);").await;
    assert!(response.contains("cannot be counted again"), "{response}");
    assert!(warns(&client, "of_trimmed").await);
    assert_eq!(view(&client, "of_trimmed").await, before);
}
