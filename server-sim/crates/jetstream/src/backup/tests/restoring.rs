//! Restores into servers that are small, incomplete or in use, and restores that do not finish.

use super::super::{BackupError, Restore, Restored};
use super::backed_up;
use crate::tests::{limited_account, options, streams};
use crate::{JetStreamOptions, JetStreamStore};
use hstream_store::ShardSpec;
use hstream_store::contract::{batch, read_all, spec};
use hstream_testkit::nats::{Nats, NatsOptions};
use hstream_testkit::sample::some_or_all;
use hstream_testkit::{HANG_TIMEOUT, eventually};
use std::sync::Mutex;
use tempfile::TempDir;
use tokio_util::sync::CancellationToken;

const MIB: u64 = 1 << 20;
/// Batches of 256 KiB in each lane, which makes 1 MiB.
const BATCHES: usize = 4;

/// A backup with one lane of 1 MiB for each of these replica counts.
async fn backup_of(lanes: &[u32]) -> (TempDir, Restore) {
    let peers = if lanes.contains(&3) { 3 } else { 1 };
    let (nats, folder) =
        (Nats::start(NatsOptions { peers, ..NatsOptions::for_nodes() }).unwrap(), TempDir::new().unwrap());
    let store = JetStreamStore::open(options(&nats, "old")).await.unwrap();
    for (shard, &replicas) in (1..).zip(lanes) {
        store.log().create_shards(&[ShardSpec { replicas, ..spec(shard) }]).await.unwrap();
        for _ in 0..BATCHES {
            store.log().append(shard, batch("x".repeat(256 << 10))).await.unwrap();
        }
    }
    backed_up(&options(&nats, "old"), folder.path()).await.unwrap();
    let restore = Restore::check(folder.path()).unwrap();
    (folder, restore)
}

fn servers(peers: usize, max_file_store: Option<u64>, account: Option<u64>) -> Nats {
    let further = account.map(limited_account).unwrap_or_default();
    Nats::start(NatsOptions { peers, max_file_store, further, ..NatsOptions::for_nodes() }).unwrap()
}

async fn assert_whole(options: &JetStreamOptions, shards: u64) {
    let store = JetStreamStore::open(options.clone()).await.unwrap();
    for shard in 1..=shards {
        assert_eq!(read_all(&*store.log(), shard).await.1.len(), BATCHES, "shard {shard}");
    }
    store.close().await;
}

