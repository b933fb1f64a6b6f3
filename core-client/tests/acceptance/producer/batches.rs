//! Points 9, 14 and 15: batch limits and batch contents.

use super::super::writers::{self, Written};
use super::*;
use hstream_testkit::simulated_test;
use hstreamdb::{HRecord, PayloadKind};
use hstreamdb_proto::api::{self, CompressionType};
use prost::Message as _;

/// Returns the stored batches of the shard.
async fn batches(node: &mut TestNode, shard: u64) -> Vec<api::BatchedRecord> {
    let special = |offset: api::SpecialOffset| api::ShardOffset {
        offset: Some(api::shard_offset::Offset::SpecialOffset(offset as i32)),
    };
    let request = api::ReadShardStreamRequest {
        reader_id: "raw".into(),
        shard_id: shard,
        from: Some(special(api::SpecialOffset::Earliest)),
        until: Some(special(api::SpecialOffset::Latest)),
        ..Default::default()
    };
    let mut answers = node.wire.read_shard_stream(request).await.unwrap().into_inner();
    let mut batches = Vec::new();
    while let Some(answer) = soon(answers.message()).await.unwrap() {
        batches.extend(answer.received_records.into_iter().filter_map(|received| received.record));
    }
    batches
}

/// Generates incompressible bytes.
fn noise(length: usize, seed: u64) -> Vec<u8> {
    let mut state = seed.wrapping_mul(2).wrapping_add(1);
    let step = |state: &mut u64| {
        *state ^= *state << 13;
        *state ^= *state >> 7;
        *state ^= *state << 17;
        (*state >> 32) as u8
    };
    (0..length).map(|_| step(&mut state)).collect()
}

#[simulated_test]
async fn p09_batches_are_split_below_the_servers_limit() {
    let mut node = TestNode::start().await;
    let shard = node.stream("s", 1).await[0];
    let client = node.client().await;
    for compression in [Compression::None, Compression::Gzip, Compression::Zstd] {
        let producer = client.producer("s").compression(compression).batch_max_records(100_000);
        let producer = producer.batch_max_age(FOR_EVER).build().await.unwrap();
        // The payloads of 64 records fill the default batch size of 512 KiB, and those of 128 reach the server's limit.
        let payloads: Vec<_> = (0..200).map(|seed| noise(8192, seed)).collect();
        let mut batch = RecordBatch::default();
        payloads.iter().for_each(|payload| batch.push("key", payload));
        let receipt = soon(producer.append_many(batch)).await.unwrap();
        soon(producer.flush()).await.unwrap();
        soon(receipt).await.into_result().unwrap();
    }
    let batches = batches(&mut node, shard).await;
    let sizes: Vec<_> = batches.iter().map(|batch| batch.encoded_len()).collect();
    // The server adds the append time, which takes at most 18 bytes.
    assert!(sizes.iter().all(|size| *size <= 512 * 1024 + 18), "{sizes:?}");
    assert_eq!(batches.len(), 3 * 4, "each is as full as it can be: {sizes:?}");
}

#[simulated_test]
async fn p09_a_record_above_the_servers_limit_is_refused_here_and_alone() {
    let (mut node, proxy) = node_behind_proxy(Fault::None).await;
    node.stream("s", 1).await;
    let client = connect(&proxy.url()).await;
    let producer = client.producer("s").build().await.unwrap();
    // If the append were sent, it would fail with this error.
    proxy.answer("Append", tonic::Code::Internal as i32, "it was sent");
    let error = soon(producer.append(Record::raw(noise(1 << 20, 1)))).await.unwrap_err();
    assert_eq!((error.kind(), error.code()), (ErrorKind::InvalidArgument, Some(207)), "{error}");
    assert!(!error.may_have_been_applied() && !error.is_retryable());

    let client = connect(&format!("hstream://{}", node.address())).await;
    let producer = client.producer("s").build().await.unwrap();
    let records = [Record::raw("1"), Record::raw(noise((1 << 20) - 17, 1)), Record::raw("2")];
    let outcome = soon(producer.append_many(records.iter().collect()).await.unwrap()).await;
    assert!(outcome.ids[0].is_some() && outcome.ids[2].is_some(), "{outcome:?}");
    assert_eq!((outcome.errors[0].0.clone(), outcome.errors[0].1.code()), (1..2, Some(207)));
    // The largest possible record is accepted. Its framing takes 18 bytes.
    let fits = soon(producer.append(Record::raw(noise((1 << 20) - 18, 1)))).await.unwrap();
    soon(fits).await.unwrap();
}

