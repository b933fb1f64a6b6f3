//! A client with the newest edition in a cluster whose nodes are being upgraded.

use super::release::preceding_server;
use super::{DEADLINE, seats};
use hstream_testkit::nats::{Nats, NatsOptions};
use hstream_testkit::{eventually, server_binary};
use hstreamdb::{Client, ErrorKind, Record, StreamOptions};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the server of release 0.9; make test-all PARTS=upgrade builds it and runs this test"]
async fn sql_with_edition_2028_works_once_one_node_has_it() {
    let old = preceding_server();
    let folder = tempfile::tempdir().unwrap();
    let nats = Nats::start(NatsOptions::for_nodes()).unwrap();
    let mut seats = seats(&nats, folder.path());
    std::thread::scope(|scope| {
        for seat in &mut seats {
            scope.spawn(|| seat.start(&old));
        }
    });
    let url = format!("hstream://127.0.0.1:{}", seats[0].options.port);
    let client = Client::builder().url(url).edition(2028).await.unwrap();
    client.create_stream("s", StreamOptions::new()).await.unwrap();
    client.append("s", Record::hrecord_json(r#"{"n": 7}"#).unwrap()).await.unwrap();
    assert_eq!(client.execute("SHOW STREAMS", ()).await.unwrap_err().kind(), ErrorKind::Unimplemented);

    seats[2].replace(&server_binary());
    // Several names, so that nodes of both releases own a view.
    for view in ["a", "b", "c", "d", "e", "f"] {
        for total in ["SUM(n)", "MAX(n)"] {
            let create = format!("CREATE OR REPLACE VIEW {view} AS SELECT {total} AS total FROM s");
            eventually(&create, DEADLINE, async || {
                client.execute(&create, ()).await.map(drop).map_err(|error| error.to_string())
            })
            .await;
            let result = client.execute(&format!("SELECT total FROM {view}"), ()).await.unwrap();
            assert_eq!(result.all().await.unwrap()[0]["total"], 7, "{create}");
        }
    }
}
