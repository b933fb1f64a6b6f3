//! Tests of backups of real NATS servers, and of damaged backups.

mod embedded;
mod gaps;
mod restoring;

use super::archive::{ArchiveWriter, Stored};
use super::manifest::{Manifest, ManifestEntry};
use super::part::Part;
use super::*;
use crate::log::lane::LaneId;
use crate::{JetStreamOptions, JetStreamStore};
use bytes::Bytes;
use hstream_store::contract::{batch, read_all, spec, stamped, texts};
use hstream_store::{Expect, ShardSpec, Versioned};
use hstream_testkit::nats::{Nats, NatsOptions};
use std::path::Path;

fn options(nats: &Nats, name: &str) -> JetStreamOptions {
    JetStreamOptions::new(nats.store_url(&format!("{name}_{}", std::process::id())).parse().unwrap())
}

async fn backed_up(options: &JetStreamOptions, folder: &Path) -> Result<Written, BackupError> {
    let mut backup = Backup::begin(options, folder).await?;
    backup.copy().await?;
    let moment = backup.moment(|_| false).await?;
    assert!(backup.complete(&moment, &[]).await?);
    backup.finish(moment).await
}

/// Writes a backup with one lane of this many messages.
fn write(folder: &Path, messages: u64) {
    let shards = Bytes::from(r#"[{"first":8,"count":1,"retention_secs":0,"replicas":1}]"#);
    let metadata = Stored { seq: 5, subject: "log/shards/8".into(), payload: shards, ..Stored::default() };
    let lane = Part::Lane(LaneId { replicas: 1, number: 0 });
    let mut files = Vec::new();
    let record = |seq| Stored { seq, subject: "8".into(), payload: "record".into(), ..Stored::default() };
    for (part, stored) in [(Part::Metadata, vec![metadata]), (lane, (1..=messages).map(record).collect())] {
        let mut file = ArchiveWriter::create(&folder.join(part.file())).unwrap();
        stored.iter().for_each(|message| file.write(message).unwrap());
        let last = stored.last().unwrap().seq;
        files.push(ManifestEntry::new(part.file(), file.finish().unwrap(), stored.len() as u64, last));
    }
    Manifest::new("2027-01-15T08:00:00Z".into(), "s".into(), files).write(folder).unwrap();
}

#[test]
fn a_backup_that_is_cut_damaged_or_foreign_is_refused_with_the_reason() {
    let change = |file: &'static str, change: fn(&mut Vec<u8>)| {
        move |folder: &Path| {
            let path = folder.join(file);
            let mut bytes = std::fs::read(&path).unwrap();
            change(&mut bytes);
            std::fs::write(path, bytes).unwrap();
        }
    };
    let text = |from: &'static str, to: &'static str| {
        move |folder: &Path| {
            let path = folder.join("manifest.json");
            let text = std::fs::read_to_string(&path).unwrap();
            assert!(text.contains(from));
            std::fs::write(path, text.replacen(from, to, 1)).unwrap();
        }
    };
    type Harm = Box<dyn Fn(&Path)>;
    let cases: [(Harm, &str); 9] = [
        (Box::new(|_| {}), ""),
        (
            Box::new(|folder| std::fs::remove_file(folder.join("manifest.json")).unwrap()),
            "has no manifest.json",
        ),
        (
            Box::new(|folder| std::fs::remove_file(folder.join("log-r1-0.zst")).unwrap()),
            "log-r1-0.zst: No such",
        ),
        (
            Box::new(change("log-r1-0.zst", |bytes| bytes.truncate(bytes.len() / 2))),
            "is damaged: it is cut off",
        ),
        (Box::new(change("log-r1-0.zst", |bytes| bytes.truncate(9))), "is damaged"),
        (Box::new(change("log-r1-0.zst", |bytes| *bytes.last_mut().unwrap() ^= 1)), "is damaged"),
        (
            Box::new(text(r#""hstream_backup": 1"#, r#""hstream_backup": 4"#)),
            "a later release has written it",
        ),
        (Box::new(text("hstream_backup", "other")), "does not describe an HStreamDB backup"),
        (Box::new(text("log-r1-0.zst", "../secret.zst")), "unknown file"),
    ];
    for (harm, reason) in cases {
        let folder = tempfile::tempdir().unwrap();
        write(folder.path(), 1000);
        harm(folder.path());
        let refused = Restore::check(folder.path()).map_or_else(|error| error.to_string(), |_| String::new());
        assert!(
            refused.contains(reason) && refused.is_empty() == reason.is_empty(),
            "{reason:?}: {refused:?}"
        );
    }
}

#[test]
fn an_entry_that_no_restore_could_read_fails_the_backup() {
    let folder = tempfile::tempdir().unwrap();
    let mut file = ArchiveWriter::create(&folder.path().join("file")).unwrap();
    let oversized = Stored { seq: 1, payload: vec![0; (64 << 20) + 1].into(), ..Stored::default() };
    let refused = file.write(&oversized).unwrap_err().to_string();
    assert!(refused.contains("an entry has 67108865 bytes"), "{refused}");
}

#[test]
fn a_key_that_must_not_lag_is_kept_even_if_it_was_created_at_the_snapshot_point() {
    let entry = |key: &str, value: &'static str, version| {
        (key.to_owned(), Versioned { value: value.into(), version })
    };
    let later = [entry("changed", "new", 7), entry("created", "new", 8)];
    assert_eq!(
        source::overlay(vec![entry("changed", "old", 1), entry("other", "old", 2)], later),
        [entry("changed", "new", 1), entry("created", "new", 8), entry("other", "old", 2)]
    );
}

#[test]
fn files_are_for_their_owner_only() {
    use std::os::unix::fs::PermissionsExt as _;
    let folder = tempfile::tempdir().unwrap();
    write(folder.path(), 1);
    for file in std::fs::read_dir(folder.path()).unwrap().map(|file| file.unwrap()) {
        assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600, "{file:?}");
    }
}

