//! Tests of readers against a real node.

use crate::members::{Member, Script};
use crate::node_under_test::{TestNode, client_builder, connect_to, soon};
use futures::StreamExt as _;
use hstream_testkit::{Fault, RpcProxy, eventually, simulated_test};
use hstreamdb::{
    Client, ErrorKind, GapKind, Offset, ReadFrom, Reader, RecordBatch, RecordId, StreamOptions,
    StreamPosition,
};
use hstreamdb_proto::api;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

async fn read_to_end(reader: &Reader) -> Vec<RecordId> {
    let mut ids = Vec::new();
    while let Some(batch) = soon(reader.next_batch()).await.unwrap() {
        ids.extend_from_slice(batch.ids());
    }
    ids
}

fn counter(client: &Client, name: &str) -> u64 {
    client.metrics().counters.iter().find(|(known, _)| *known == name).unwrap().1
}

#[simulated_test]
async fn bounded_shard_reader_returns_all_records_and_ends() {
    let mut node = TestNode::start().await;
    let shard = node.stream("s", 1).await[0];
    let ids = node.append_batches("s", shard, 35, 3).await;
    let client = node.client().await;
    let reader = client.shard_reader("s", shard).until(Offset::Latest).open().await.unwrap();
    assert_eq!(read_to_end(&reader).await, ids);
    assert!(soon(reader.next_batch()).await.unwrap().is_none(), "the end stays the end");

    let limited = client.shard_reader("s", shard).max_batches(7).open().await.unwrap();
    assert_eq!(read_to_end(&limited).await, ids[..21]);
}

#[simulated_test]
async fn read_bounds_can_lie_inside_a_batch() {
    let mut node = TestNode::start().await;
    let shard = node.stream("s", 1).await[0];
    let ids = node.append_batches("s", shard, 8, 5).await;
    let client = node.client().await;
    let proxy = RpcProxy::start_broken(node.address().port(), Fault::Published).await.unwrap();
    let published = connect_to(&proxy.url()).await.unwrap();
    for client in [&client, &published] {
        let readers = || {
            [client.shard_reader("s", shard), client.single_shard_reader("s"), client.key_reader("s", "k")]
        };
        for (first, last) in [(7, 23), (7, 7), (6, 8), (5, 9), (0, 39), (4, 5)] {
            for reader in readers() {
                let reader = reader.from(Offset::Record(ids[first])).until(Offset::Record(ids[last]));
                let reader = reader.open().await.unwrap();
                assert_eq!(read_to_end(&reader).await, ids[first..=last]);
                assert_eq!(reader.position().last_read(shard), Some(ids[last]));
                assert_eq!(reader.gap_count(), 0);
            }
        }
        // The remainder of a batch counts as one batch.
        let two = client.shard_reader("s", shard).from(Offset::Record(ids[9])).max_batches(2);
        assert_eq!(read_to_end(&two.open().await.unwrap()).await, ids[9..15]);
        // The next reader resumes inside the batch.
        let until = client.shard_reader("s", shard).until(Offset::Record(ids[11])).open().await.unwrap();
        read_to_end(&until).await;
        let rest = client.shard_reader("s", shard).from(until.position()).until(Offset::Latest);
        assert_eq!(read_to_end(&rest.open().await.unwrap()).await, ids[12..]);
        for reader in readers() {
            let reader = reader.from(Offset::Record(ids[8])).until(Offset::Record(ids[7])).open().await;
            let error = reader.unwrap_err();
            assert_eq!((error.kind(), error.code()), (ErrorKind::InvalidArgument, Some(901)));
        }
    }
    // The tail record is the last of its batch, so a read up to it returns everything.
    for client in [&client, &published] {
        let newest = client.tail_record_id("s", shard).await.unwrap();
        assert_eq!(newest, ids[39]);
    }
}

