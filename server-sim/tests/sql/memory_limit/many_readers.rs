//! Tests that many readers of one backlog all finish within the limit.

use super::*;
use hstream_testkit::nats::Nats;
use hstreamdb::{ClientBuilder, StartFrom, StreamOptions, SubscriptionOptions};
use tokio::io::{AsyncBufReadExt as _, BufReader};

/// The records of one append, which make one batch of about 900 kB.
const ROUND_RECORDS: usize = 90;

#[derive(Debug, Clone)]
struct Load {
    cap: Cap,
    store: Store,
    readers: usize,
    rounds: usize,
}

impl Load {
    /// One batch for each reader would exceed the limit.
    fn small(rounds: usize) -> Load {
        Load { cap: Cap::Data(160), store: Store::default(), readers: 160, rounds }
    }

    fn records(&self) -> usize {
        self.rounds * ROUND_RECORDS
    }

    async fn create(&self, folder: &TempDir) -> Server {
        let server = Server::start_on(&self.store, folder, self.cap, &[]).await;
        server.client.create_stream("big", StreamOptions::new().shard_count(4)).await.unwrap();
        server
    }

    async fn append(&self, server: &Server) {
        for round in 0..self.rounds {
            let mut batch = RecordBatch::with_capacity(ROUND_RECORDS, 0);
            for number in 0..ROUND_RECORDS {
                let record = format!(r#"{{"g":{},"t":"{}"}}"#, number % 10, "t".repeat(10_000));
                batch.push(&round.to_string(), record.as_bytes());
            }
            server.client.append_batch("big", batch).await.unwrap().into_result().unwrap();
        }
    }

    fn assert_within_limit(&self, server: &Server, readers: &str) {
        let (Cap::Data(limit) | Cap::Flag(limit)) = self.cap else { panic!("{self:?}") };
        let peak = server.mebibytes("VmHWM:") - server.mebibytes("RssFile:");
        println!("{readers}: {peak} MiB at the peak with {self:?}");
        assert!(peak < limit);
    }

    async fn views(&self) {
        let folder = TempDir::new().unwrap();
        let server = self.create(&folder).await;
        for view in 0..self.readers {
            server.run(&format!("CREATE VIEW v{view} AS SELECT g, COUNT(*) AS n FROM big GROUP BY g")).await;
        }
        self.append(&server).await;
        self.assert_counts(&server, self.records()).await;
        self.append(&server).await;
        server.process.kill().unwrap();
        let server = Server::start_on(&self.store, &folder, self.cap, &[]).await;
        self.assert_counts(&server, 2 * self.records()).await;
    }

    async fn assert_counts(&self, server: &Server, records: usize) {
        for view in 0..self.readers {
            let counts = async || server.select(&format!("SELECT n FROM v{view}")).await.ok();
            let counts = eventually("the view has caught up", TIMEOUT, counts).await;
            assert_eq!(counts, json!(vec![json!({"n": records / 10}); 10]));
        }
        self.assert_within_limit(server, "views");
    }

    /// Every fifth consumer takes no records. All stay attached until the others have finished.
    async fn consumers(&self) {
        let folder = TempDir::new().unwrap();
        let server = self.create(&folder).await;
        self.append(&server).await;
        for number in 0..self.readers {
            let options = SubscriptionOptions::new().offset(StartFrom::Earliest);
            server.client.create_subscription(&format!("s{number}"), "big", options).await.unwrap();
        }
        let client = patient_client(&server).await;
        let consume = async |number: usize| {
            let is_idle = number.is_multiple_of(5);
            let builder = client
                .consumer(&format!("s{number}"))
                .lease(TIMEOUT)
                .probe_interval(TIMEOUT)
                .prefetch_bytes(if is_idle { 1 << 20 } else { 16 << 20 });
            let (consumer, mut seen) = (builder.start().await.unwrap(), std::collections::BTreeSet::new());
            while !is_idle && seen.len() < self.records() {
                let batch = in_time(consumer.next_batch()).await.unwrap().unwrap();
                seen.extend(batch.ids().iter().copied());
                consumer.ack_batch(&batch).unwrap();
            }
            consumer
        };
        let _attached = join_all((0..self.readers).map(consume)).await;
        self.assert_within_limit(&server, "consumers");
    }

    async fn stream_readers(&self) {
        let folder = TempDir::new().unwrap();
        let server = self.create(&folder).await;
        self.append(&server).await;
        let client = patient_client(&server).await;
        let read = async |_: usize| {
            let (reader, mut records) = (client.stream_reader("big").open().await.unwrap(), 0);
            while records < self.records() {
                records += in_time(reader.next_batch()).await.unwrap().unwrap().len();
            }
            assert_eq!(records, self.records());
            reader
        };
        let _open = join_all((0..self.readers).map(read)).await;
        self.assert_within_limit(&server, "stream readers");
    }

    /// The readers follow a key that only the last record has, but each receives all batches inside the node.
    async fn http_readers(&self) {
        let folder = TempDir::new().unwrap();
        let server = Server::start_on(&self.store, &folder, self.cap, &[]).await;
        server.run("CREATE STREAM big").await;
        let head = "GET /v1/streams/big/records?from=latest&follow=true&key=last HTTP/1.0\r\naccept: application/x-ndjson\r\n\r\n";
        let mut responses = Vec::new();
        for _ in 0..self.readers {
            let mut socket = TcpStream::connect(("127.0.0.1", server.http.number())).await.unwrap();
            socket.write_all(head.as_bytes()).await.unwrap();
            let mut lines = BufReader::new(socket).lines();
            assert_eq!(in_time(lines.next_line()).await.unwrap().unwrap(), "HTTP/1.0 200 OK");
            responses.push(lines);
        }
        self.append(&server).await;
        server.client.append("big", Record::raw("{}".to_owned()).with_key("last")).await.unwrap();
        for lines in &mut responses {
            while !in_time(lines.next_line()).await.unwrap().unwrap().contains(r#""last""#) {}
        }
        self.assert_within_limit(&server, "HTTP readers");
    }
}

/// Connects a client that does not take a busy node for a failed one.
async fn patient_client(server: &Server) -> Client {
    let mut builder = Client::builder().url(server.process.url());
    for set in [
        ClientBuilder::request_timeout,
        ClientBuilder::total_timeout,
        ClientBuilder::connect_timeout,
        ClientBuilder::silence_timeout,
    ] {
        builder = set(builder, TIMEOUT).unwrap();
    }
    builder.connect().await.unwrap()
}

async fn in_time<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(TIMEOUT, future).await.unwrap()
}

/// Defines a small test for each kind of reader, with the given rounds of appends, and one with 1,000 readers on each
/// store.
macro_rules! tests {
    ($($name:ident: $readers:ident($rounds:literal),)*) => {
        $(#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
        async fn $name() {
            Load::small($rounds).$readers().await;
        })*

        mod extended {
            use super::*;

            $(#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            #[ignore = "takes minutes"]
            async fn $name() {
                let nats = Store::At(Nats::shared().unwrap().store_url(stringify!($readers)));
                for (cap, store) in [(Cap::Data(256), Store::Embedded), (Cap::Flag(256), nats)] {
                    Load { cap, store, readers: 1000, rounds: 4 }.$readers().await;
                }
            })*
        }
    };
}

tests! {
    views_catch_up_before_and_after_a_restart: views(1),
    consumers_finish_beside_idle_ones: consumers(2),
    stream_readers_finish: stream_readers(2),
    http_readers_follow_large_batches: http_readers(2),
}
