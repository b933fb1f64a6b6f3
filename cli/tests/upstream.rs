//! Tests against a server that speaks only upstream's protocol.

use crate::cluster::Cluster;
use hstream_testkit::{Fault, RpcProxy};

#[tokio::test(flavor = "multi_thread")]
async fn commands_work_and_doctor_checks_only_the_connection() {
    let mut cluster = Cluster::start(&[]);
    let proxy = RpcProxy::start_broken(cluster.server.port(), Fault::Published).await.unwrap();
    cluster.url = proxy.url();
    cluster.file("a.ndjson", "{\"a\":1}\n");
    for (words, expected) in [
        (&["stream", "create", "s"][..], "without limit"),
        (&["stream", "create", "s"], "without limit"),
        (&["append", "s", "a.ndjson"], "1 record stored"),
        (&["subscription", "create", "x", "--stream", "s"], "600 seconds"),
        (&["subscribe", "x", "-n", "1"], "{\"a\":1}"),
        (&["sql", "-e", "CREATE STREAM t"], "Stream t created"),
        (&["sql", "-e", "INSERT INTO t (a) VALUES (2)"], "stored"),
        (&["doctor", "--fail-on", "warning"], "only the connection was checked"),
    ] {
        let printed = cluster.printed(words);
        assert!(printed.contains(expected), "{words:?}: {printed}");
    }
}
