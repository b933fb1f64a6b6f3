//! A raw consumer that speaks version 2 of the delivery reports.

use super::consumer::{Consumer, fetch_request};
use super::{Client, payloads};
use hstreamdb_proto::api::*;
use hstreamdb_proto::directives::{self, Directive};
use hstreamdb_proto::{id_runs, metadata};
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::{Request, Status};

/// Creates a subscription with this metadata, and returns the response metadata.
pub async fn create_with(
    client: &mut Client,
    subscription: Subscription,
    keys: &[(&'static str, &str)],
    dead_letter: Option<&[u8]>,
) -> Result<MetadataMap, Status> {
    let mut request = Request::new(subscription);
    for (key, value) in keys {
        request.metadata_mut().insert(*key, value.parse().unwrap());
    }
    if let Some(name) = dead_letter {
        request.metadata_mut().insert_bin(metadata::DEAD_LETTER_STREAM, MetadataValue::from_bytes(name));
    }
    Ok(client.create_subscription(request).await?.into_parts().0)
}

/// Runs an admin command and returns the rows of its table.
pub async fn table(client: &mut Client, command: &str) -> Vec<Vec<String>> {
    let answer = client.send_admin_command(AdminCommandRequest { command: command.into() }).await.unwrap();
    let answer: serde_json::Value = serde_json::from_str(&answer.into_inner().result).unwrap();
    assert_eq!(answer["type"], "table", "{answer}");
    serde_json::from_value(answer["content"]["rows"].clone()).unwrap()
}

pub struct Worker {
    pub consumer: Consumer,
    /// The response metadata.
    pub keys: MetadataMap,
}

impl Worker {
    pub async fn attach(client: &Client, id: &str) -> Result<Worker, Status> {
        let mut keys = MetadataMap::new();
        keys.insert(metadata::ID_RUNS, 1.into());
        // A later version, which the server must lower to its own.
        keys.insert(metadata::DELIVERY_REPORTS, 99.into());
        keys.insert(metadata::CONSUMER_INSTANCE, 1.into());
        let (consumer, keys) = Consumer::attach_with(client, id, "worker", keys).await?;
        Ok(Worker { consumer, keys })
    }

    /// Receives a batch, asserts its payloads and delivery count, and returns its ids.
    pub async fn expect(&mut self, expected: &[&str], deliveries: u32) -> Vec<RecordId> {
        let mut received = self.consumer.next().await;
        let entries = received.record_ids.split_off(directives::start(&received.record_ids));
        let count = directives::parse(&entries).find_map(|(directive, _)| match directive {
            Directive::Deliveries(count) => Some(count),
            _ => None,
        });
        let ids = id_runs::expanded(received.record_ids.clone());
        assert_eq!(payloads(&[received]), expected);
        assert_eq!(count.unwrap_or(1), deliveries, "{expected:?}");
        ids
    }

    pub async fn report(&self, directive: Directive, id: RecordId, reason: &str) {
        let request = fetch_request("", reason, vec![directive.entry(), id]);
        self.consumer.requests.as_ref().unwrap().send(request).await.unwrap();
    }

    /// Leaves gracefully.
    pub async fn finish(self) {
        self.consumer.ack(Vec::new()).await;
        self.consumer.finish().await;
    }
}
