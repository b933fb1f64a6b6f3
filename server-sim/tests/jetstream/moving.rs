//! Tests what clients see when a server's data moves to another directory, to NATS and between NATS stores.

use crate::support::DEADLINE;
use hstream_testkit::nats::Nats;
use hstream_testkit::{Port, ServerOptions, ServerProcess, Store, eventually, server_binary};
use hstreamdb::admin::AlterStreamOptions;
use hstreamdb::{Client, Offset, Record, StartFrom, StreamOptions, SubscriptionOptions};
use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use tokio::task::spawn_blocking;

/// Runs `hstream-server COMMAND FOLDER` on the store of a server. Returns its output or its error message.
pub async fn run(command: &str, folder: &Path, server: &ServerOptions) -> Result<String, String> {
    let mut program = Command::new(server_binary());
    program.arg(command).arg(folder).args(&server.flags);
    match &server.store {
        Store::At(url) => program.arg("--store").arg(url),
        _ => program.arg("--data-dir").arg(&server.data_dir),
    };
    let output = spawn_blocking(move || program.output().unwrap()).await.unwrap();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
}

pub async fn start(options: &ServerOptions) -> (ServerProcess, Client) {
    let options = options.clone();
    let server = spawn_blocking(move || ServerProcess::start(&options).unwrap()).await.unwrap();
    let client = Client::connect(&server.url()).await.unwrap();
    (server, client)
}

pub fn embedded(folder: &Path, name: &str) -> ServerOptions {
    ServerOptions { store: Store::Embedded, ..ServerOptions::new(folder.join(name)) }
}

pub fn on_nats(folder: &Path, name: &str) -> ServerOptions {
    let url = Nats::shared().unwrap().store_url(&format!("{name}_{}", std::process::id()));
    ServerOptions { store: Store::At(url), ..ServerOptions::new(folder.join(name)) }
}

pub fn numbered(number: u64) -> Record {
    Record::raw("x").with_key(number.to_string())
}

/// Returns the numbers of the records in the stream `s`, sorted.
pub async fn numbers(client: &Client) -> Vec<u64> {
    let reader = client.stream_reader("s").until(Offset::Latest).open().await.unwrap();
    let mut numbers: Vec<u64> = Vec::new();
    while let Some(batch) = reader.next_batch().await.unwrap() {
        numbers.extend(batch.records().unwrap().iter().map(|record| record.key.parse::<u64>().unwrap()));
    }
    numbers.sort_unstable();
    numbers
}