/// Restores, and calls `act` when a line of the progress starts with `step`. Returns the outcome and all lines.
async fn restore_with(
    restore: &Restore,
    options: &JetStreamOptions,
    step: &str,
    act: impl Fn(&CancellationToken) + Sync,
) -> (Result<Restored, BackupError>, String) {
    let (stop, lines) = (CancellationToken::new(), Mutex::new(Vec::new()));
    let report = |line: &str| {
        lines.lock().unwrap().push(line.to_owned());
        if line.starts_with(step) {
            act(&stop);
        }
    };
    let restored = restore.run(options, &stop, &report).await;
    (restored, lines.into_inner().unwrap().join("\n"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn oversized_restore_is_refused_and_spares_the_existing_cluster() {
    let (_folder, restore) = backup_of(&[3, 3, 3]).await;
    let cases = [
        (1, None, Some(6 * MIB), "it needs 3.0 MiB with all replicas, and the account has 2.2 MiB free"),
        (1, Some(6 * MIB), None, "it needs 4.0 MiB, and the server has less free storage"),
        (3, Some(6 * MIB), None, "it needs 4.0 MiB on each of 3 peers"),
        (3, None, Some(18 * MIB), "it needs 9.0 MiB with all replicas, and the account has 6.7 MiB free"),
    ];
    for (peers, max_file_store, account, reason) in cases.into_iter().take(some_or_all(3, 4)) {
        let nats = servers(peers, max_file_store, account);
        let first = options(&nats, "first");
        restore.put_into(&first).await.unwrap();
        let before = streams(&first).await;
        let (refused, lines) = restore_with(&restore, &options(&nats, "second"), "stream", |_| {}).await;
        let refused = refused.unwrap_err().to_string();
        assert!(refused.contains("does not fit") && refused.contains(reason), "{refused}");
        assert_eq!((lines.as_str(), streams(&first).await), ("", before), "nothing was uploaded");
        let store = JetStreamStore::open(first).await.unwrap();
        // A new node briefly counts the records that it reads as new usage, which fills such a small account.
        let append = async || store.log().append(1, batch("next")).await.ok();
        eventually("the first cluster takes records", HANG_TIMEOUT, append).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lanes_with_one_replica_are_spread_over_the_peers() {
    let (_folder, restore) = backup_of(&[1; 6]).await;
    let nats = servers(3, None, None);
    // Without spreading, all lanes would go to the peer that stores nothing else.
    let config = nats.folder().join("peer-0.conf");
    nats.stop(0).unwrap();
    std::fs::write(
        &config,
        std::fs::read_to_string(&config).unwrap().replace("max_file: 17", "max_file: 27"),
    )
    .unwrap();
    nats.restart(0).unwrap();
    nats.ready().await.unwrap();

    let restored = restore.put_into(&options(&nats, "x")).await.unwrap();
    assert_eq!(restored, Restored { streams: 8, warnings: Vec::new() });
    let mut lanes = [0; 3];
    for lane in 1..=6 {
        lanes[nats.only_peer_of(&format!("x_log_r1_{lane}")).await.unwrap()] += 1;
    }
    assert_eq!(lanes, [2; 3]);
    assert_whole(&options(&nats, "x"), 6).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lanes_that_fit_only_on_several_peers_are_restored() {
    let (_folder, restore) = backup_of(&[1; 4]).await;
    let nats = servers(3, Some(4 * MIB), None);
    restore.put_into(&options(&nats, "x")).await.unwrap();
    assert_whole(&options(&nats, "x"), 4).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_peer_has_all_records_when_the_restore_returns() {
    let (_folder, restore) = backup_of(&[3, 3]).await;
    let nats = servers(3, None, None);
    assert_eq!(restore.put_into(&options(&nats, "x")).await.unwrap().warnings, [""; 0]);
    for peer in 0..3 {
        nats.kill_now(peer).unwrap();
    }
    for (peer, lane) in (0..3).flat_map(|peer| [(peer, 1), (peer, 2)]) {
        let blocks =
            std::fs::read_dir(nats.data(peer).join(format!("jetstream/$G/streams/x_log_r3_{lane}/msgs")));
        let bytes: u64 = blocks.unwrap().map(|block| block.unwrap().metadata().unwrap().len()).sum();
        assert!(bytes >= MIB, "peer {peer} has {bytes} bytes of lane {lane}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peer_that_is_away_is_named_and_the_others_get_the_backup() {
    let (_folder, restore) = backup_of(&[3, 1, 1]).await;
    for end in [Nats::kill, Nats::stop].into_iter().take(some_or_all(1, 2)) {
        let nats = servers(3, None, None);
        // A new leader would not know a peer that it has never heard of.
        let away = (nats.leader().unwrap() + 1) % 3;
        end(&nats, away).unwrap();
        let (restored, lines) = restore_with(&restore, &options(&nats, "x"), "stream", |_| {}).await;
        assert!(lines.starts_with(&format!("NATS peers that do not answer: peer-{away};")), "{lines}");
        let warnings = restored.unwrap().warnings;
        assert!(
            warnings[0].starts_with(&format!("the replicas on peer-{away} are incomplete")),
            "{warnings:?}"
        );
        assert_whole(&options(&nats, "x"), 3).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_fails_if_a_peer_goes_with_the_only_replica_of_a_lane() {
    let (_folder, restore) = backup_of(&[1; 3]).await;
    let nats = servers(3, None, None);
    let (options, gone) = (options(&nats, "x"), (nats.leader().unwrap() + 1) % 3);
    let (failed, _) = restore_with(&restore, &options, "stream 5 of 5", |_| nats.stop(gone).unwrap()).await;
    let failed = failed.unwrap_err().to_string();
    assert!(failed.contains(&format!("its only replica is on peer-{gone}")), "{failed}");
    assert!(failed.ends_with("nothing of the backup is left there"), "{failed}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_interrupted_restore_leaves_nothing() {
    let (_folder, restore) = backup_of(&[1, 1]).await;
    for peers in [1, 3].into_iter().take(some_or_all(1, 2)) {
        let nats = servers(peers, None, None);
        let options = options(&nats, "x");
        // Cancel once while restoring a lane and once while restoring the metadata.
        for step in ["stream 3 of 4", "stream 4 of 4"] {
            let (stopped, _) = restore_with(&restore, &options, step, CancellationToken::cancel).await;
            assert_eq!(
                stopped.unwrap_err().to_string(),
                "the restore was interrupted; nothing of the backup is left there"
            );
            assert_eq!(streams(&options).await, [""; 0]);
        }
        restore.put_into(&options).await.unwrap();
        assert_whole(&options, 2).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_and_other_restores_are_refused_until_a_killed_restore_is_repeated() {
    let (_folder, restore) = backup_of(&[1, 1]).await;
    let nats = servers(1, None, None);
    let (options, halfway) = (options(&nats, "x"), CancellationToken::new());
    let mut first = Box::pin(restore_with(&restore, &options, "stream 3 of 4", |_| halfway.cancel()));
    assert!(halfway.run_until_cancelled(&mut first).await.is_none());

    let left = ["x_log_r1_1", "x_log_r1_2", "x_restore"];
    let refused = restore.put_into(&options).await.unwrap_err().to_string();
    assert!(refused.contains("another restore"), "{refused}");
    drop(first);
    let refused = JetStreamStore::open(options.clone()).await.unwrap_err().to_string();
    assert!(refused.contains("a restore is running, or was interrupted"), "{refused}");
    assert_eq!(streams(&options).await, left);

    let (restored, lines) = restore_with(&restore, &options, "stream", |_| {}).await;
    restored.unwrap();
    assert!(lines.contains(&format!("interrupted restore: {}", left.join(", "))), "{lines}");
    assert_eq!(streams(&options).await, ["KV_x_meta", "x_log_r1_1", "x_log_r1_2", "x_producers"]);
    assert_whole(&options, 2).await;
}