#[simulated_test]
async fn reader_of_many_shards_uses_several_connections() {
    const RECORDS: usize = 2200;
    // Simulate a server without the multi-shard call.
    let script = Script::default();
    script.published();
    let member = Member::start(1, &script).await;
    script.running(&[&member]);
    script.owner(&member);
    // Write to the node directly. The old server needs one append per shard, which can time out on a busy machine.
    let writer = soon(connect_to(&format!("hstream://{}", member.node_address()))).await.unwrap();
    soon(writer.create_stream("s", StreamOptions::new().shard_count(1100))).await.unwrap();
    let mut records = RecordBatch::default();
    (0..RECORDS).for_each(|number| records.push(&number.to_string(), b"x"));
    soon(writer.append_batch("s", records)).await.unwrap().into_result().unwrap();

    let client = soon(connect_to(&format!("hstream://{}", member.address()))).await.unwrap();
    let before = counter(&client, "connects");
    let reader = soon(client.stream_reader("s").open()).await.unwrap();
    let mut read = BTreeSet::new();
    while read.len() < RECORDS {
        read.extend(soon(reader.next_batch()).await.unwrap().unwrap().ids().iter().copied());
    }
    let connections = counter(&client, "connects") - before;
    assert!((2..=4).contains(&connections), "{connections}");
}

#[simulated_test]
async fn bounded_reader_of_an_empty_stream_ends_at_once() {
    let mut node = TestNode::start().await;
    let shards = node.stream("s", 3).await;
    let client = node.client().await;
    for from in [Offset::Earliest, Offset::Latest] {
        let shard = client.shard_reader("s", shards[0]).from(from).until(Offset::Latest);
        assert_eq!(read_to_end(&shard.open().await.unwrap()).await, []);
        let stream = client.stream_reader("s").from(from).until(Offset::Latest);
        assert_eq!(read_to_end(&stream.open().await.unwrap()).await, []);
        let key = client.key_reader("s", "k").from(from);
        assert_eq!(read_to_end(&key.open().await.unwrap()).await, []);
    }
}

#[simulated_test]
async fn a_stream_reader_gives_all_shards_each_in_order() {
    let mut node = TestNode::start().await;
    let shards = node.stream("s", 4).await;
    let mut expected = BTreeMap::new();
    for (index, &shard) in shards.iter().enumerate() {
        expected.insert(shard, node.append_batches("s", shard, 5 + 10 * index as u32, 2).await);
    }
    let client = node.client().await;
    let reader = client.stream_reader("s").until(Offset::Latest).open().await.unwrap();
    // Append after the reader has resolved "latest".
    node.append_batches("s", shards[0], 3, 1).await;
    let mut seen: BTreeMap<u64, Vec<RecordId>> = BTreeMap::new();
    for id in read_to_end(&reader).await {
        seen.entry(id.shard_id).or_default().push(id);
    }
    assert_eq!(seen, expected);

    let limited = client.stream_reader("s").max_batches(9).open().await.unwrap();
    // The limit counts batches. The number of records depends on how the shards interleave.
    let batches: BTreeSet<_> =
        read_to_end(&limited).await.into_iter().map(|id| (id.shard_id, id.batch_id)).collect();
    assert_eq!(batches.len(), 9);
}