/// Runs a named producer with the numbers below `end`, and checks that it skips exactly those below `stored`.
async fn import(client: &Client, stored: u64, end: u64) {
    let (producer, mut receipts) = (client.producer("s").name("job").build().await.unwrap(), Vec::new());
    for number in 0..end {
        receipts.push(producer.append_with_sequence(numbered(number), number).await.unwrap());
    }
    for (number, receipt) in (0..).zip(receipts) {
        assert_eq!(receipt.await.unwrap().is_duplicate(), number < stored, "{number} of {stored}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sequence_numbers_and_changed_retention_survive_every_kind_of_restore() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let mut options = embedded(folder, "first");
    let (mut server, mut client) = start(&options).await;
    client.create_stream("s", StreamOptions::new().shard_count(3)).await.unwrap();
    let deleted = client.producer("s").name("job").build().await.unwrap();
    deleted.append_with_sequence(numbered(0), u64::MAX).await.unwrap().await.unwrap();
    client.delete_producer_name("s", "job").await.unwrap();
    import(&client, 0, 30).await;
    // The first backup has the sequence numbers, but none of their records.
    client.trim_stream("s", Offset::Latest).await.unwrap();
    let limits = |secs| AlterStreamOptions::new().backlog_duration_secs(secs);
    client.alter_stream("s", limits(6000).retention_bytes(1 << 30)).await.unwrap();

    let targets = [embedded(folder, "second"), on_nats(folder, "third"), on_nats(folder, "fourth")];
    for (round, (target, secs)) in (1..).zip(targets.into_iter().zip([6000, 6000, 9000])) {
        let backup = folder.join(format!("backup-{round}"));
        let other = client.producer("s").name("other").build().await.unwrap();
        assert_eq!(other.last_sequence(), None);
        client.delete_producer_name("s", "other").await.unwrap();
        run("backup", &backup, &options).await.unwrap();
        server.kill().unwrap();
        options = target;
        run("restore", &backup, &options).await.unwrap();
        (server, client) = start(&options).await;

        let names = client.list_producer_names("s").await.unwrap();
        assert_eq!(Vec::from_iter(names.iter().map(|name| name.last_sequence)), [Some(round * 30 - 1)]);
        import(&client, round * 30, round * 30 + 30).await;
        assert_eq!(numbers(&client).await, Vec::from_iter(30..round * 30 + 30));
        assert_eq!(client.get_stream("s").await.unwrap().backlog_duration_secs, secs);
        assert_eq!(client.stream_storage("s").await.unwrap().retention_bytes, 1 << 30);
        if matches!(options.store, Store::At(_)) {
            // The notice has the retention by which the log expires the restored records.
            let notice = client.alter_stream("s", limits(9000)).await.unwrap().notice.unwrap();
            assert!(notice.contains("may be deleted after 6000 seconds"), "{notice}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_that_run_through_a_move_to_nats_lose_and_repeat_no_record() {
    let (folder, port) = (tempfile::tempdir().unwrap(), Port::keep());
    let (folder, port) = (folder.path(), port.number());
    let old = ServerOptions { port, ..embedded(folder, "old") };
    let new = ServerOptions { port, ..on_nats(folder, "moved") };
    let (server, client) = start(&old).await;
    client.create_stream("s", StreamOptions::new().shard_count(3)).await.unwrap();
    let earliest = SubscriptionOptions::new().offset(StartFrom::Earliest);
    client.create_subscription("sub", "s", earliest).await.unwrap();

    let (appended, is_done) = (AtomicU64::new(0), AtomicBool::new(false));
    let appending = async {
        let producer = client.producer("s").build().await.unwrap();
        while !is_done.load(Ordering::Relaxed) {
            let (first, mut receipts) = (appended.load(Ordering::Relaxed), Vec::new());
            for number in first..first + 10 {
                receipts.push(producer.append(numbered(number)).await.unwrap());
            }
            for receipt in receipts {
                receipt.await.unwrap();
            }
            appended.store(first + 10, Ordering::Relaxed);
        }
    };
    let appends_continue = async || {
        let goal = appended.load(Ordering::Relaxed) + 200;
        let has_reached = async || (appended.load(Ordering::Relaxed) >= goal).then_some(());
        eventually("records are appended", DEADLINE, has_reached).await;
    };
    let moving = async {
        appends_continue().await;
        spawn_blocking(move || server.stop().unwrap()).await.unwrap();
        run("backup", &folder.join("backup"), &old).await.unwrap();
        run("restore", &folder.join("backup"), &new).await.unwrap();
        let (server, _) = start(&new).await;
        appends_continue().await;
        is_done.store(true, Ordering::Relaxed);
        server
    };
    let received = std::sync::Mutex::new(BTreeSet::<u64>::new());
    let consuming = async {
        let consumer = client.consumer("sub").start().await.unwrap();
        while let Some(batch) = consumer.next_batch().await.unwrap() {
            let records = batch.records().unwrap();
            let numbers = records.iter().map(|record| record.key.parse::<u64>().unwrap());
            received.lock().unwrap().extend(numbers);
            consumer.ack_batch(&batch).unwrap();
        }
    };
    let checking = async {
        let ((), _server) = tokio::join!(appending, moving);
        let all = Vec::from_iter(0..appended.load(Ordering::Relaxed));
        assert_eq!(numbers(&client).await, all);
        let has_all = async || received.lock().unwrap().iter().eq(&all).then_some(());
        eventually("the consumer has every record", DEADLINE, has_all).await;
    };
    tokio::select! {
        () = checking => {}
        () = consuming => panic!("the consumer has ended"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_backup_of_a_damaged_directory_has_the_intact_records_and_warns() {
    let folder = tempfile::tempdir().unwrap();
    let (folder, text) = (folder.path(), "the damaged record");
    let mut old = embedded(folder, "old");
    let (server, client) = start(&old).await;
    client.create_stream("s", StreamOptions::new().shard_count(1)).await.unwrap();
    for record in [numbered(0), Record::raw(text), numbered(2), numbered(3)] {
        client.append("s", record).await.unwrap();
    }
    server.stop().unwrap();
    let mut files = std::fs::read_dir(&old.data_dir).unwrap().map(|file| file.unwrap().path());
    let segment = files.find(|path| path.extension().is_some_and(|extension| extension == "log")).unwrap();
    let mut bytes = std::fs::read(&segment).unwrap();
    let at = bytes.windows(text.len()).position(|window| window == text.as_bytes()).unwrap();
    bytes[at] ^= 1;
    std::fs::write(segment, bytes).unwrap();

    let (backup, mut new) = (folder.join("backup"), embedded(folder, "new"));
    let refused = run("backup", &backup, &old).await.unwrap_err();
    assert!(refused.contains("--serve-damaged-log") && !backup.exists(), "{refused}");
    for options in [&mut old, &mut new] {
        options.flags.push("--serve-damaged-log".to_owned());
    }
    let failed = run("backup", &backup, &old).await.unwrap_err();
    assert!(failed.contains("can be restored, but lacks records of these streams: s;"), "{failed}");
    let said = run("restore", &backup, &new).await.unwrap();
    assert!(said.contains("warning: the backup lacks 1 of the batches"), "{said}");
    assert!(said.contains("records of these streams: s\n"), "{said}");
    assert!(std::fs::read_to_string(backup.join("manifest.json")).unwrap().contains("incomplete_streams"));
    old.flags.push("--verify".to_owned());
    let refused = run("backup", &backup, &old).await.unwrap_err();
    assert!(refused.contains("lacks records of these streams: s;"), "{refused}");
    let (_server, client) = start(&new).await;
    assert_eq!(client.stream_storage("s").await.unwrap().records, 3);
}
