//! Tests that every operation terminates under prolonged network faults.

use crate::node_under_test::{TestNode, client_builder, soon};
use hstream_testkit::{Ending, Flow, Link, Way, simulated_test};
use hstreamdb::{Client, Consumer, ErrorKind, Offset, Producer, Reader, Record, RecordBatch};
use std::time::Duration;

/// A permanent network fault.
#[derive(Debug, Clone, Copy)]
enum Disruption {
    BlackHole,
    HalfOpen(Way),
    Refused(Ending),
    Crawling,
}

/// Every kind of handle that an application may have open during the fault.
struct Program {
    link: Link,
    client: Client,
    /// Its readers give up after an outage of one second.
    impatient: Client,
    producer: Producer,
    /// Retries for two minutes.
    patient: Producer,
    consumer: Consumer,
    /// Retries indefinitely.
    lasting: Consumer,
    follower: Reader,
}

impl Program {
    async fn start(node: &TestNode, number: usize) -> Program {
        let link = Link::start(node.address().port(), number as u64).await.unwrap();
        let mapping = vec![(node.address().to_string(), link.address().to_string())];
        let builder = client_builder()
            .url(link.url())
            .set("host_mapping", mapping)
            .unwrap()
            .request_timeout(Duration::from_millis(300))
            .unwrap()
            .connect_timeout(Duration::from_millis(300))
            .unwrap()
            .set("total_timeout_ms", 5000)
            .unwrap()
            .set("retry_max_ms", 50)
            .unwrap();
        let impatient = soon(builder.clone().set("max_outage_ms", 1000).unwrap().connect()).await.unwrap();
        let client = soon(builder.connect()).await.unwrap();
        let producer = client.producer("s").delivery_timeout(Duration::from_millis(800));
        let producer = producer.batch_max_age(Duration::ZERO).build().await.unwrap();
        let subscription = format!("sub{number}");
        let consumer = client.consumer(&subscription);
        let consumer =
            consumer.set("reconnect_timeout_ms", 1000).unwrap().set("probe_interval_ms", 200).unwrap();
        let consumer = soon(consumer.start()).await.unwrap();
        let batch = soon(consumer.next_batch()).await.unwrap().unwrap();
        consumer.ack_batch(&batch).unwrap();
        // This consumer's acknowledgement is still buffered when the fault starts.
        let lasting = client.consumer(&format!("lasting{number}")).set("ack_max_age_ms", 600_000).unwrap();
        let lasting = soon(lasting.start()).await.unwrap();
        let batch = soon(lasting.next_batch()).await.unwrap().unwrap();
        let patient = client.producer("s").build().await.unwrap();
        lasting.ack_batch(&batch).unwrap();
        let follower = client.stream_reader("s").timeout(Duration::from_millis(300)).open().await.unwrap();
        soon(follower.next_batch()).await.unwrap();
        Program { link, client, impatient, producer, patient, consumer, lasting, follower }
    }

    fn suffer(&self, trouble: Disruption) {
        let both = |flow| [Way::ToServer, Way::ToClient].map(|way| self.link.set(way, flow));
        match trouble {
            Disruption::BlackHole => self.link.freeze(),
            Disruption::HalfOpen(way) => self.link.set(way, Flow { swallow: true, ..Flow::default() }),
            Disruption::Refused(ending) => {
                self.link.refuse();
                self.link.cut(ending);
            }
            Disruption::Crawling => {
                both(Flow { bytes_per_second: Some(1), ..Flow::default() });
            }
        }
    }