/// Needs NATS.
mod system {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn backup_under_writes_restores_a_consistent_snapshot_elsewhere() {
        let (nats, folder) = (Nats::start(NatsOptions::for_nodes()).unwrap(), tempfile::tempdir().unwrap());
        let old = options(&nats, "old");
        let store = JetStreamStore::open(old.clone()).await.unwrap();
        let (log, meta) = (store.log(), store.meta());
        log.create_shards(&[spec(1), spec(2), spec(3), spec(4)]).await.unwrap();
        let mut lsns = Vec::new();
        for number in 0..30 {
            lsns.push(log.append(1, stamped(number.to_string(), 7, 0, number)).await.unwrap().lsn);
            log.append(2, batch("gone")).await.unwrap();
            log.append(3, batch("deleted")).await.unwrap();
        }
        log.trim(1, lsns[9]).await.unwrap();
        let emptied = log.tail(2).unwrap();
        log.trim(2, emptied).await.unwrap();
        log.append(4, batch("kept")).await.unwrap();

        let writing = tokio::spawn({
            let (log, meta) = (log.clone(), meta.clone());
            async move {
                for number in 30.. {
                    let lsn = log.append(1, stamped(number.to_string(), 7, 0, number)).await.unwrap().lsn;
                    meta.put("position", Bytes::from(lsn.to_string()), Expect::Any).await.unwrap();
                }
            }
        });
        let mut backup = Backup::begin(&old, &folder.path().join("new/folder")).await.unwrap();
        backup.copy().await.unwrap();
        log.delete_shards(&[3]).await.unwrap();
        let moment = backup.moment(|_| false).await.unwrap();
        // This shard was written to around the snapshot point; the others were idle.
        assert!(!backup.complete(&moment, &[1]).await.unwrap());
        let moment = backup.moment(|_| false).await.unwrap();
        assert!(backup.complete(&moment, &[2, 4]).await.unwrap());
        backup.finish(moment).await.unwrap();
        writing.abort();
        let _ = writing.await;

