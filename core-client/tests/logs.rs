//! Log output of a client: outages, and warnings about options.

use crate::node_under_test::{TestNode, WAIT_TIMEOUT, soon};
use hstream_testkit::{eventually, simulated_test};
use hstreamdb::{ConsumerState, FailureAction, Order, ReceivedBatch, RunOptions, SubscriptionOptions};
use hstreamdb_proto::api;
use std::{
    io::{self, Write},
    sync::{Arc, Mutex},
    time::Duration,
};

/// Captured log output.
#[derive(Clone, Default)]
pub struct Written(Arc<Mutex<Vec<u8>>>);

impl Write for Written {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Written {
    /// Captures the output of this thread until the guard is dropped.
    pub fn capture() -> (Self, impl Sized) {
        let written = Written::default();
        let output = written.clone();
        let subscriber =
            tracing_subscriber::fmt().with_ansi(false).with_writer(move || output.clone()).finish();
        // With only one dispatcher, `tracing` asks the current thread whether an event is wanted and caches the answer
        // for all threads. Another test in this process would then disable the events that this one counts.
        let second_dispatcher = tracing::Dispatch::new(tracing_subscriber::registry());
        (written, (tracing::subscriber::set_default(subscriber), second_dispatcher))
    }

    /// Returns the client's lines at the usual log levels.
    pub fn lines(&self) -> Vec<String> {
        let text = String::from_utf8(self.0.lock().unwrap().clone()).unwrap();
        text.lines().filter(|line| line.contains(" hstreamdb::")).map(str::to_owned).collect()
    }
}

#[simulated_test]
async fn outage_logs_one_line_for_the_client_and_one_for_all_consumers() {
    let (written, _listening) = Written::capture();
    let mut node = TestNode::start().await;
    node.stream("s", 1).await;
    let client = node.client().await;
    let mut consumers = Vec::new();
    for number in 0..5 {
        let id = format!("sub{number}");
        node.subscription(&id, "s").await;
        consumers.push(soon(client.consumer(&id).start()).await.unwrap());
    }
    assert_eq!(written.lines(), [""; 0]);

    node.stop().await;
    eventually("many failures", WAIT_TIMEOUT, || async {
        let metrics = client.metrics();
        let (refreshes, sessions) = (metrics.get("discovery_failures"), metrics.get("consumer_reconnects"));
        (refreshes >= Some(5) && sessions >= Some(20)).then_some(())
    })
    .await;
    let lines = written.lines();
    assert!(lines.len() == 2 && lines.iter().all(|line| line.contains(" WARN ")), "{lines:#?}");

    node.start_again().await;
    eventually("the return", WAIT_TIMEOUT, || async {
        let attached = consumers.iter().all(|consumer| consumer.state() == ConsumerState::Connected);
        (attached && written.lines().len() >= 4).then_some(())
    })
    .await;
    let lines = written.lines();
    assert!(lines.len() == 4 && lines[2..].iter().all(|line| line.contains(" INFO ")), "{lines:#?}");
}

#[simulated_test]
async fn options_that_do_not_suit_the_subscription_are_warned_of_once() {
    const SECOND: Duration = Duration::from_secs(1);
    let mut node = TestNode::start().await;
    let (shard_id, client) = (node.stream("s", 1).await[0], node.client().await);
    node.stream("dead", 1).await;
    let undecodable = api::BatchedRecord { batch_size: 1, payload: vec![0xff].into(), ..Default::default() };
    let request = api::AppendRequest { stream_name: "s".into(), shard_id, records: Some(undecodable) };
    node.wire.append(request).await.unwrap();
    for key in 0..10 {
        node.append("s", shard_id, &[(&*key.to_string(), Vec::new())]).await;
    }

    let plain = SubscriptionOptions::new;
    let by_default = || RunOptions::new().report_failures(|_, _| ());
    let skip = || by_default().on_error(FailureAction::Skip).on_unreadable(FailureAction::Acknowledge);
    let nack = || skip().on_error(FailureAction::Nack(None));
    let cases = [
        (plain(), nack(), Some("set backoff_base_ms")),
        (plain().set("backoff_base_ms", 100).unwrap(), nack(), None),
        (plain(), skip().concurrency(4), Some("handlers are idle")),
        (plain().order(Order::None), skip().concurrency(4), None),
        (
            plain().backoff_base_ms(100).dead_letter("dead", 5),
            by_default().on_error(FailureAction::Skip),
            Some("set on_unreadable"),
        ),
        (plain().dead_letter("dead", 5), skip(), None),
        (plain().strict_order(true), skip().batch_max_wait(SECOND), Some("one record per key")),
        (plain(), skip().batch_max_wait(SECOND), None),
    ];
    for (number, (subscription, options, warning)) in cases.into_iter().enumerate() {
        let ((written, _listening), id) = (Written::capture(), format!("sub{number}"));
        client.create_subscription(&id, "s", subscription).await.unwrap();
        let consumer = client.consumer(&id).nack_backoff(Duration::ZERO).start().await.unwrap();
        let run = consumer.run_with(options, async |batch: ReceivedBatch, _| {
            batch.decoded().map_err(|_| "undecodable")?;
            tokio::time::sleep(SECOND).await;
            Err("no stock")
        });
        tokio::time::timeout(4 * SECOND, run).await.unwrap_err();
        let mut lines = written.lines();
        lines.retain(|line| line.contains("::handler::"));
        assert_eq!(lines.len(), usize::from(warning.is_some()), "{id}: {lines:#?}");
        assert!(warning.is_none_or(|warning| lines[0].contains(warning)), "{lines:#?}");
    }
}
