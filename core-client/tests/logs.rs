//! Log output of a client during an outage.

use crate::node_under_test::{TestNode, WAIT_TIMEOUT, soon};
use hstream_testkit::{eventually, simulated_test};
use hstreamdb::ConsumerState;
use std::{
    io::{self, Write},
    sync::{Arc, Mutex},
};

/// Captured log output.
#[derive(Clone, Default)]
struct Written(Arc<Mutex<Vec<u8>>>);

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
    /// Returns the client's lines at the usual log levels.
    fn lines(&self) -> Vec<String> {
        let text = String::from_utf8(self.0.lock().unwrap().clone()).unwrap();
        text.lines().filter(|line| line.contains(" hstreamdb::")).map(str::to_owned).collect()
    }
}

#[simulated_test]
async fn outage_logs_one_line_for_the_client_and_one_for_all_consumers() {
    let written = Written::default();
    let output = written.clone();
    let subscriber = tracing_subscriber::fmt().with_ansi(false).with_writer(move || output.clone()).finish();
    // With only one dispatcher, `tracing` asks the current thread whether an event is wanted and caches the answer for all threads.
    // Another test in this process would then disable the events that this one counts.
    let _second_dispatcher = tracing::Dispatch::new(tracing_subscriber::registry());
    let _listening = tracing::subscriber::set_default(subscriber);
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