        let peers = Nats::start(NatsOptions { peers: 3, ..NatsOptions::for_nodes() }).unwrap();
        let new = options(&peers, "new");
        let restore = Restore::check(&folder.path().join("new/folder")).unwrap();
        restore.put_into(&new).await.unwrap();
        let refused = restore.put_into(&new).await.unwrap_err().to_string();
        assert!(refused.contains("has data, and nothing was restored"), "{refused}");
        // Restart the peers, so that they reload the restored data from disk.
        for peer in 0..3 {
            peers.stop(peer).unwrap();
        }
        for peer in 0..3 {
            peers.restart(peer).unwrap();
        }
        peers.ready().await.unwrap();

        let restored = JetStreamStore::open(new).await.unwrap();
        let (copy, copied_meta) = (restored.log(), restored.meta());
        assert_eq!(copy.shards().iter().map(|spec| spec.shard).collect::<Vec<_>>(), [1, 2, 4]);
        let (tail, position) = (copy.tail(1).unwrap(), copied_meta.get("position").await.unwrap().unwrap());
        let position: u64 = std::str::from_utf8(&position.value).unwrap().parse().unwrap();
        assert!((lsns[29]..=tail).contains(&position), "{position} is behind {tail}");
        let there = texts(&read_all(&*copy, 1).await.1);
        let all = texts(&read_all(&*log, 1).await.1);
        assert!(there.len() > 20 && all.starts_with(&there), "{there:?} {all:?}");
        assert_eq!(copy.trim_point(1), log.trim_point(1));
        assert_eq!(texts(&read_all(&*copy, 4).await.1), ["kept"]);
        assert_eq!((copy.tail(2), copy.trim_point(2)), (Ok(emptied), Ok(emptied + 1)));
        assert!(copy.append(2, batch("next")).await.unwrap().lsn > emptied);
        // The producer sends its last batch again.
        let last: u64 = there.last().unwrap().parse().unwrap();
        let again = copy.append(1, stamped(last.to_string(), 7, 0, last)).await.unwrap();
        assert_eq!((again.lsn, again.repeat), (tail, true));
        assert!(copy.append(1, stamped((last + 1).to_string(), 7, 0, last + 1)).await.unwrap().lsn > tail);

        // Restore records with three replicas into three servers and into fewer.
        copy.create_shards(&[ShardSpec { replicas: 3, ..spec(5) }]).await.unwrap();
        let appended = copy.append(5, batch("three times")).await.unwrap();
        let backup = folder.path().join("copies");
        backed_up(&options(&peers, "new"), &backup).await.unwrap();
        let later = copy.append(5, batch("later")).await.unwrap();
        for servers in [&peers, &nats] {
            let again = options(servers, "again");
            Restore::check(&backup).unwrap().put_into(&again).await.unwrap();
            let again = JetStreamStore::open(again).await.unwrap().log();
            assert_eq!(texts(&read_all(&*again, 5).await.1), ["three times"]);
            assert_eq!(again.tail(5), Ok(appended.lsn));
            let next = again.append(5, batch("next")).await.unwrap();
            assert!(next.lsn > later.lsn, "no id comes again for another record");
            assert_eq!(texts(&read_all(&*again, 5).await.1), ["three times", "next"]);
        }
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn backup_refuses_a_missing_store_or_a_non_empty_folder() {
        let (nats, folder) = (Nats::shared().unwrap(), tempfile::tempdir().unwrap());
        let (nowhere, there) = (options(nats, "nowhere"), options(nats, "there"));
        for _ in 0..2 {
            let refused = backed_up(&nowhere, &folder.path().join("none")).await.unwrap_err().to_string();
            assert!(refused.contains("holds no HStreamDB cluster"), "{refused}");
        }
        JetStreamStore::open(there.clone()).await.unwrap().close().await;
        let backup = folder.path().join("backup");
        backed_up(&there, &backup).await.unwrap();
        Restore::check(&backup).unwrap();
        let refused = backed_up(&there, &backup).await.unwrap_err().to_string();
        assert!(refused.contains("is not empty"), "{refused}");
    }
}
