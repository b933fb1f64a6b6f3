//! One client with a producer, a consumer and a reader.

use super::world::{STREAM, SUBSCRIPTION, World};
use hstreamdb::{Client, Consumer, Producer, Reader, Receipt, ReceivedBatch, Record};
use std::{collections::BTreeSet, time::Duration};
use tokio::time::{Instant, sleep, timeout_at};

pub struct Workload {
    client: Client,
    producer: Producer,
    consumer: Consumer,
    reader: Reader,
    appended: u64,
    receipts: Vec<Receipt>,
    /// The numbers of the records that have not arrived yet.
    undelivered: BTreeSet<u64>,
    unread: BTreeSet<u64>,
}

impl Workload {
    pub async fn start(world: &World) -> Workload {
        let client = world.client().connect().await.unwrap();
        Workload {
            producer: client.producer(STREAM).build().await.unwrap(),
            consumer: client.consumer(SUBSCRIPTION).start().await.unwrap(),
            reader: client.stream_reader(STREAM).open().await.unwrap(),
            client,
            appended: 0,
            receipts: Vec::new(),
            undelivered: BTreeSet::new(),
            unread: BTreeSet::new(),
        }
    }

    pub async fn append(&mut self) {
        self.appended += 1;
        self.receipts.push(self.producer.append(Record::raw(self.appended.to_string())).await.unwrap());
        self.undelivered.insert(self.appended);
        self.unread.insert(self.appended);
    }

    /// Checks that all records so far are stored, delivered and read within `limit`, and that a call succeeds.
    pub async fn check_resumes(&mut self, limit: Duration, context: &str) {
        let deadline = Instant::now() + limit;
        for receipt in self.receipts.drain(..) {
            let stored = timeout_at(deadline, receipt).await;
            let stored = stored.unwrap_or_else(|_| panic!("appends do not resume: {context}"));
            stored.unwrap_or_else(|error| panic!("{error}; {context}"));
        }
        while !self.undelivered.is_empty() {
            let batch = next("deliveries", deadline, self.consumer.next_batch(), context).await;
            self.undelivered.retain(|number| !has(&batch, *number));
            self.consumer.ack(batch.ids()).unwrap();
        }
        while !self.unread.is_empty() {
            let batch = next("reads", deadline, self.reader.next_batch(), context).await;
            self.unread.retain(|number| !has(&batch, *number));
        }
        check_call(deadline, || self.client.get_subscription(SUBSCRIPTION), context).await;
    }
}

/// Checks that a call succeeds by the deadline, if it is repeated after retryable errors.
pub async fn check_call<T, F: Future<Output = hstreamdb::Result<T>>>(
    deadline: Instant,
    call: impl Fn() -> F,
    context: &str,
) {
    loop {
        match timeout_at(deadline, call()).await {
            Ok(Ok(_)) => return,
            Ok(Err(error)) => assert!(error.is_retryable(), "{error}; {context}"),
            Err(_) => panic!("calls do not resume: {context}"),
        }
        assert!(Instant::now() < deadline, "calls do not resume: {context}");
        sleep(Duration::from_millis(100)).await;
    }
}

async fn next(
    what: &str,
    deadline: Instant,
    batch: impl Future<Output = hstreamdb::Result<Option<ReceivedBatch>>>,
    context: &str,
) -> ReceivedBatch {
    match timeout_at(deadline, batch).await {
        Ok(Ok(Some(batch))) => batch,
        Ok(end) => panic!("{what} have ended with {end:?}: {context}"),
        Err(_) => panic!("{what} do not resume: {context}"),
    }
}

fn has(batch: &ReceivedBatch, number: u64) -> bool {
    batch.records().unwrap().iter().any(|record| record.payload == number.to_string())
}
