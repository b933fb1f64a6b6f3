//! A running cluster changes to TLS between nodes, one node at a time.

use super::{DEADLINE, NodeSlot, append_on, consume_on, preceding_server, seats};
use crate::program::configurations::credentials::file_for;
use crate::support::request::ask;
use crate::support::{connect, poll};
use hstream_testkit::nats::{Nats, NatsOptions};
use hstream_testkit::{Port, server_binary};
use hstreamdb::{Client, StartFrom, StreamOptions, SubscriptionOptions};
use hstreamdb_proto::api::{GetSubscriptionRequest, NodeState};
use http::Method;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use tempfile::TempDir;

const PLAINTEXT: &str = r#"hstream_internal_connections{transport="plaintext"}"#;
const PLAINTEXT_OPENED: &str = r#"hstream_internal_connections_opened_total{transport="plaintext"}"#;
const TLS: &str = r#"hstream_internal_connections{transport="tls"}"#;
const FAILURES: &str = "hstream_internal_handshake_failures_total";
const EXPIRY: &str = r#"hstream_certificate_expiry_timestamp_seconds{certificate="internal"}"#;
/// With three nodes, each of these is placed on another one.
const SUBSCRIPTIONS: [&str; 3] = ["a", "c", "g"];

struct Cluster {
    seats: Vec<NodeSlot>,
    http: [Port; 3],
    folder: TempDir,
    _nats: Nats,
}

impl Cluster {
    /// Starts three nodes without TLS.
    fn start(binary: &Path) -> Cluster {
        let nats = Nats::start(NatsOptions::for_nodes()).unwrap();
        let folder = TempDir::new().unwrap();
        let http = [Port::keep(), Port::keep(), Port::keep()];
        let mut seats = seats(&nats, folder.path());
        std::thread::scope(|scope| {
            for (seat, port) in seats.iter_mut().zip(&http) {
                seat.options.flags.push(format!("--http-port={}", port.number()));
                scope.spawn(move || seat.start(binary));
            }
        });
        for setting in ["internal-tls-ca-path", "internal-tls-cert-path", "internal-tls-key-path"] {
            std::fs::write(folder.path().join(setting), file_for(setting).unwrap()).unwrap();
        }
        Cluster { seats, http, folder, _nats: nats }
    }

    /// Restarts a node in this release, with this value of `--internal-tls`.
    fn restart(&mut self, at: usize, mode: &str) {
        let seat = &mut self.seats[at];
        seat.options.flags.retain(|flag| !flag.starts_with("--internal-tls"));
        seat.options.flags.push(format!("--internal-tls={mode}"));
        for setting in ["internal-tls-ca-path", "internal-tls-cert-path", "internal-tls-key-path"] {
            seat.options.flags.push(format!("--{setting}={}", self.folder.path().join(setting).display()));
        }
        tokio::task::block_in_place(|| seat.replace(&server_binary()));
    }

    /// Waits until each node sees all three running, and reaches the owner of each subscription.
    async fn forwards_calls(&self) {
        for seat in &self.seats {
            let mut node = connect(seat.options.port).await;
            poll("the node sees three that run", async || {
                let statuses = node.describe_cluster(()).await.unwrap().into_inner().server_nodes_status;
                statuses.iter().filter(|status| status.state == NodeState::Running as i32).count() == 3
            })
            .await;
            for id in SUBSCRIPTIONS {
                let request = GetSubscriptionRequest { id: id.into() };
                poll("the owner responds", async || node.get_subscription(request.clone()).await.is_ok())
                    .await;
            }
        }
    }

    async fn metric(&self, at: usize, series: &str) -> u64 {
        let address = ([127, 0, 0, 1], self.http[at].number()).into();
        let page = ask(address, Method::GET, "/metrics", &[], "").await.body;
        let value = page.lines().find_map(|line| line.strip_prefix(series)).expect(series);
        value.trim().parse().unwrap()
    }

