//! Tests of a store that goes back in time: its record ids, and the clients that keep running.

use crate::jetstream::moving::{embedded, numbered, numbers, on_nats, run, start};
use crate::support::DEADLINE;
use hstream_testkit::{Flow, Link, Port, ServerOptions, ServerProcess, Way, eventually};
use hstreamdb::{
    Client, Consumer, Error, ErrorKind, Offset, Producer, Reader, ReceivedBatch, RecordId, StartFrom,
    StreamOptions, SubscriptionOptions,
};
use std::collections::{BTreeSet, HashSet};
use std::ops::Range;
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use tokio::time::timeout;

fn numbers_in(batch: &ReceivedBatch) -> Vec<u64> {
    batch.records().unwrap().iter().map(|record| record.key.parse().unwrap()).collect()
}

async fn append(client: &Client, stream: &str, numbers: Range<u64>) -> Vec<RecordId> {
    let mut ids = Vec::new();
    for number in numbers {
        ids.push(client.append(stream, numbered(number)).await.unwrap());
    }
    ids
}

fn copy(from: &Path, to: &Path) {
    assert!(Command::new("cp").arg("-a").args([from, to]).status().unwrap().success());
}

/// Returns the options of a server on a new directory with the content of `from`.
fn copy_of(from: &ServerOptions, name: &str) -> ServerOptions {
    let options = ServerOptions { data_dir: from.data_dir.with_file_name(name), ..from.clone() };
    copy(&from.data_dir, &options.data_dir);
    options
}

async fn restore_in_place(options: &ServerOptions) {
    let flags = [&options.flags[..], &["--in-place".to_owned()]].concat();
    run("restore", &options.data_dir, &ServerOptions { flags, ..options.clone() }).await.unwrap();
}

fn assert_names_restore(error: &Error) {
    assert_eq!(
        (error.kind(), error.may_have_been_applied()),
        (ErrorKind::FailedPrecondition, false),
        "{error}"
    );
    assert!(error.to_string().contains("the store was restored or replaced"), "{error}");
}

/// Clients of the stream `s` that stay open while the server is replaced.
struct Running {
    client: Client,
    producer: Producer,
    consumer: Consumer,
    reader: Reader,
}

impl Running {
    async fn open(client: Client, shards: u32) -> Running {
        client.create_stream("s", StreamOptions::new().shard_count(shards)).await.unwrap();
        let options = SubscriptionOptions::new().offset(StartFrom::Earliest).strict_order(true);
        client.create_subscription("sub", "s", options).await.unwrap();
        Running {
            producer: client.producer("s").build().await.unwrap(),
            consumer: client.consumer("sub").start().await.unwrap(),
            reader: client.stream_reader("s").open().await.unwrap(),
            client,
        }
    }

    async fn produce(&self, numbers: Range<u64>) {
        for number in numbers {
            let receipt = self.producer.append(numbered(number)).await.unwrap();
            timeout(DEADLINE, receipt).await.unwrap().unwrap();
        }
    }

    /// Consumes until the subscription has delivered these records and has committed all.
    async fn consume(&self, numbers: Range<u64>) {
        let mut missing = BTreeSet::from_iter(numbers);
        while !missing.is_empty() {
            let batch = timeout(DEADLINE, self.consumer.next_batch()).await;
            let batch = batch.unwrap_or_else(|_| panic!("{missing:?} were skipped")).unwrap().unwrap();
            numbers_in(&batch).iter().for_each(|number| _ = missing.remove(number));
            self.consumer.ack_batch(&batch).unwrap();
        }
        let is_confirmed = async || {
            (self.consumer.stats().unconfirmed_acks + self.consumer.stats().unsent_acks == 0).then_some(())
        };
        eventually("the acknowledgements are committed", DEADLINE, is_confirmed).await;
    }

    /// Checks that the reader continues with exactly these records.
    async fn read(&self, numbers: Range<u64>) {
        let mut read = Vec::new();
        while read.len() < numbers.clone().count() {
            read.extend(numbers_in(
                &timeout(DEADLINE, self.reader.next_batch()).await.unwrap().unwrap().unwrap(),
            ));
        }
        read.sort_unstable();
        assert_eq!(read, Vec::from_iter(numbers));
        assert_eq!(self.reader.gaps(), []);
    }