#[simulated_test]
async fn p14_written_batches_are_readable_by_every_client() {
    let mut node = TestNode::start().await;
    let shard = node.stream("s", 1).await[0];
    let client = node.client().await;
    let text = "compress me ".repeat(100);
    let hrecord = HRecord::from_json(r#"{"a":[1,null,{"b":"c"}]}"#).unwrap();
    let records = [Record::raw(text.clone()).with_key("k"), Record::hrecord(&hrecord).with_key("k")];
    for compression in [Compression::None, Compression::Gzip, Compression::Zstd] {
        let producer = client.producer("s").compression(compression).build().await.unwrap();
        soon(producer.append_many(records.iter().collect()).await.unwrap()).await.into_result().unwrap();
    }
    let batches = batches(&mut node, shard).await;
    let kinds: Vec<_> = batches.iter().map(|batch| batch.compression_type).collect();
    assert_eq!(
        kinds,
        [CompressionType::None as i32, CompressionType::Gzip as i32, CompressionType::Zstd as i32]
    );
    let content = api::BatchHStreamRecords::decode(batches[0].payload.clone()).unwrap();
    let length = batches[0].payload.len();
    // All clients read a payload with the JSON flag as a Struct.
    let record = &content.records[1];
    assert_eq!(record.header.as_ref().unwrap().flag, 0);
    assert_eq!(prost_types::Struct::decode(record.payload.clone()).unwrap().fields.len(), 1);
    let gzip = &batches[1].payload;
    assert_eq!(gzip[..3], [0x1f, 0x8b, 8]);
    let trailer = u32::from_le_bytes(gzip[gzip.len() - 4..].try_into().unwrap());
    assert_eq!(trailer as usize, length, "the member ends with the length of the content");
    let zstd = &batches[2].payload;
    assert_eq!(zstd[..4], [0x28, 0xb5, 0x2f, 0xfd]);
    // The frame header has the content size if the single-segment flag or the size flag is set.
    assert!(zstd[4] & 0x20 != 0 || zstd[4] >> 6 != 0, "a frame without a content size: {:x}", zstd[4]);
}

#[simulated_test]
async fn p14_batches_of_every_published_client_can_be_read() {
    let mut node = TestNode::start().await;
    let shard = node.stream("s", 1).await[0];
    node.subscription("sub", "s").await;
    let written = writers::all();
    for batch in &written {
        let request = api::AppendRequest {
            stream_name: "s".into(),
            shard_id: shard,
            records: Some(batch.batch.clone()),
        };
        node.wire.append(request).await.unwrap_or_else(|status| panic!("{}: {status}", batch.by));
    }
    let client = node.client().await;
    let reader = client.shard_reader("s", shard).until(Offset::Latest).open().await.unwrap();
    let consumer = client.consumer("sub").start().await.unwrap();
    for Written { by, records, .. } in written {
        let read = soon(reader.next_batch()).await.unwrap().expect("the reader ended early");
        let consumed = soon(consumer.next_batch()).await.unwrap().expect("the consumer ended early");
        for batch in [read, consumed] {
            let got = batch.records().unwrap_or_else(|error| panic!("{by}: {error}"));
            let seen: Vec<_> = got
                .iter()
                .map(|record| (record.key.as_str(), &record.payload[..], record.kind == PayloadKind::HRecord))
                .collect();
            assert_eq!(seen, records, "{by}");
            for record in got.iter().filter(|record| record.kind == PayloadKind::HRecord) {
                match by {
                    // The payload is not a Struct. Only this record fails to decode, and its bytes remain available.
                    "Erlang, none" => assert_eq!(record.to_json().unwrap_err().kind(), ErrorKind::Codec),
                    _ => assert_eq!(record.to_json().unwrap(), r#"{"a":1.5,"b":null}"#, "{by}"),
                }
            }
        }
    }
}

#[simulated_test]
async fn p15_empty_and_unusual_records_come_back_as_they_went_in() {
    let node = TestNode::start().await;
    let client = node.client().await;
    create(&client, "s", 3).await;
    let json =
        r#"{"":"","deep":{"list":[[],[null,[true]],{}]},"exact":9007199254740991,"float":-0.5,"null":null}"#;
    let records = [
        Record::raw(""),
        Record::raw("").with_key("key"),
        Record::raw("x").with_key("ключ \u{1f511}\u{0}"),
        Record::raw(vec![0u8, 0xff, 0x80]).with_key(" "),
        Record::raw("").with_attribute("", "").with_attribute("naïve", "ü\n").with_key("attributes"),
        Record::hrecord_json("{}").unwrap(),
        Record::hrecord_json(json).unwrap().with_key("json"),
    ];
    for compression in [Compression::None, Compression::Gzip, Compression::Zstd] {
        let producer = client.producer("s").compression(compression).build().await.unwrap();
        // Append each record in its own batch, then all in one batch.
        for record in &records {
            soon(producer.append(record.clone()).await.unwrap()).await.unwrap();
        }
        soon(producer.append_many(records.iter().collect()).await.unwrap()).await.into_result().unwrap();
    }
    let map = soon(client.shard_map("s")).await.unwrap();
    let stored = stored(&client, "s").await;
    let mut count = 0;
    for record in &records {
        let shard = map.shard_for_key(&record.key).unwrap();
        let same = stored[&shard].iter().filter(|got| {
            (&got.key, &got.payload, got.kind, &got.attributes)
                == (&record.key, &record.payload, record.kind, &record.attributes)
        });
        count += same.count();
    }
    // The two empty records without a key differ in their kind.
    assert_eq!(count, records.len() * 2 * 3);
    assert_eq!(stored.values().map(Vec::len).sum::<usize>(), count);
    let hrecord = stored.values().flatten().find(|record| record.key == "json").unwrap();
    assert_eq!(hrecord.to_json().unwrap(), json);
    let attributes = stored.values().flatten().find(|record| record.key == "attributes").unwrap();
    assert_eq!(attributes.attribute("naïve"), Some("ü\n"));
    let long = HRecord::from_json(r#"{"n":9007199254740993}"#).unwrap();
    assert_eq!(long.to_json(), r#"{"n":{"$numberLong":"9007199254740993"}}"#);
}
