//! Consumer helpers for subscription tests.

pub use super::consumer::{Consumer, fetch_request};
use super::{Client, DEADLINE};
use hstream_testkit::eventually_mut;
use hstreamdb_proto::api::*;
use tonic::Status;

/// A subscription from the beginning that redelivers after `ack_timeout_seconds`.
pub fn subscription(id: &str, stream_name: &str, ack_timeout_seconds: i32) -> Subscription {
    Subscription {
        subscription_id: id.into(),
        stream_name: stream_name.into(),
        ack_timeout_seconds,
        max_unacked_records: 10_000,
        offset: SpecialOffset::Earliest as i32,
        creation_time: None,
    }
}

pub async fn subscribe(client: &mut Client, id: &str, stream_name: &str) {
    client.create_subscription(subscription(id, stream_name, 600)).await.expect("subscription is created");
}

pub async fn unsubscribe(client: &mut Client, id: &str, force: bool) -> Result<(), Status> {
    let request = DeleteSubscriptionRequest { subscription_id: id.into(), force };
    client.delete_subscription(request).await.map(|_| ())
}

/// Attaches a consumer and panics on failure.
pub async fn attach(client: &Client, id: &str, name: &str) -> Consumer {
    Consumer::attach(client, id, name).await.expect("the call opens")
}

/// Starts a fetch that must fail and returns its status.
pub async fn refused(client: &Client, id: &str, name: &str) -> Status {
    let requests = tokio_stream::iter([fetch_request(id, name, vec![])]);
    match client.clone().streaming_fetch(requests).await {
        Err(status) => status,
        Ok(call) => tokio::time::timeout(DEADLINE, call.into_inner().message())
            .await
            .expect("the call ends")
            .expect_err("the call is refused"),
    }
}

pub async fn consumers(client: &mut Client, id: &str) -> Vec<hstreamdb_proto::api::Consumer> {
    let request = ListConsumersRequest { subscription_id: id.into() };
    client.list_consumers(request).await.unwrap().into_inner().consumers
}

/// Waits until the subscription of a single-shard stream has committed the batch of `last`.
pub async fn wait_for_checkpoint(client: &mut Client, id: &str, last: RecordId) {
    let wanted = [SubscriptionOffset { shard_id: last.shard_id, batch_id: last.batch_id }];
    eventually_mut("the checkpoint", DEADLINE, async || {
        let request = GetSubscriptionRequest { id: id.into() };
        client.get_subscription(request).await.unwrap().into_inner().offsets == wanted
    })
    .await;
}

/// Waits until exactly these consumers are attached.
pub async fn wait_for_consumers(client: &mut Client, id: &str, names: &[&str]) {
    eventually_mut(&format!("the attachment of exactly {names:?}"), DEADLINE, async || {
        let mut attached: Vec<String> = consumers(client, id).await.into_iter().map(|c| c.name).collect();
        attached.sort();
        if attached == names { Ok(()) } else { Err(format!("the consumers are {attached:?}")) }
    })
    .await;
}
