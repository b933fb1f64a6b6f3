//! Measures the cost of each way in which JetStream can enforce the order of one shard. It uses only the NATS client,
//! so the results are upper bounds for a store.
//!
//! `cargo bench -p hstream-jetstream --bench order`. It reads the variables of the benchmark `engines`.

mod common;

use async_nats::jetstream::consumer::{AckPolicy, push};
use async_nats::jetstream::context::PublishAckFuture;
use async_nats::jetstream::{self, stream};
use async_nats::{Client, HeaderMap};
use bytes::Bytes;
use common::{KIB, MIB, created, list, median, payload, setting};
use futures::StreamExt as _;
use hstream_testkit::nats::{Nats, NatsOptions};
use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// The batch size and the number of pending batches.
const LOADS: [(usize, usize); 2] = [(64 * KIB, 16), (256 * KIB, 8)];
const OF_SHARD: &str = "Nats-Expected-Last-Subject-Sequence";
const OF_LANE: &str = "Nats-Expected-Last-Sequence";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Messages {
    /// One message per batch, all in flight at once.
    OfBatches,
    /// The batches are spread over this many frames in flight.
    Frames(usize),
    /// One message per batch, stored atomically.
    Atomic,
}

#[derive(Debug, Clone, Copy)]
struct Method {
    name: &'static str,
    messages: Messages,
    /// The header that carries the expected previous sequence.
    check: Option<&'static str>,
    /// A consumer gets the headers of all messages, as each node does.
    followed: bool,
}

const fn followed(name: &'static str, messages: Messages, check: Option<&'static str>) -> Method {
    Method { name, messages, check, followed: true }
}

const METHODS: [Method; 7] = [
    Method { name: "plain publishing, MiB/s", messages: Messages::OfBatches, check: None, followed: false },
    followed("no check, every batch in flight", Messages::OfBatches, None),
    followed("the lane's sequence predicted, every batch in flight", Messages::OfBatches, Some(OF_LANE)),
    followed("the lane's sequence predicted, two frames in flight", Messages::Frames(2), Some(OF_LANE)),
    followed("an atomic batch that names the lane's sequence", Messages::Atomic, Some(OF_LANE)),
    followed("one frame that names the shard's sequence", Messages::Frames(1), Some(OF_SHARD)),
    followed("one frame that names the lane's sequence", Messages::Frames(1), Some(OF_LANE)),
];

#[tokio::main]
async fn main() {
    for peers in list("HSTREAM_BENCH_PEERS", "1,3") {
        for sync in list("HSTREAM_BENCH_SYNC", "default") {
            println!("\n{peers} server(s), sync_interval {sync}");
            let options = NatsOptions {
                peers: peers.parse().expect("a number of peers"),
                sync_interval: (sync != "default").then_some(sync),
                ..NatsOptions::for_nodes()
            };
            let nats = Nats::start(options).expect("NATS starts");
            compare(&nats).await;
            let behind = lands_behind_a_stranger(&nats).await;
            println!(
                "A frame with a predicted sequence is stored although the frame before it is refused: {behind}"
            );
        }
    }
}

async fn compare(nats: &Nats) {
    let mut rates = vec![[const { Vec::new() }; LOADS.len()]; METHODS.len()];
    for round in 0..setting("HSTREAM_BENCH_ROUNDS", 5) as usize {
        for (load, (batch, waiting)) in LOADS.into_iter().enumerate() {
            for iteration in 0..METHODS.len() {
                let way = (iteration + round) % METHODS.len();
                rates[way][load].push(measure(nats, METHODS[way], batch, waiting).await);
            }
        }
    }
    let medians: Vec<_> = rates.into_iter().map(|loads| loads.map(median)).collect();
    let plain = medians[0];
    println!("| | 64 KiB | 256 KiB |\n| --- | --- | --- |");
    println!("| {} | {:.0} | {:.0} |", METHODS[0].name, plain[0], plain[1]);
    for (way, rate) in METHODS.iter().zip(&medians).skip(1) {
        println!(
            "| {} | {:.0} % | {:.0} % |",
            way.name,
            100.0 * rate[0] / plain[0],
            100.0 * rate[1] / plain[1]
        );
    }
}

/// Returns the acknowledged throughput in MiB/s.
async fn measure(nats: &Nats, way: Method, batch: usize, waiting: usize) -> f64 {
    let mut lane = Lane::create(nats).await;
    let follower = match way.followed {
        true => Some(lane.follow().await),
        false => None,
    };
    nats.ready().await.expect("leaders");
    let batches: Vec<Bytes> = (1..=waiting as u64).map(|seed| payload(batch, seed)).collect();
    let lasts = Duration::from_millis(setting("HSTREAM_BENCH_MS", 1000));
    lane.append_for(lasts / 10, way, &batches).await;
    let begin = Instant::now();
    let stored = lane.append_for(lasts, way, &batches).await;
    let took = begin.elapsed();
    follower.inspect(tokio::task::JoinHandle::abort);
    assert_eq!(lane.delete().await, stored.messages, "the servers have every message");
    stored.bytes as f64 / MIB as f64 / took.as_secs_f64()
}

