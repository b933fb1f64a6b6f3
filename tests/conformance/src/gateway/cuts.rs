//! Checks that the client outlasts the cuts that nginx makes in long calls. The limits are small, so that they apply
//! within seconds.

use super::Gateway;
use anyhow::{Context as _, Result, ensure};
use hstream_testkit::{Port, ServerOptions, ServerProcess};
use hstreamdb::{Client, Record, StreamOptions, SubscriptionOptions};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// A limit of nginx.
#[derive(Debug, Clone, Copy)]
pub struct Limit {
    /// The directive that sets it.
    pub directive: &'static str,
    value: &'static str,
    /// Whether it ends calls in progress, instead of only refusing new ones on their connection.
    ends_calls: bool,
}

/// The limits that cut long calls.
pub const LIMITS: [Limit; 4] = [
    Limit { directive: "client_max_body_size", value: "1k", ends_calls: true },
    Limit { directive: "client_body_timeout", value: "1s", ends_calls: true },
    Limit { directive: "grpc_read_timeout", value: "1s", ends_calls: true },
    Limit { directive: "keepalive_requests", value: "10", ends_calls: false },
];

const RECORDS: u32 = 150;
/// The calls are idle after this many records, for longer than the timeouts.
const RECORDS_PER_PAUSE: u32 = 30;
const PAUSE: Duration = Duration::from_millis(1500);
/// Timeout for one record to reach everything that reads it.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Passes records through a producer, a consumer, a reader and a push query.
///
/// # Errors
/// If one of them fails, or misses or repeats a record.
pub async fn run(gateway: &Gateway, limit: Limit) -> Result<()> {
    let (folder, port) = (tempfile::tempdir()?, Port::keep());
    let (port, flags) = (port.number(), Gateway::server_flags().into());
    let _server = ServerProcess::start(&ServerOptions {
        port,
        flags,
        ..ServerOptions::new(folder.path().join("data"))
    })?;
    let nginx = gateway.clone().with(limit.directive, limit.value)?.start(port)?;
    let client = Client::connect(&Gateway::url(port)).await?;
    client.create_stream("s", StreamOptions::new()).await?;
    client.create_subscription("sub", "s", SubscriptionOptions::new()).await?;
    let producer = client.producer("s").build().await?;
    let consumer = client.consumer("sub").start().await?;
    let reader = client.stream_reader("s").open().await?;
    let mut rows = client.query("SELECT n FROM s EMIT CHANGES").await?;
    for number in 0..RECORDS {
        let passed = async {
            let id = producer.append(Record::raw(format!(r#"{{"n": {number}}}"#))).await?.await?;
            let read = reader.next_batch().await?.context("the reader has ended")?;
            ensure!(read.ids() == [id], "the reader returned {:?} for {id}", read.ids());
            let row = rows.next().await?.context("the query has ended")?;
            ensure!(row.get("n") == Some(&number.into()), "the query returned {row:?}");
            let delivered = consumer.next_batch().await?.context("the consumer has ended")?;
            ensure!(delivered.ids() == [id], "the consumer returned {:?} for {id}", delivered.ids());
            consumer.ack_batch(&delivered)?;
            Ok(consumer.flush_acks().await?)
        };
        let passed = timeout(TIMEOUT, passed).await.unwrap_or_else(|late| Err(late.into()));
        passed.with_context(|| format!("record {number}"))?;
        if number % RECORDS_PER_PAUSE == 0 {
            sleep(PAUSE).await;
        }
    }
    let has_resumed = client.metrics().get("reader_reconnects") > Some(0);
    ensure!(has_resumed || !limit.ends_calls, "nginx has cut no call; its log:\n{}", nginx.log());
    Ok(client.close(TIMEOUT).await?)
}
