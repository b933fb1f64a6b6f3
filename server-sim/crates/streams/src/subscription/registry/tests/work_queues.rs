//! Tests of the stored settings and snapshots of work queues.

use super::*;
use crate::subscription::Position;
use crate::subscription::settings_keys::{DEAD_LETTER_MAKERS, QUEUE_SETTINGS};
use hstream_records::encoder::Batch;
use hstream_testkit::HANG_TIMEOUT;
use hstreamdb_proto::api::{HStreamRecord, RecordId};
use hstreamdb_proto::directives::Directive;

const BACKOFF: QueueSettings = QueueSettings {
    backoff_base_ms: 60_000,
    backoff_max_ms: 0,
    strict_order: false,
    unordered: false,
    shared: false,
    job_queue: false,
    backoff_on_lost_worker: false,
    max_unacked_before_pause: None,
};

impl Side {
    async fn subscribe_with_backoff(&self) -> Result<Arc<Definition>> {
        let (id, stream_name, policy) = ("sub".into(), "s".into(), PolicyChange::default());
        let new =
            NewSubscription { id, stream_name, ack_timeout_secs: 60, max_unacked: 10, offset: 0, policy };
        self.subscriptions.create_queue(new, BACKOFF).await
    }
}

#[tokio::test]
async fn a_delay_is_stored_while_its_consumer_is_attached_and_removed_with_the_subscription() {
    let Nodes { store, a, .. } = &Nodes::open().await;
    let shard_id = a.create("s").await.unwrap().shards[0].id;
    let definition = a.subscribe_with_backoff().await.unwrap();
    let mut batch = Batch::default();
    batch.push(&HStreamRecord::default());
    store.log().append(shard_id, batch.finish()).await.unwrap();
    let (requests, received) = futures::channel::mpsc::unbounded();
    let first = StreamingFetchRequest { subscription_id: "sub".into(), ..Default::default() };
    let caller = Caller { short_ids: true, reports: 2, ..Caller::default() };
    let mut fetch = a.subscriptions.fetch(first, received, caller).await.unwrap();
    futures::StreamExt::next(&mut fetch).await.unwrap().unwrap();

    let before = hstream_store::now_ms();
    let ack_ids =
        vec![Directive::Nack(None).entry(), RecordId { shard_id, batch_id: FIRST_LSN, batch_index: 0 }];
    requests.unbounded_send(Ok(StreamingFetchRequest { ack_ids, ..Default::default() })).unwrap();
    let stored = async {
        loop {
            if let Some((snapshot, _)) =
                Snapshot::read(&definition, &*store.meta()).await.unwrap().remove(&shard_id)
            {
                return snapshot;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    let snapshot = tokio::time::timeout(HANG_TIMEOUT, stored).await.unwrap();
    let [open] = &snapshot.open[..] else { panic!("{snapshot:?}") };
    assert_eq!((open.lsn, open.attempts), (FIRST_LSN, 1));
    assert!((before + 59_990..=hstream_store::now_ms() + 75_010).contains(&open.due_ms), "{open:?}");

    a.subscriptions.delete("sub", true).await.unwrap();
    for prefix in [SNAPSHOTS, QUEUE_SETTINGS] {
        assert!(store.meta().list(prefix).await.unwrap().is_empty(), "{prefix}");
    }
}

#[tokio::test]
async fn a_creation_that_loses_a_race_leaves_no_settings() {
    let Nodes { store, a, b } = &Nodes::open().await;
    a.create("s").await.unwrap();
    let mut written = a.staged.stop(When::After, Call::Put, QUEUE_SETTINGS);
    let loser = tokio::spawn({
        let a = a.clone();
        async move { a.subscribe_with_backoff().await }
    });
    written.reached().await;
    let winner = b.subscribe("sub", "s").await.unwrap();
    written.go();
    assert_eq!(class(loser.await.unwrap()), Class::SubscriptionExists);
    assert_eq!(b.subscriptions.queue_settings(&winner).await.unwrap(), QueueSettings::default());
    assert!(store.meta().list(QUEUE_SETTINGS).await.unwrap().is_empty());
}

#[tokio::test]
async fn dead_letter_maker_is_stored_separately_until_the_deletion() {
    let Nodes { store, a, b } = &Nodes::open().await;
    a.create("s").await.unwrap();
    a.create("dead").await.unwrap();
    let plain = a.subscribe("sub", "s").await.unwrap();
    let app = Tokens::new(["secret name=app read write:dead".to_owned()]).accept(Some("secret")).unwrap();
    let (max_deliveries, dead_letter_stream) = (Some(3), Some("dead".to_owned()));
    let change = PolicyChange { max_deliveries, dead_letter_stream, ..PolicyChange::default() };
    let policy = a.subscriptions.set_policy_as(&app, "sub", change).await.unwrap();
    // An earlier release reads and rewrites the definition.
    let stored = store.meta().get(&Definition::key("sub")).await.unwrap().unwrap().value;
    assert_eq!(stored, Definition { policy, ..(*plain).clone() }.encode().unwrap());

    a.subscriptions.seek("sub", Position::Latest, false).await.unwrap();
    let definition = a.subscriptions.get("sub").unwrap();
    b.streams.catch_up().await.unwrap();
    b.subscriptions.use_tokens(Tokens::new(["secret name=app read".to_owned()]));
    let problem = b.subscriptions.dead_letter_problem(&definition).await.unwrap().unwrap();
    assert!(problem.contains("app may not write to dead"), "{problem}");
    b.subscriptions.use_tokens(Tokens::new(["secret name=app write:dead".to_owned()]));
    assert_eq!(b.subscriptions.dead_letter_problem(&definition).await, Ok(None));

    a.subscriptions.delete("sub", false).await.unwrap();
    assert!(store.meta().list(DEAD_LETTER_MAKERS).await.unwrap().is_empty());
}
