//! Tests of accounts with limits, tiers and credentials files.

use super::{ask, limited_account, options};
use crate::{JetStreamOptions, JetStreamStore};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use hstream_store::contract::{batch, spec};
use hstream_store::{ShardSpec, StoreError};
use hstream_testkit::nats::{Nats, NatsOptions};
use nkeys::KeyPair;
use serde_json::{Value, json};
use std::path::Path;
use std::time::Duration;

const MIB: u64 = 1 << 20;

fn jwt(issuer: &KeyPair, subject: &KeyPair, mut nats: Value) -> String {
    nats["version"] = json!(2);
    let claims = json!({ "jti": "id", "iat": 1, "iss": issuer.public_key(), "sub": subject.public_key(), "nats": nats });
    let parts = [json!({ "typ": "JWT", "alg": "ed25519-nkey" }), claims];
    let signed = parts.map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
    format!("{signed}.{}", URL_SAFE_NO_PAD.encode(issuer.sign(signed.as_bytes()).unwrap()))
}

/// Starts servers that trust an operator, whose account has a limit per tier. Returns them and the key of the account.
fn operator_mode(peers: usize, tier_limit: u64) -> (Nats, KeyPair) {
    let (operator, system, account) =
        (KeyPair::new_operator(), KeyPair::new_account(), KeyPair::new_account());
    let mut limits = json!({ "subs": -1, "data": -1, "payload": -1, "conn": -1, "imports": -1, "exports": -1, "wildcards": true });
    let system_jwt = jwt(&operator, &system, json!({ "type": "account", "limits": limits }));
    let tier = json!({ "disk_storage": tier_limit, "mem_storage": -1, "streams": -1, "consumer": -1 });
    limits["tiered_limits"] = json!({ "R1": tier, "R3": tier });
    let further = format!(
        "operator: {}\nsystem_account: {system}\nresolver: MEMORY\nresolver_preload {{ {system}: {system_jwt:?}, {}: {:?} }}",
        jwt(&operator, &operator, json!({ "type": "operator" })),
        account.public_key(),
        jwt(&operator, &account, json!({ "type": "account", "limits": limits })),
        system = system.public_key(),
    );
    (Nats::start(NatsOptions { peers, further, ..NatsOptions::for_nodes() }).unwrap(), account)
}

/// Writes the credentials file of a new user of `account`.
fn log_in(nats: &Nats, account: &KeyPair, file: &Path) -> JetStreamOptions {
    let user = KeyPair::new_user();
    let jwt = jwt(account, &user, json!({ "type": "user", "subs": -1, "data": -1, "payload": -1 }));
    let text = format!(
        "-----BEGIN NATS USER JWT-----\n{jwt}\n------END NATS USER JWT------\n\n*** IMPORTANT ***\n\n\
         -----BEGIN USER NKEY SEED-----\n{}\n------END USER NKEY SEED------\n",
        user.seed().unwrap()
    );
    std::fs::write(file, text).unwrap();
    JetStreamOptions { credentials: Some(file.to_owned()), ..options(nats, "x") }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_logs_in_with_a_credentials_file() {
    let (nats, account) = operator_mode(1, 64 * MIB);
    let file = nats.folder().join("user.creds");
    let refusal = async |options| JetStreamStore::open(options).await.unwrap_err().to_string();
    let refused = refusal(log_in(&nats, &KeyPair::new_account(), &file)).await;
    assert!(refused.contains("--store-credentials-path: authorization violation"), "{refused}");

    let options = log_in(&nats, &account, &file);
    let store = JetStreamStore::open(options.clone()).await.unwrap();
    store.log().create_shards(&[spec(1)]).await.unwrap();
    store.log().append(1, batch("record")).await.unwrap();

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
    let tier = &ask(&options, "INFO", json!({})).await["tiers"]["R3"];
    assert!(tier["storage"].as_u64() > tier["limits"]["max_storage"].as_u64(), "{tier}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_over_an_account_that_is_past_its_limit_says_so() {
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
