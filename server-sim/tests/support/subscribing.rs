//! Subscribes to NATS and waits until the subscription is active.

use async_nats::{Client, Subscriber};
use futures::StreamExt as _;

/// Subscribes and waits until the server has registered the subscription. `Client::flush` only writes to the socket, so
/// a publish on another connection could overtake the subscription. A round trip through our own inbox prevents that.
pub async fn subscribe(client: &Client, subject: impl Into<String>) -> Subscriber {
    let subscription = client.subscribe(subject.into()).await.unwrap();
    let inbox = client.new_inbox();
    let mut echo = client.subscribe(inbox.clone()).await.unwrap();
    client.publish(inbox, "".into()).await.unwrap();
    echo.next().await.expect("the connection is open");
    subscription
}
