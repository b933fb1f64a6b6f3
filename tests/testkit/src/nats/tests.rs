//! Tests against real NATS servers.

use super::*;
use crate::HANG_TIMEOUT;
use async_nats::{
    ConnectOptions,
    jetstream::{self, stream},
};

async fn publish(context: &jetstream::Context, text: &str) -> anyhow::Result<u64> {
    Ok(context.publish("log.a", text.to_owned().into()).await?.await?.sequence)
}

/// Creates a stream with a replica on every peer.
async fn stream_on(nats: &Nats, options: ConnectOptions) -> (async_nats::Client, jetstream::Context) {
    let client = options.connect(nats.urls()).await.unwrap();
    let mut context = jetstream::new(client.clone());
    context.set_timeout(HANG_TIMEOUT);
    let config = stream::Config {
        name: "LOG".into(),
        subjects: vec!["log.>".into()],
        num_replicas: nats.peers(),
        ..Default::default()
    };
    context.create_stream(config).await.unwrap();
    (client, context)
}

#[tokio::test]
async fn single_server_keeps_its_data_after_a_kill() {
    let nats =
        Nats::start(NatsOptions { sync_interval: Some("always".into()), ..NatsOptions::default() }).unwrap();
    let (_, context) = stream_on(&nats, ConnectOptions::new()).await;
    assert_eq!(publish(&context, "one").await.unwrap(), 1);
    nats.kill(0).unwrap();
    assert!(nats.kill(0).unwrap_err().to_string().contains("does not run"));
    assert!(async_nats::connect(nats.urls()).await.is_err(), "no server is running");
    nats.restart(0).unwrap();
    nats.ready().await.unwrap();
    let (_, context) = stream_on(&nats, ConnectOptions::new()).await;
    assert!(publish(&context, "two").await.unwrap() >= 2);
}

#[tokio::test]
async fn cluster_survives_the_loss_of_its_leader() {
    let nats = Nats::start(NatsOptions { peers: 3, ..NatsOptions::default() }).unwrap();
    let (client, _) = stream_on(&nats, ConnectOptions::new()).await;
    // A publish during an election may get no response, so each attempt has the short default timeout.
    let context = jetstream::new(client);
    // The other peers may learn of the stream slightly later than the one that created it.
    crate::eventually("the first publish", HANG_TIMEOUT, || async { publish(&context, "one").await.ok() })
        .await;
    nats.ready().await.unwrap();
    let leader = nats.leader_of("LOG").unwrap();
    nats.kill(leader).unwrap();
    nats.ready().await.unwrap();
    assert_ne!(nats.leader_of("LOG").unwrap(), leader);
    assert_ne!(nats.leader().unwrap(), leader);
    crate::eventually("a publish after the election", HANG_TIMEOUT, || async {
        publish(&context, "two").await.ok()
    })
    .await;
    nats.restart(leader).unwrap();
    nats.ready().await.unwrap();
    nats.stop(leader).unwrap();
    nats.restart(leader).unwrap();
    nats.ready().await.unwrap();
}

#[tokio::test]
async fn a_paused_server_answers_when_it_is_resumed() {
    let nats = Nats::start(NatsOptions::default()).unwrap();
    let (_, context) = stream_on(&nats, ConnectOptions::new()).await;
    nats.pause(0).unwrap();
    assert!(nats.leader_of("LOG").unwrap_err().to_string().contains("no peer that runs"));
    let publishing = tokio::spawn(async move { publish(&context, "late").await });
    nats.resume(0).unwrap();
    assert_eq!(publishing.await.unwrap().unwrap(), 1);
    nats.pause(0).unwrap();
    nats.kill(0).unwrap();
}

#[tokio::test]
async fn credentials_and_max_payload_apply_to_clients() {
    let options = NatsOptions {
        user: Some(("me".into(), "it is \"secret\"".into())),
        max_payload: Some(3 << 20),
        ..NatsOptions::default()
    };
    assert!(!format!("{options:?}").contains("secret"));
    let nats = Nats::start(options).unwrap();
    let anonymous = ConnectOptions::new().connect(nats.urls()).await;
    assert!(anonymous.is_err(), "without the password");
    let with_password = ConnectOptions::with_user_and_password("me".into(), "it is \"secret\"".into());
    let client = with_password.connect(nats.urls()).await.unwrap();
    assert_eq!(client.server_info().max_payload, 3 << 20);
    assert!(nats.store_url("here").contains("://me:it%20is%20%22secret%22@127.0.0.1:"));
    assert!(nats.store_url("here").ends_with(&format!(":{}/here", nats.port(0))));
}

#[tokio::test]
async fn clients_need_tls_if_it_is_asked_for() {
    let dir = tempfile::tempdir().unwrap();
    let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let (cert, key) = (dir.path().join("cert.pem"), dir.path().join("key.pem"));
    std::fs::write(&cert, made.cert.pem()).unwrap();
    std::fs::write(&key, made.signing_key.serialize_pem()).unwrap();
    let tls = NatsTls { cert: cert.clone(), key, client_ca: None };
    let nats = Nats::start(NatsOptions { tls: Some(tls), ..NatsOptions::default() }).unwrap();
    assert!(nats.store_url("x").starts_with("tls://"));
    let (client, context) = stream_on(&nats, ConnectOptions::new().add_root_certificates(cert)).await;
    assert!(client.server_info().tls_required);
    assert_eq!(publish(&context, "secret").await.unwrap(), 1);
}

#[tokio::test]
async fn without_jetstream_there_are_plain_messages_only() {
    let nats = Nats::start(NatsOptions { jetstream: false, ..NatsOptions::default() }).unwrap();
    let client = ConnectOptions::new().connect(nats.urls()).await.unwrap();
    assert!(jetstream::new(client).query_account().await.is_err());
}

#[test]
fn early_exit_error_includes_the_server_output() {
    let options = NatsOptions { further: "max_payload: nonsense".into(), ..NatsOptions::default() };
    let error = Nats::start(options).unwrap_err().to_string();
    assert!(error.contains("exited unexpectedly") && error.contains("peer-0.conf:"), "{error}");
}

#[test]
fn drop_stops_processes_and_removes_folders() {
    let nats = Nats::start(NatsOptions::default()).unwrap();
    let (folder, port) = (nats.folder().to_owned(), nats.port(0));
    assert!(folder.join("peer-0.conf").exists());
    drop(nats);
    assert!(!folder.exists());
    assert!(std::net::TcpStream::connect(("127.0.0.1", port)).is_err());
}