    async fn pass(&self, numbers: Range<u64>) {
        self.produce(numbers.clone()).await;
        self.consume(numbers.clone()).await;
        self.read(numbers).await;
    }

    async fn reader_error(&self) -> Error {
        timeout(DEADLINE, self.reader.next_batch()).await.unwrap().unwrap_err()
    }
}

/// Stores 0 to 9, keeps a copy of the stopped server's directory, and passes 10 to 29 through the clients.
async fn ahead_of_a_copy(options: &ServerOptions, shards: u32) -> (Running, ServerOptions) {
    let (server, client) = start(options).await;
    let running = Running::open(client, shards).await;
    running.pass(0..10).await;
    server.stop().unwrap();
    let copy = copy_of(options, "copy");
    let (server, _) = start(options).await;
    running.pass(10..30).await;
    server.kill().unwrap();
    (running, copy)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_id_is_issued_twice_if_a_backup_is_restored_several_times() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let mut issued = HashSet::new();
    let mut append_new_ids = async |options: &ServerOptions, backup: &str| -> ServerProcess {
        let (server, client) = start(options).await;
        if !client.stream_exists("s").await.unwrap() {
            client.create_stream("s", StreamOptions::new().shard_count(2)).await.unwrap();
        }
        let mut ids = append(&client, "s", 0..4).await;
        run("backup", &folder.join(backup), options).await.unwrap();
        ids.extend(append(&client, "s", 4..8).await);
        client.create_stream(backup, StreamOptions::new()).await.unwrap();
        ids.extend(append(&client, backup, 0..1).await);
        for id in ids {
            let is_highest = |known: &RecordId| known.shard_id != id.shard_id || *known < id;
            assert!(issued.iter().all(is_highest) && issued.insert(id), "{id} in {backup}");
        }
        server
    };
    append_new_ids(&embedded(folder, "first"), "first-backup").await.kill().unwrap();
    for (backup, target, name, generation) in [
        ("first-backup", embedded(folder, "a"), "a-backup", 1),
        ("first-backup", embedded(folder, "b"), "b-backup", 1),
        ("a-backup", on_nats(folder, "twice_c"), "c-backup", 2),
        ("c-backup", on_nats(folder, "twice_d"), "d-backup", 3),
        ("c-backup", on_nats(folder, "twice_e"), "e-backup", 3),
        ("b-backup", embedded(folder, "f"), "f-backup", 2),
    ] {
        run("restore", &folder.join(backup), &target).await.unwrap();
        let server = append_new_ids(&target, name).await;
        let mut expected = Vec::from_iter((0..generation).flat_map(|_| 0..4).chain(0..8));
        expected.sort_unstable();
        assert_eq!(numbers(&Client::connect(&server.url()).await.unwrap()).await, expected, "{name}");
        server.kill().unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn running_clients_continue_after_a_restore_and_a_named_producer_fails() {
    let (folder, port) = (tempfile::tempdir().unwrap(), Port::keep());
    let (folder, port) = (folder.path(), port.number());
    let mut options = ServerOptions { port, ..embedded(folder, "first") };
    let (mut server, client) = start(&options).await;
    let running = Running::open(client, 1).await;
    running.client.create_stream("imports", StreamOptions::new()).await.unwrap();
    let targets = [embedded(folder, "second"), on_nats(folder, "running_3"), on_nats(folder, "running_4")];
    for (round, target) in (0..).zip(targets) {
        let (first, backup) = (round * 100, folder.join(format!("backup-{round}")));
        let named = running.client.producer("imports").name("job").build().await.unwrap();
        let import = async |number| named.append_with_sequence(numbered(number), number).await.unwrap().await;
        // The backup has records that are unacknowledged.
        running.produce(first..first + 5).await;
        import(first).await.unwrap();
        run("backup", &backup, &options).await.unwrap();
        running.consume(first..first + 5).await;
        running.read(first..first + 5).await;
        running.pass(first + 5..first + 20).await;
        import(first + 1).await.unwrap();
        let shard = running.client.list_shards("s").await.unwrap()[0].id;
        let last = running.client.tail_record_id("s", shard).await.unwrap();

        server.kill().unwrap();
        options = ServerOptions { port, ..target };
        run("restore", &backup, &options).await.unwrap();
        (server, _) = start(&options).await;

        let bounded =
            running.client.shard_reader("s", shard).until(Offset::Record(last)).open().await.unwrap();
        while timeout(DEADLINE, bounded.next_batch()).await.unwrap().unwrap().is_some() {}
        running.consume(first..first + 5).await;
        running.pass(first + 50..first + 55).await;
        assert_names_restore(&timeout(DEADLINE, import(first + 2)).await.unwrap().unwrap_err());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn running_clients_continue_on_a_copy_that_is_restored_in_place() {
    let (folder, port) = (tempfile::tempdir().unwrap(), Port::keep());
    let options = ServerOptions { port: port.number(), ..embedded(folder.path(), "data") };
    let (running, copy) = ahead_of_a_copy(&options, 1).await;
    let refused = run("restore", &copy.data_dir, &embedded(folder.path(), "new")).await.unwrap_err();
    assert!(refused.contains("restore --in-place"), "{refused}");
    restore_in_place(&copy).await;
    let _server = start(&copy).await;
    running.pass(100..130).await;
    assert_eq!(numbers(&running.client).await, Vec::from_iter((0..10).chain(100..130)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn directly_started_copy_fails_readers_and_serves_other_clients() {
    let (folder, port) = (tempfile::tempdir().unwrap(), Port::keep());
    let options = ServerOptions { port: port.number(), ..embedded(folder.path(), "data") };
    let (running, copy) = ahead_of_a_copy(&options, 1).await;
    let position = running.reader.position();
    let _server = start(&copy).await;
    assert_names_restore(&running.reader_error().await);
    let resumed = async { running.client.stream_reader("s").from(position).open().await?.next_batch().await };
    assert_names_restore(&timeout(DEADLINE, resumed).await.unwrap().unwrap_err());
    running.produce(100..130).await;
    running.consume(100..130).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn readers_fail_if_their_last_id_was_issued_again_before_they_reconnect() {
    let (folder, port) = (tempfile::tempdir().unwrap(), Port::keep());
    let options = ServerOptions { port: port.number(), ..embedded(folder.path(), "data") };
    let (running, copy) = ahead_of_a_copy(&options, 1).await;
    let (server, _) = start(&options).await;
    let shard = running.client.list_shards("s").await.unwrap()[0].id;
    let polled = running.client.polled_reader("s", shard).open().await.unwrap();
    let mut batches = 0;
    while batches < 30 {
        batches += polled.read(100).await.unwrap().len();
    }
    server.kill().unwrap();

    let (server, client) = start(&ServerOptions { port: 0, ..copy.clone() }).await;
    append(&client, "s", 100..130).await;
    server.stop().unwrap();
    let _server = start(&copy).await;
    assert_names_restore(&running.reader_error().await);
    assert_names_restore(&timeout(DEADLINE, polled.read(100)).await.unwrap().unwrap_err());
    running.consume(100..130).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn running_clients_skip_nothing_when_the_old_server_replaces_nats() {
    let (folder, port) = (tempfile::tempdir().unwrap(), Port::keep());
    let (folder, port) = (folder.path(), port.number());
    let old = ServerOptions { port, ..embedded(folder, "old") };
    let new = ServerOptions { port, ..on_nats(folder, "going_back") };
    let (server, client) = start(&old).await;
    // A reader of this many shards multiplexes its calls.
    let running = Running::open(client, 40).await;
    running.pass(0..10).await;
    server.stop().unwrap();
    run("backup", &folder.join("backup"), &old).await.unwrap();
    run("restore", &folder.join("backup"), &new).await.unwrap();
    let (server, _) = start(&new).await;
    running.pass(0..10).await;
    server.stop().unwrap();

    let (server, _) = start(&copy_of(&old, "unprepared")).await;
    assert_names_restore(&running.reader_error().await);
    server.stop().unwrap();
    restore_in_place(&old).await;
    let _server = start(&old).await;
    let reader = running.client.stream_reader("s").from(running.reader.position()).open().await.unwrap();
    Running { reader, ..running }.pass(0..3).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn late_acks_do_not_discard_new_records_of_a_directly_started_copy() {
    // The new records take the ids of the lost ones before the consumer attaches again, or after it.
    for is_ahead in [true, false] {
        let (folder, port) = (tempfile::tempdir().unwrap(), Port::keep());
        let options = ServerOptions { port: port.number(), ..embedded(folder.path(), "data") };
        let (server, client) = start(&options).await;
        client.create_stream("s", StreamOptions::new()).await.unwrap();
        client.create_subscription("sub", "s", SubscriptionOptions::new()).await.unwrap();
        server.stop().unwrap();
        let copy = copy_of(&options, "copy");
        let (server, client) = start(&options).await;
        let consumer = client.consumer("sub").start().await.unwrap();
        let next = async || timeout(DEADLINE, consumer.next_batch()).await.unwrap().unwrap().unwrap();
        let mut held = Vec::new();
        for number in 0..3 {
            append(&client, "s", number..number + 1).await;
            held.push(next().await);
        }
        server.kill().unwrap();
        consumer.ack_batch(&held[0]).unwrap();
        let append_new = async |client: &Client| {
            for number in 100..105 {
                append(client, "s", number..number + 1).await;
            }
        };
        if is_ahead {
            let (elsewhere, client) = start(&ServerOptions { port: 0, ..copy.clone() }).await;
            append_new(&client).await;
            elsewhere.stop().unwrap();
        }
        let (_server, client) = start(&copy).await;
        if !is_ahead {
            let is_attached =
                async || (!client.list_consumers("sub").await.unwrap().is_empty()).then_some(());
            eventually("the consumer attaches again", DEADLINE, is_attached).await;
            append_new(&client).await;
        }
        let mut received = numbers_in(&next().await);
        consumer.ack(held[1].ids()).unwrap();
        consumer.ack_batch(&held[2]).unwrap();
        while received.len() < 5 {
            received.extend(numbers_in(&next().await));
        }
        assert_eq!(received, [100, 101, 102, 103, 104]);
        consumer.ack_batch(&held[0]).unwrap();
        consumer.stop(DEADLINE).await.unwrap();
        assert_eq!(client.subscription_lag("sub").await.unwrap().records, 5);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn high_latency_producer_continues_after_a_restore() {
    let (folder, port) = (tempfile::tempdir().unwrap(), Port::keep());
    let (folder, port) = (folder.path(), port.number());
    let options = ServerOptions { port, ..embedded(folder, "first") };
    let (server, near) = start(&options).await;
    near.create_stream("s", StreamOptions::new()).await.unwrap();
    let link = Link::start(port, 0).await.unwrap();
    for way in [Way::ToServer, Way::ToClient] {
        link.set(way, Flow { latency: Duration::from_millis(200), ..Flow::default() });
    }
    let builder = Client::builder()
        .url(link.url())
        .host_mapping(format!("127.0.0.1:{port}"), link.address().to_string());
    let client = builder.connect().await.unwrap();
    let producer = client.producer("s").batch_max_records(1).build().await.unwrap();
    let produce = async |number| producer.append(numbered(number)).await.unwrap();
    produce(0).await.await.unwrap();
    run("backup", &folder.join("backup"), &options).await.unwrap();
    produce(1).await.await.unwrap();
    server.kill().unwrap();
    let mut pending = Vec::new();
    for number in 2..8 {
        pending.push(produce(number).await);
    }
    let options = ServerOptions { port, ..embedded(folder, "second") };
    run("restore", &folder.join("backup"), &options).await.unwrap();
    let (_server, near) = start(&options).await;
    timeout(DEADLINE, futures::future::try_join_all(pending)).await.unwrap().unwrap();
    assert_eq!(numbers(&near).await, [0, 2, 3, 4, 5, 6, 7]);
}
