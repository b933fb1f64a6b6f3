//! Tests queries that release 0.9 has computed with its time zone rules.

use crate::upgrade::release::{Feature, old_server_with, preceding_server};
use crate::upgrade::stored_state::{client_of, start, view};
use crate::upgrade::{DEADLINE, started_seats};
use hstream_testkit::nats::{Nats, NatsOptions};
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

fn day_in(zone: &str) -> String {
    format!("(at AT TIME ZONE '{zone}')::DATE::TEXT")
}

async fn count_days(client: &Client, name: &str, source: &str, zone: &str) {
    let day = day_in(zone);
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
#[ignore = "needs the server of release 0.9; make test-all PARTS=upgrade builds it and runs this test"]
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
    let day = day_in("America/Vancouver");
    run(
        &client,
        &format!("CREATE STREAM counts AS SELECT {day} AS day, COUNT(*) AS n FROM whole GROUP BY 1;"),
    )
    .await;
    run(&client, &format!("CREATE STREAM days AS SELECT {day} AS day FROM whole;")).await;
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

    assert!(!run(&client, "DESCRIBE QUERY days;").await.contains(WARNING));
    // Reading the source again would write the results a second time.
    let response = run(&client, "REFRESH QUERY counts WITH (STATE = REBUILD);").await;
    assert!(response.contains("use STATE = DISCARD") && !response.contains("EARLIEST"), "{response}");
    assert!(run(&client, "DESCRIBE QUERY counts;").await.contains(WARNING));
    run(&client, "REFRESH QUERY counts WITH (STATE = DISCARD);").await;
    assert!(!run(&client, "DESCRIBE QUERY counts;").await.contains(WARNING));

    let response = run(&client, "REFRESH VIEW of_trimmed WITH (STATE = REBUILD);").await;
    assert!(response.contains("keeps its state from earlier time zone rules"), "{response}");
    assert!(warns(&client, "of_trimmed").await);
    assert_eq!(view(&client, "of_trimmed").await, before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the server of release 0.9; make test-all PARTS=upgrade builds it and runs this test"]
async fn a_view_that_began_beside_a_node_with_other_rules_warns_until_it_is_rebuilt_without_one() {
    const REBUILD: &str = "REFRESH VIEW v WITH (STATE = REBUILD);";
    let old = preceding_server();
    let new = server_binary();
    let nats = Nats::start(NatsOptions::for_nodes()).unwrap();
    let logs = tempfile::tempdir().unwrap();
    let mut seats = started_seats(&nats, logs.path(), [&new, &new, &old]);
    let client = client_of(seats[0].options.port).await;
    run(&client, "CREATE STREAM s (at TIMESTAMPTZ);").await;
    count_days(&client, "v", "s", "America/Vancouver").await;
    run(&client, &format!("INSERT INTO s VALUES ('{INSTANT}');")).await;
    run(&client, REBUILD).await;

    seats[2].replace(&new);
    assert!(warns(&client, "v").await);
    run(&client, REBUILD).await;
    assert!(!warns(&client, "v").await);
    assert_eq!(view(&client, "v").await, [json!({"day": "2027-01-04", "n": 1})]);
}
