//! Tests of connections that cannot be opened again.

use crate::JetStreamOptions;
use crate::connection::Connection;
use crate::failure::ApiFailure;
use hstream_testkit::nats::{Nats, NatsOptions};
use hstream_testkit::{HANG_TIMEOUT, Link, eventually};
use serde_json::Value;
use std::time::Duration;
use tokio::time::Instant;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_metadata_is_unreachable_while_a_connection_for_records_stays_lost() {
    let nats = Nats::start(NatsOptions::for_nodes()).unwrap();
    let link = Link::start(nats.port(0), 1).await.unwrap();
    let options = JetStreamOptions::new(format!("nats://127.0.0.1:{}/x", link.port()).parse().unwrap());
    let connection = Connection::open(&options).await.unwrap();
    let ask = async || {
        let deadline = Instant::now() + Duration::from_secs(1);
        connection.api::<Value>("INFO", &Value::Null, deadline).await
    };

    for client in [connection.log().reads, connection.log().writes.client()] {
        link.refuse();
        client.force_reconnect().await.unwrap();
        eventually("no request is sent", HANG_TIMEOUT, async || {
            matches!(ask().await, Err(ApiFailure::Lost(lost)) if !lost.sent).then_some(())
        })
        .await;
        assert_eq!(*connection.losses().borrow(), 0, "the connection for metadata has stayed open");

        link.resume();
        eventually("a request is answered", HANG_TIMEOUT, async || ask().await.ok()).await;
    }
}