/// Checks whether the second of two frames is stored when another node's message displaces the first.
async fn lands_behind_a_stranger(nats: &Nats) -> bool {
    let lane = Lane::create(nats).await;
    lane.send(HeaderMap::new(), "of another node".into()).await.await.expect("is stored");
    let first = lane.send(expecting(Some(OF_LANE), 0), "first".into()).await;
    let second = lane.send(expecting(Some(OF_LANE), 1), "second".into()).await;
    first.await.expect_err("its place is taken");
    let landed = second.await.is_ok();
    lane.delete().await;
    landed
}

fn expecting(check: Option<&'static str>, sequence: u64) -> HeaderMap {
    let mut headers = HeaderMap::new();
    if let Some(name) = check {
        headers.insert(name, sequence.to_string());
    }
    headers
}

struct Stored {
    /// Messages in the stream.
    messages: u64,
    /// Bytes stored by this call.
    bytes: usize,
}

/// A stream with one shard.
struct Lane {
    client: Client,
    context: jetstream::Context,
    stream: stream::Stream,
    name: String,
    /// Sequence of the last message that was sent.
    last: u64,
}

impl Lane {
    async fn create(nats: &Nats) -> Lane {
        let client = async_nats::connect(nats.urls()).await.expect("connects");
        let context = jetstream::new(client.clone());
        let name = format!("lane_{}", rand::random::<u64>());
        let config = stream::Config {
            name: name.clone(),
            num_replicas: nats.peers(),
            allow_atomic_publish: true,
            ..Default::default()
        };
        let stream = created(&context, config).await;
        nats.ready().await.expect("leaders");
        Lane { client, context, stream, name, last: 0 }
    }

    async fn follow(&self) -> tokio::task::JoinHandle<()> {
        let inbox = self.client.new_inbox();
        let headers = self.client.subscribe(inbox.clone()).await.expect("subscribes");
        let config = push::Config {
            deliver_subject: inbox,
            ack_policy: AckPolicy::None,
            headers_only: true,
            memory_storage: true,
            num_replicas: 1,
            ..Default::default()
        };
        self.stream.create_consumer(config).await.expect("a consumer");
        tokio::spawn(headers.for_each(async |_| ()))
    }

    async fn send(&self, headers: HeaderMap, body: Bytes) -> PublishAckFuture {
        self.context.publish_with_headers(self.name.clone(), headers, body).await.expect("is sent")
    }

    async fn append_for(&mut self, lasts: Duration, way: Method, batches: &[Bytes]) -> Stored {
        let (in_flight, each) = match way.messages {
            Messages::OfBatches => (batches.len(), 1),
            Messages::Frames(frames) => (frames, batches.len() / frames),
            Messages::Atomic => (1, batches.len()),
        };
        let end = Instant::now() + lasts;
        let mut answers = VecDeque::new();
        let mut bytes = 0;
        for batches in batches.chunks(each).cycle() {
            let headers = expecting(way.check, self.last);
            answers.push_back(match way.messages {
                Messages::OfBatches => self.send(headers, batches[0].clone()).await,
                Messages::Frames(_) => self.send(headers, batches.concat().into()).await,
                Messages::Atomic => self.send_atomic(headers, batches).await,
            });
            self.last += if way.messages == Messages::Atomic { batches.len() as u64 } else { 1 };
            bytes += batches.iter().map(Bytes::len).sum::<usize>();
            if Instant::now() >= end {
                break;
            }
            if answers.len() == in_flight {
                answers.pop_front().expect("one is in flight").await.expect("is stored");
            }
        }
        for answer in answers {
            answer.await.expect("is stored");
        }
        Stored { messages: self.last, bytes }
    }

    /// Only the last message is answered.
    async fn send_atomic(&self, mut headers: HeaderMap, batches: &[Bytes]) -> PublishAckFuture {
        let add_batch_headers = |mut headers: HeaderMap, number: usize| {
            headers.insert("Nats-Batch-Id", self.last.to_string());
            headers.insert("Nats-Batch-Sequence", number.to_string());
            headers
        };
        let (last, others) = batches.split_last().expect("there are batches");
        for (before, batch) in others.iter().enumerate() {
            let headers = add_batch_headers(std::mem::take(&mut headers), before + 1);
            self.client
                .publish_with_headers(self.name.clone(), headers, batch.clone())
                .await
                .expect("is sent");
        }
        headers.insert("Nats-Batch-Commit", "1");
        self.send(add_batch_headers(headers, batches.len()), last.clone()).await
    }

    /// Deletes the stream and returns its message count.
    async fn delete(mut self) -> u64 {
        let messages = self.stream.info().await.expect("answers").state.messages;
        self.context.delete_stream(&self.name).await.expect("is deleted");
        messages
    }
}