    /// Replaces the CA and the certificate in the files of all nodes, and waits until the nodes use them.
    async fn replace_ca(&self) {
        let mut parameters = CertificateParams::default();
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        parameters.distinguished_name.push(DnType::CommonName, "Second CA");
        let authority = CertifiedIssuer::self_signed(parameters, KeyPair::generate().unwrap()).unwrap();
        let key = KeyPair::generate().unwrap();
        let mut parameters = CertificateParams::default();
        parameters.not_after = rcgen::date_time_ymd(2100, 1, 1);
        let certificate = parameters.signed_by(&key, &authority).unwrap();
        for (name, text) in
            [("ca", authority.pem()), ("cert", certificate.pem()), ("key", key.serialize_pem())]
        {
            std::fs::write(self.folder.path().join(format!("internal-tls-{name}-path")), text).unwrap();
        }
        for at in 0..3 {
            poll("the node has reloaded", async || self.metric(at, EXPIRY).await == 4_102_444_800).await;
        }
    }
}

/// Takes a cluster of this binary through `prefer` to `require` under load, and then to another CA.
async fn roll_out(first: &Path) {
    let mut cluster = Cluster::start(first);
    let addresses = cluster.seats.iter().map(|seat| format!("127.0.0.1:{}", seat.options.port));
    let client =
        Client::connect(&format!("hstream://{}", Vec::from_iter(addresses).join(","))).await.unwrap();
    client.create_stream("s", StreamOptions::new()).await.unwrap();
    for id in SUBSCRIPTIONS {
        let options = SubscriptionOptions::new().offset(StartFrom::Earliest);
        client.create_subscription(id, "s", options).await.unwrap();
    }
    let appended = Arc::new(AtomicUsize::new(0));
    let seen = Arc::new(Mutex::new(BTreeSet::new()));
    let stop = Arc::new(AtomicBool::new(false));
    let appending = tokio::spawn(append_on(client.clone(), appended.clone(), stop.clone()));
    let consumer = client.consumer("a").start().await.unwrap();
    let consuming = tokio::spawn(consume_on(consumer.clone(), seen.clone()));

    cluster.restart(0, "prefer");
    cluster.forwards_calls().await;
    assert!(cluster.metric(0, PLAINTEXT_OPENED).await > 0);
    for at in 1..3 {
        cluster.restart(at, "prefer");
        cluster.forwards_calls().await;
    }
    for at in 0..3 {
        poll("no plaintext is left", async || cluster.metric(at, PLAINTEXT).await == 0).await;
    }
    for at in 0..3 {
        cluster.restart(at, "require");
        cluster.forwards_calls().await;
    }
    cluster.replace_ca().await;
    // The new connections of this node show that the others use the new CA.
    cluster.restart(0, "require");
    cluster.forwards_calls().await;
    for at in 0..3 {
        poll("TLS is used", async || cluster.metric(at, TLS).await > 0).await;
        assert_eq!(cluster.metric(at, PLAINTEXT_OPENED).await, 0);
    }

    stop.store(true, Ordering::Relaxed);
    tokio::time::timeout(DEADLINE, appending).await.expect("the last append ends").unwrap();
    let all: BTreeSet<usize> = (0..appended.load(Ordering::Relaxed)).collect();
    poll("everything was consumed", async || *seen.lock().unwrap() == all).await;
    consumer.stop(DEADLINE).await.unwrap();
    consuming.await.unwrap();

    let mut plaintext = connect(cluster.seats[0].options.internal_port).await;
    assert!(plaintext.describe_cluster(()).await.is_err());
    assert!(cluster.metric(0, FAILURES).await > 0);
    let log = cluster.seats[0].options.log.as_ref().unwrap();
    poll("the log has the reason", async || {
        std::fs::read_to_string(log)
            .unwrap()
            .contains("it does not use TLS, and this node has --internal-tls require")
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "run by dev/upgrade.sh"]
async fn cluster_of_the_preceding_release_changes_to_tls_during_its_upgrade() {
    roll_out(&preceding_server()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "run by dev/upgrade.sh"]
async fn running_cluster_changes_to_tls_node_by_node() {
    roll_out(&server_binary()).await;
}
