//! Tests of accounts with limits, tiers and credentials files.

use super::{ask, limited_account, options};
use crate::{JetStreamOptions, JetStreamStore, OpenError};
use hstream_store::contract::{batch, spec};
use hstream_store::{ShardSpec, StoreError};
use hstream_testkit::nats::{Nats, NatsAccount, NatsOptions};
use hstream_testkit::{HANG_TIMEOUT, eventually};
use serde_json::json;
use std::path::Path;
use std::time::Duration;

const MIB: u64 = 1 << 20;

/// Starts servers that trust an operator, whose account has a limit per tier. Returns them and the account.
fn operator_mode(peers: usize, tier_limit: u64) -> (Nats, NatsAccount) {
    let account = NatsAccount::generate();
    let further = account.server_configuration(tier_limit).unwrap();
    (Nats::start(NatsOptions { peers, further, ..NatsOptions::for_nodes() }).unwrap(), account)
}

/// Writes the credentials file of a new user of `account`.
fn log_in(nats: &Nats, account: &NatsAccount, file: &Path) -> JetStreamOptions {
    std::fs::write(file, account.new_user().unwrap()).unwrap();
    JetStreamOptions { credentials: Some(file.to_owned()), ..options(nats, "x") }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_logs_in_with_a_credentials_file() {
    let (nats, account) = operator_mode(1, 64 * MIB);
    let file = nats.folder().join("user.creds");
    let refusal = async |options| JetStreamStore::open(options).await.unwrap_err().to_string();
    let refused = refusal(log_in(&nats, &NatsAccount::generate(), &file)).await;
    assert!(refused.contains("--store-credentials-path: authorization violation"), "{refused}");

    let options = log_in(&nats, &account, &file);
    let store = JetStreamStore::open(options.clone()).await.unwrap();
    store.log().create_shards(&[spec(1)]).await.unwrap();
    store.log().append(1, batch("record")).await.unwrap();
    assert_eq!(crate::payload_limit::ask(&options, "127.0.0.1", nats.port(0)).await.unwrap(), None);

    std::fs::write(&file, "secret").unwrap();
    let refused = refusal(options).await;
    assert!(refused.contains("user.creds: it is not a NATS credentials file"), "{refused}");
    assert!(!refused.contains("secret"), "{refused}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn appends_may_fill_a_tier_whose_limit_is_for_one_replica() {
    let (nats, account) = operator_mode(3, 8 * MIB);
    let options = log_in(&nats, &account, &nats.folder().join("user.creds"));
    let store = JetStreamStore::open(options.clone()).await.unwrap();
    let log = store.log();
    log.create_shards(&[ShardSpec { replicas: 3, ..spec(1) }]).await.unwrap();
    let mut stored = 0;
    let refused = loop {
        match log.append(1, batch("x".repeat(128 << 10))).await {
            Ok(_) => stored += 128 << 10,
            Err(error) => break error,
        }
        assert!(stored < 8 * MIB, "the reserve was used");
    };
    assert!(
        matches!(&refused, StoreError::DiskFull(why) if why.contains("almost reached its limit")),
        "{refused}"
    );
    // Seven eighths of the limit, less what the servers may have counted twice.
    assert!(stored > 6 * MIB, "{stored}");
    // Each peer reports its part of the usage with a delay.
    eventually("the tier's usage exceeds the limit for one replica", HANG_TIMEOUT, async || {
        let tier = &ask(&options, "INFO", json!({})).await["tiers"]["R3"];
        (tier["storage"].as_u64().unwrap() > tier["limits"]["max_storage"].as_u64().unwrap()).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn open_reports_an_account_over_its_storage_limit() {
    let nats =
        Nats::start(NatsOptions { further: limited_account(64 * MIB), ..NatsOptions::for_nodes() }).unwrap();
    let options = JetStreamOptions { open_within: Duration::from_secs(3), ..options(&nats, "x") };
    let store = JetStreamStore::open(super::options(&nats, "x")).await.unwrap();
    store.log().create_shards(&[spec(1)]).await.unwrap();
    for _ in 0..4 {
        store.log().append(1, batch("x".repeat(512 << 10))).await.unwrap();
    }
    store.close().await;
    nats.stop(0).unwrap();
    let file = nats.folder().join("peer-0.conf");
    let lowered =
        std::fs::read_to_string(&file).unwrap().replace(&limited_account(64 * MIB), &limited_account(MIB));
    std::fs::write(file, lowered).unwrap();
    nats.restart(0).unwrap();
    nats.ready().await.unwrap();

    let refused = JetStreamStore::open(options).await.unwrap_err().to_string();
    assert!(refused.contains("is over its storage limit (the account uses 2.0 MiB of 1.0 MiB)"), "{refused}");
}

/// Starts a server with an account that has these settings, and returns the options of its user.
fn with_account(settings: &str) -> (Nats, JetStreamOptions) {
    let further =
        format!("accounts {{ A {{ {settings}, users: [{{ user: a, password: b }}] }} }}\nno_auth_user: a");
    let nats = Nats::start(NatsOptions { further, ..NatsOptions::for_nodes() }).unwrap();
    let url = format!("nats://a:b@127.0.0.1:{}/x", nats.port(0));
    (nats, JetStreamOptions::new(url.parse().unwrap()))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_max_payload_of_the_account_limits_batches_and_frames() {
    let (_nats, options) = with_account("jetstream: enabled, limits { max_payload: 300000 }");
    let refused = JetStreamStore::open(options.clone()).await.unwrap_err();
    assert!(matches!(refused, OpenError::SmallPayload { found: 300_000, .. }), "{refused}");

    let store = JetStreamStore::open(JetStreamOptions { max_batch_bytes: 200_000, ..options }).await.unwrap();
    let log = store.log();
    log.create_shards(&[spec(1)]).await.unwrap();
    // NATS would close the connection at every attempt to send several of these in one frame.
    let appends = (0..20).map(|_| log.append(1, batch("x".repeat(190_000))));
    futures::future::try_join_all(appends).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_account_that_requires_max_bytes_is_refused_with_the_remedy() {
    let (_nats, options) = with_account("jetstream { max_file: 1GB, max_bytes_required: true }");
    let refused = JetStreamStore::open(options).await.unwrap_err();
    assert!(matches!(refused, OpenError::Denied { .. }), "{refused}");
    assert!(refused.to_string().contains("turn off max_bytes_required"), "{refused}");
}