    /// Checks that every call returns and reports the outcome of appends correctly.
    async fn end(self, trouble: Disruption) {
        let Program { link: _link, client, impatient, producer, patient, consumer, lasting, follower } = self;
        let appends = async {
            let one = producer.append(Record::raw("one")).await.unwrap();
            let many: RecordBatch =
                (0..50).map(|n| Record::raw(format!("{n}"))).collect::<Vec<_>>().iter().collect();
            let many = producer.append_many(many).await.unwrap();
            let flushed = soon(producer.flush()).await;
            assert!(flushed.is_err(), "{trouble:?}");
            let error = soon(one).await.unwrap_err();
            assert!(
                matches!(
                    error.kind(),
                    ErrorKind::Timeout | ErrorKind::Unavailable | ErrorKind::OutcomeUnknown
                ),
                "{error}"
            );
            assert_eq!(error.kind() == ErrorKind::OutcomeUnknown, error.may_have_been_applied(), "{error}");
            let outcome = soon(many).await;
            let failed: usize = outcome.errors.iter().map(|(range, _)| range.len()).sum();
            assert_eq!((failed, outcome.ids.iter().flatten().count()), (50, 0), "{trouble:?}");
            assert_eq!(producer.pending().records, 0);
            let last = producer.append(Record::raw("last")).await.unwrap();
            let report = soon(producer.close(Duration::from_millis(100))).await.unwrap();
            assert_eq!(report.failed + report.unresolved, 52, "{trouble:?}");
            soon(last).await.unwrap_err();
        };
        let closes = async {
            let held = patient.append(Record::raw("held")).await.unwrap();
            let report = soon(patient.close(Duration::from_millis(100))).await.unwrap();
            assert_eq!((report.acknowledged, report.unresolved), (0, 1), "{trouble:?}");
            soon(held).await.unwrap_err();
            let report = soon(lasting.stop(Duration::from_millis(100))).await.unwrap();
            assert!(!report.clean, "{trouble:?}: {report:?}");
        };
        let calls = async {
            soon(client.list_streams()).await.unwrap_err();
            soon(client.list_shards("s")).await.unwrap_err();
            soon(client.create_stream("t", hstreamdb::StreamOptions::new())).await.unwrap_err();
            soon(client.producer("s").delivery_timeout(Duration::from_secs(1)).build()).await.unwrap_err();
            soon(impatient.shard_reader("s", 1).until(Offset::Latest).open()).await.unwrap_err();
        };
        let consumes = async {
            // The consumer gives up after one second, as configured.
            while soon(consumer.next_batch()).await.is_ok_and(|batch| batch.is_some()) {}
            let report = soon(consumer.stop(Duration::from_millis(100))).await.unwrap();
            assert!(!report.clean, "{trouble:?}: {report:?}");
        };
        let reads = async {
            let mut silent = 0;
            while silent < 3 {
                match soon(follower.next_batch()).await {
                    Ok(Some(_)) => {}
                    Err(error) if error.kind() == ErrorKind::Timeout => silent += 1,
                    other => panic!("{trouble:?}: {other:?}"),
                }
            }
        };
        tokio::join!(appends, closes, calls, consumes, reads);
        // The reader above is still open, but `close` must respect its timeout.
        let closed = tokio::time::Instant::now();
        let _ = soon(client.close(Duration::from_millis(500))).await;
        assert!(closed.elapsed() < Duration::from_secs(10), "{trouble:?}: {:?}", closed.elapsed());
        assert!(soon(follower.next_batch()).await.is_ok_and(|batch| batch.is_none()), "{trouble:?}");
    }
}

#[simulated_test]
async fn p01_all_operations_end_under_permanent_network_faults() {
    let mut node = TestNode::start().await;
    let shard = node.stream("s", 1).await[0];
    node.append_batches("s", shard, 2, 3).await;
    let troubles = [
        Disruption::BlackHole,
        Disruption::HalfOpen(Way::ToServer),
        Disruption::HalfOpen(Way::ToClient),
        Disruption::Refused(Ending::Reset),
        Disruption::Refused(Ending::Close),
        Disruption::Refused(Ending::Silence),
        Disruption::Crawling,
    ];
    for number in 0..troubles.len() {
        node.subscription(&format!("sub{number}"), "s").await;
        node.subscription(&format!("lasting{number}"), "s").await;
    }
    let mut programs = Vec::new();
    for (number, trouble) in troubles.into_iter().enumerate() {
        let program = Program::start(&node, number).await;
        program.suffer(trouble);
        programs.push(program.end(trouble));
    }
    futures::future::join_all(programs).await;
}
