//! Subscribes to NATS and waits until the subscription is active.

use async_nats::{Client, Subscriber};
use futures::StreamExt as _;

/// `Client::flush` only writes to the socket, and what another connection publishes next may overtake the subscription. So
/// this waits for a message to ourselves, which the server reads after it.
pub async fn subscribe(client: &Client, subject: impl Into<String>) -> Subscriber {
    let subscription = client.subscribe(subject.into()).await.unwrap();
    let inbox = client.new_inbox();
    let mut echo = client.subscribe(inbox.clone()).await.unwrap();
    client.publish(inbox, "".into()).await.unwrap();
    echo.next().await.expect("the connection is open");
    subscription
}