#[simulated_test]
async fn a_key_reader_gives_the_records_of_its_key_only_and_ends() {
    let mut node = TestNode::start().await;
    let shard = node.stream("s", 1).await[0];
    let mut expected = Vec::new();
    for batch in 0..40u32 {
        let records: Vec<_> = (0..60u32)
            .map(|r| (if r % 2 == 0 { "even" } else { "odd" }, format!("{batch}/{r}").into_bytes()))
            .collect();
        let ids = node.append("s", shard, &records).await;
        expected.extend(ids.into_iter().zip(records).filter(|(_, (key, _))| *key == "odd"));
    }
    let client = node.client().await;
    let reader = client.key_reader("s", "odd").open().await.unwrap();
    let mut seen = Vec::new();
    while let Some(batch) = soon(reader.next_batch()).await.unwrap() {
        seen.extend(batch.records().unwrap());
    }
    assert_eq!(seen.len(), 1200, "more than one credit's worth");
    for (record, (id, (key, payload))) in seen.iter().zip(&expected) {
        assert_eq!((record.id, record.key.as_str(), &record.payload[..]), (*id, *key, &payload[..]));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn readers_and_queries_fail_after_the_maximum_outage() {
    let mut node = TestNode::start().await;
    node.stream("s", 1).await;
    let builder = client_builder().url(format!("hstream://{}", node.address()));
    let client = builder.max_outage(Duration::from_millis(300)).unwrap().connect().await.unwrap();
    let reader = client.stream_reader("s").open().await.unwrap();
    let mut rows = client.query("SELECT * FROM s").await.unwrap();
    node.stop().await;
    for _ in 0..2 {
        assert_eq!(soon(reader.next_batch()).await.unwrap_err().kind(), ErrorKind::Unavailable);
        assert_eq!(soon(rows.next()).await.unwrap_err().kind(), ErrorKind::Unavailable);
    }
}

#[simulated_test]
async fn an_unreadable_source_is_a_typed_error_until_the_reader_is_closed() {
    let mut node = TestNode::start().await;
    let shards = node.stream("s", 2).await;
    let client = node.client().await;
    let reader = client.shard_reader("s", 12_345).open().await.unwrap();
    assert_eq!(soon(reader.next_batch()).await.unwrap_err().kind(), ErrorKind::NotFound);
    let second_loop: Vec<_> = soon(futures::StreamExt::collect(reader.batches())).await;
    assert!(matches!(&second_loop[..], [Err(error)] if error.kind() == ErrorKind::NotFound));
    reader.close();
    assert!(soon(reader.next_batch()).await.unwrap().is_none());
    let unknown = client.stream_reader("nowhere").open().await;
    assert_eq!(unknown.unwrap_err().kind(), ErrorKind::NotFound);
    let id = RecordId { shard_id: shards[1], batch_id: 1, batch_index: 0 };
    let other = client.shard_reader("s", shards[0]).from(Offset::Record(id)).open().await;
    assert_eq!(other.unwrap_err().kind(), ErrorKind::InvalidArgument);
}

#[simulated_test]
async fn waiting_ends_with_the_timeout_and_with_close() {
    let mut node = TestNode::start().await;
    let shard = node.stream("s", 1).await[0];
    let client = node.client().await;
    let reader = client.shard_reader("s", shard).timeout(Duration::from_millis(50)).open().await.unwrap();
    assert_eq!(soon(reader.next_batch()).await.unwrap_err().kind(), ErrorKind::Timeout);
    let ids = node.append_batches("s", shard, 1, 1).await;
    let mut got = soon(reader.next_batch()).await;
    while got.as_ref().is_err_and(|error| error.kind() == ErrorKind::Timeout) {
        got = soon(reader.next_batch()).await;
    }
    assert_eq!(got.unwrap().unwrap().ids(), ids);
    reader.close();
    assert!(soon(reader.next_batch()).await.unwrap().is_none());

    let follower = client.stream_reader("s").from(Offset::Latest).open().await.unwrap();
    let (end, closed) = tokio::join!(soon(follower.next_batch()), client.close(Duration::from_secs(5)));
    assert!(end.unwrap().is_none(), "closing the client ends its readers");
    closed.unwrap();
}

#[simulated_test]
async fn single_shard_reader_needs_no_shard_id() {
    let mut node = TestNode::start().await;
    let shard = node.stream("s", 1).await[0];
    node.stream("wide", 2).await;
    let ids = node.append_batches("s", shard, 12, 3).await;
    let client = node.client().await;
    let all = client.single_shard_reader("s").until(Offset::Latest).open().await.unwrap();
    assert_eq!(read_to_end(&all).await, ids);
    let some = client.single_shard_reader("s").from(Offset::Record(ids[6])).max_batches(3);
    assert_eq!(read_to_end(&some.open().await.unwrap()).await, ids[6..15]);
    let refused = client.single_shard_reader("wide").open().await.unwrap_err();
    assert_eq!((refused.kind(), refused.code()), (ErrorKind::InvalidArgument, Some(902)));
    assert!(refused.to_string().contains("stream_reader"), "{refused}");
    assert_eq!(client.single_shard_reader("nowhere").open().await.unwrap_err().kind(), ErrorKind::NotFound);

    // A recreated stream with the same name is a different stream.
    let follower = client.single_shard_reader("s").open().await.unwrap();
    for _ in 0..12 {
        soon(follower.next_batch()).await.unwrap().unwrap();
    }
    let delete = api::DeleteStreamRequest { stream_name: "s".into(), force: true, ignore_non_exist: false };
    node.wire.delete_stream(delete).await.unwrap();
    let shard = node.stream("s", 1).await[0];
    node.append_batches("s", shard, 1, 1).await;
    node.stop().await;
    node.start_again().await;
    let error = soon(follower.next_batch()).await.unwrap_err();
    assert!(matches!(error.kind(), ErrorKind::NotFound | ErrorKind::InvalidArgument), "{error}");
}

#[simulated_test]
async fn timestamp_bound_includes_all_records_up_to_that_time() {
    let mut node = TestNode::start().await;
    let shard = node.stream("s", 1).await[0];
    let client = node.client().await;
    let mut times: Vec<(i64, RecordId)> = Vec::new();
    // Append concurrently, so that several batches share a millisecond.
    let appends = (0..40).map(|_| {
        let records = vec![api::HStreamRecord {
            header: Some(api::HStreamRecordHeader { flag: 1, key: "k".into(), ..Default::default() }),
            payload: b"x".to_vec().into(),
        }];
        let payload = prost::Message::encode_to_vec(&api::BatchHStreamRecords { records }).into();
        let records = Some(api::BatchedRecord { batch_size: 1, payload, ..Default::default() });
        let request = api::AppendRequest { stream_name: "s".into(), shard_id: shard, records };
        let mut wire = node.wire.clone();
        async move { wire.append(request).await.unwrap() }
    });
    futures::future::join_all(appends).await;
    let all = client.shard_reader("s", shard).until(Offset::Latest).open().await.unwrap();
    while let Some(batch) = soon(all.next_batch()).await.unwrap() {
        times.push((batch.publish_time_ms(), batch.ids()[0]));
    }
    assert_eq!(times.len(), 40);
    let ids: Vec<_> = times.iter().map(|(_, id)| *id).collect();
    let proxy = RpcProxy::start(node.address().port()).await.unwrap();
    let cut_off = client_builder().url(proxy.url()).set("retry_base_ms", 1).unwrap().connect().await.unwrap();
    for end in [0, 10, 20, 30, 39] {
        let end = Offset::Timestamp(times[end].0);
        let Offset::Timestamp(ms) = end else { unreachable!() };
        let expected: Vec<_> = times.iter().filter(|(time, _)| *time <= ms).map(|(_, id)| *id).collect();
        let plain = client.shard_reader("s", shard).until(end).open().await.unwrap();
        assert_eq!(read_to_end(&plain).await, expected);
        let key = client.key_reader("s", "k").until(end).open().await.unwrap();
        assert_eq!(read_to_end(&key).await, expected);
        // The result is the same if the reader reconnects within the final millisecond.
        let cut =
            cut_off.shard_reader("s", shard).until(end).prefetch_batches(1).unwrap().open().await.unwrap();
        let mut seen = Vec::new();
        while let Some(batch) = soon(cut.next_batch()).await.unwrap() {
            seen.extend_from_slice(batch.ids());
            proxy.cut_connections();
        }
        assert_eq!(seen, expected);
    }
    // Start a reader from a position within the final millisecond.
    for (number, (time, id)) in times.iter().enumerate() {
        let position: StreamPosition = format!("{shard}:>{}-0", id.batch_id).parse().unwrap();
        let rest = client.shard_reader("s", shard).from(position).until(Offset::Timestamp(*time));
        let left = times[number + 1..].iter().filter(|(other, _)| other == time).map(|(_, id)| *id);
        assert_eq!(read_to_end(&rest.open().await.unwrap()).await, left.collect::<Vec<_>>());
    }
    let later = client.shard_reader("s", shard).until(Offset::Timestamp(i64::MAX)).open().await.unwrap();
    assert_eq!(read_to_end(&later).await, ids, "a time to come ends at what is the newest now");
    let before = client.shard_reader("s", shard).until(Offset::Timestamp(0)).open().await.unwrap();
    assert_eq!(read_to_end(&before).await, []);
}

#[simulated_test]
async fn trimmed_records_are_skipped_and_reported_as_a_gap() {
    let mut node = TestNode::start().await;
    let shard = node.stream("s", 1).await[0];
    let ids = node.append_batches("s", shard, 20, 1).await;
    let client = node.client().await;
    let half = client.shard_reader("s", shard).max_batches(5).open().await.unwrap();
    read_to_end(&half).await;
    let position = half.position();
    client.trim_shard("s", shard, Offset::Record(ids[12])).await.unwrap();
    let oldest = client.shard_reader("s", shard).until(Offset::Latest).open().await.unwrap();
    let left = read_to_end(&oldest).await;
    assert_eq!(left, ids[12..]);
    assert_eq!(oldest.gap_count(), 0, "the reader begins behind what is gone");

    let missing = |first: RecordId| Some((first.batch_id, left[0].batch_id - 1));
    let proxy = RpcProxy::start_broken(node.address().port(), Fault::Published).await.unwrap();
    let published = connect_to(&proxy.url()).await.unwrap();
    for (client, kind) in [(&client, GapKind::Trimmed), (&published, GapKind::Unknown)] {
        for (from, first) in
            [(ReadFrom::from(&position), ids[5]), (ReadFrom::from(Offset::Record(ids[3])), ids[3])]
        {
            let readers = [client.shard_reader("s", shard), client.single_shard_reader("s")];
            for reader in readers {
                let reader = reader.from(from.clone()).until(Offset::Latest).open().await.unwrap();
                assert_eq!(read_to_end(&reader).await, left);
                let gaps = reader.gaps();
                assert_eq!(gaps.len(), 1, "{gaps:?}");
                assert_eq!((gaps[0].shard_id, gaps[0].kind, gaps[0].batches), (shard, kind, missing(first)));
            }
            let polled = client.polled_reader("s", shard).from(from).open().await.unwrap();
            let batches = soon(polled.read(100)).await.unwrap();
            assert_eq!(batches.iter().flat_map(|batch| batch.ids()).copied().collect::<Vec<_>>(), left);
            assert_eq!(polled.gaps()[0].batches, missing(first));
            polled.close().await.unwrap();
        }
    }
    let key = client.key_reader("s", "k").from(&position).open().await.unwrap();
    assert_eq!(read_to_end(&key).await, left);
    assert_eq!(key.gaps()[0].batches, missing(ids[5]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_records_are_skipped_and_reported_as_a_gap() {
    let mut node = TestNode::start().await;
    let shard = node.stream("s", 1).await[0];
    let mut ids = Vec::new();
    for number in 0..12 {
        ids.extend(node.append("s", shard, &[("k", format!("{number:0500}").into_bytes())]).await);
    }
    node.stop().await;
    node.start_damaged(format!("{:0500}", 7).as_bytes()).await;
    let lost = ids.remove(7);
    let client = node.client().await;
    let reported = Some((lost.batch_id, lost.batch_id));

    let readers = [
        client.shard_reader("s", shard).until(Offset::Latest).open().await.unwrap(),
        client.stream_reader("s").until(Offset::Latest).open().await.unwrap(),
        client.key_reader("s", "k").open().await.unwrap(),
    ];
    for reader in readers {
        assert_eq!(read_to_end(&reader).await, ids);
        let gaps = reader.gaps();
        assert_eq!((gaps.len(), gaps[0].kind, gaps[0].batches), (1, GapKind::Lost, reported));
        assert_eq!(gaps[0].to_string(), format!("shard {shard}: batch {} is missing (lost)", lost.batch_id));
    }
    let polled = client.polled_reader("s", shard).open().await.unwrap();
    let mut seen = Vec::new();
    while seen.len() < ids.len() {
        let batches = soon(polled.read(3)).await.unwrap();
        seen.extend(batches.iter().flat_map(|batch| batch.ids()).copied());
    }
    assert_eq!(seen, ids);
    assert_eq!((polled.gap_count(), polled.gaps()[0].kind), (1, GapKind::Lost));
    assert_eq!(counter(&client, "reader_gaps"), 4);

    // An upstream server skips the gap silently.
    let proxy = RpcProxy::start_broken(node.address().port(), Fault::Published).await.unwrap();
    let published = connect_to(&proxy.url()).await.unwrap();
    let reader = published.shard_reader("s", shard).until(Offset::Latest).open().await.unwrap();
    assert_eq!(read_to_end(&reader).await, ids);
    assert_eq!(reader.gap_count(), 0);
}

#[simulated_test]
async fn idle_reader_bounds_its_prefetch_and_blocks_no_other_reader() {
    let mut node = TestNode::start().await;
    let shards = node.stream("s", 2).await;
    let mut expected = 0;
    for _ in 0..24 {
        for &shard in &shards {
            expected += node.append("s", shard, &[("k", vec![7; 512 * 1024])]).await.len();
        }
    }
    let client = node.client().await;
    let options = |reader: hstreamdb::ReaderBuilder| {
        reader.prefetch_bytes(1 << 20).unwrap().probe_interval(Duration::from_millis(20)).unwrap()
    };
    let idle = options(client.stream_reader("s")).until(Offset::Latest).open().await.unwrap();
    eventually("the reader has read ahead", Duration::from_secs(10), || async {
        (counter(&client, "reader_batches") >= 2).then_some(())
    })
    .await;
    // A second reader reads everything while the first is idle.
    let other = options(client.stream_reader("s")).until(Offset::Latest).open().await.unwrap();
    assert_eq!(read_to_end(&other).await.len(), expected);
    let ahead = counter(&client, "reader_batches") - expected as u64;
    // Each of the two shards buffers half a megabyte plus one message of at most 4 MiB.
    assert!(ahead <= 2 * 9, "{ahead} batches were read ahead");
    assert_eq!(counter(&client, "reader_reconnects"), 0, "a silence of our own making is none");
    assert_eq!(read_to_end(&idle).await.len(), expected);
    assert_eq!(counter(&client, "reader_reconnects"), 0);
}

#[simulated_test]
async fn dropping_the_batch_stream_loses_no_batch() {
    let mut node = TestNode::start().await;
    let shard = node.stream("s", 1).await[0];
    let ids = node.append_batches("s", shard, 10, 1).await;
    let client = node.client().await;
    let reader = client.shard_reader("s", shard).until(Offset::Latest).open().await.unwrap();
    let first: Vec<_> = soon(reader.batches().take(4).collect()).await;
    let rest: Vec<_> = soon(reader.batches().collect()).await;
    let seen: Vec<_> =
        first.into_iter().chain(rest).flat_map(|batch| batch.unwrap().ids().to_vec()).collect();
    assert_eq!(seen, ids);
    let failed: Vec<_> = soon(client.shard_reader("s", 1).open().await.unwrap().batches().collect()).await;
    assert_eq!(failed.len(), 1);
    assert_eq!(failed[0].as_ref().unwrap_err().kind(), ErrorKind::NotFound);
}

#[simulated_test]
async fn key_reader_resumes_and_skips_undecodable_batches() {
    let mut node = TestNode::start().await;
    let shard = node.stream("s", 1).await[0];
    let mut expected = Vec::new();
    for batch in 0..30u32 {
        let records: Vec<_> = (0..120u32)
            .map(|r| (if r % 2 == 0 { "even" } else { "odd" }, format!("{batch}/{r}").into_bytes()))
            .collect();
        let ids = node.append("s", shard, &records).await;
        expected.extend(ids.into_iter().filter(|id| id.batch_index % 2 == 1));
        if batch % 10 == 0 {
            let poison = api::AppendRequest {
                stream_name: "s".into(),
                shard_id: shard,
                records: Some(api::BatchedRecord {
                    compression_type: api::CompressionType::Gzip as i32,
                    batch_size: 2,
                    payload: b"no gzip".to_vec().into(),
                    ..Default::default()
                }),
            };
            node.wire.append(poison).await.unwrap();
        }
    }
    let proxy = RpcProxy::start(node.address().port()).await.unwrap();
    let client = client_builder().url(proxy.url()).set("retry_base_ms", 1).unwrap().connect().await.unwrap();
    let reader = client.key_reader("s", "odd").prefetch_batches(1).unwrap().open().await.unwrap();
    let (mut seen, mut batches) = (Vec::new(), 0);
    while let Some(batch) = soon(reader.next_batch()).await.unwrap() {
        assert!(batch.records().unwrap().iter().all(|record| record.key == "odd"));
        seen.extend_from_slice(batch.ids());
        batches += 1;
        if batches % 5 == 0 {
            proxy.cut_connections();
        }
        if batches == 12 {
            let position = reader.position();
            let other = client.key_reader("s", "odd").from(&position).open().await.unwrap();
            assert_eq!(read_to_end(&other).await, expected[seen.len()..]);
        }
    }
    assert_eq!(seen, expected);
    assert!(counter(&client, "reader_reconnects") > 0);
}
