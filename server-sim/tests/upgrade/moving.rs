//! Tests a move to NATS that begins with a data directory of an earlier release.

use crate::support::{append, connect, create, payloads, read_all};
use crate::upgrade::release::{Feature, old_server};
use hstream_testkit::nats::{Nats, NatsOptions};
use hstream_testkit::{ServerOptions, ServerProcess, Store, server_binary};
use std::process::Command;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "run by dev/upgrade.sh"]
async fn an_old_data_directory_moves_to_nats() {
    let old = old_server();
    let (nats, folder) = (Nats::start(NatsOptions::for_nodes()).unwrap(), tempfile::tempdir().unwrap());
    let (data, backup) = (folder.path().join("data"), folder.path().join("backup"));
    let mut options = ServerOptions { binary: old, store: Store::Embedded, ..ServerOptions::new(&data) };
    let server = ServerProcess::start(&options).unwrap();
    let mut client = connect(server.port()).await;
    let shard = create(&mut client, "s", 1).await[0];
    append(&mut client, shard, "a").await;
    server.stop().unwrap();

    let url = nats.store_url("moved");
    for (command, store) in
        [("backup", ["--data-dir", data.to_str().unwrap()]), ("restore", ["--store", &url])]
    {
        let output = Command::new(server_binary()).arg(command).arg(&backup).args(store).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }
    options.store = Store::At(url);
    // A release before 0.7 would serve the imported records with other ids.
    if !Feature::Tables.is_in(&options.binary).await {
        let Err(refused) = ServerProcess::start(&options) else { panic!("the earlier release has started") };
        assert!(refused.to_string().contains("log/lanes"), "{refused}");
    }

    options.binary = server_binary();
    let server = ServerProcess::start(&options).unwrap();
    let mut client = connect(server.port()).await;
    append(&mut client, shard, "b").await;
    assert_eq!(payloads(&read_all(&mut client, shard).await), ["a", "b"]);
}
