//! A test consumer over raw gRPC or any other source of batches.

use super::{Client, DEADLINE, payloads};
use futures::{Stream, StreamExt as _};
use hstreamdb_proto::api::*;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::MetadataMap;
use tonic::{Request, Status, Streaming};

pub fn fetch_request(id: &str, name: &str, ack_ids: Vec<RecordId>) -> StreamingFetchRequest {
    StreamingFetchRequest { subscription_id: id.into(), consumer_name: name.into(), ack_ids }
}

/// One attached consumer.
pub struct Consumer<R = Streaming<StreamingFetchResponse>> {
    pub requests: Option<mpsc::Sender<StreamingFetchRequest>>,
    pub responses: R,
}

impl Consumer {
    pub async fn attach(client: &Client, id: &str, name: &str) -> Result<Consumer, Status> {
        Self::attach_with(client, id, name, MetadataMap::new()).await.map(|(consumer, _)| consumer)
    }

    /// Attaches with request metadata and also returns the response metadata.
    pub async fn attach_with(
        client: &Client,
        id: &str,
        name: &str,
        keys: MetadataMap,
    ) -> Result<(Consumer, MetadataMap), Status> {
        let (requests, receiver) = mpsc::channel(16);
        requests.send(fetch_request(id, name, vec![])).await.unwrap();
        let mut request = Request::new(ReceiverStream::new(receiver));
        *request.metadata_mut() = keys;
        let (keys, responses, _) = client.clone().streaming_fetch(request).await?.into_parts();
        Ok((Consumer { requests: Some(requests), responses }, keys))
    }
}

impl<R: Stream<Item = Result<StreamingFetchResponse, Status>> + Unpin> Consumer<R> {
    pub async fn next(&mut self) -> ReceivedRecord {
        let message = tokio::time::timeout(DEADLINE, self.responses.next()).await.expect("a batch arrives");
        message.expect("the call goes on").unwrap().received_records.unwrap()
    }

    /// First id of the next batch.
    pub async fn next_id(&mut self) -> RecordId {
        self.next().await.record_ids[0]
    }

    /// Waits for the redelivery of a batch's unacknowledged records. Skips redeliveries of the whole batch, which occur
    /// if the acknowledgements arrive after the ack timeout.
    pub async fn rest_of(&mut self, whole: &[RecordId]) -> ReceivedRecord {
        let begun = Instant::now();
        loop {
            let again = self.next().await;
            if again.record_ids != whole || begun.elapsed() > DEADLINE {
                return again;
            }
        }
    }

    /// Asserts that no message arrives for a short time.
    pub async fn silent(&mut self) {
        let moment = tokio::time::timeout(Duration::from_millis(150), self.responses.next()).await;
        assert!(moment.is_err(), "{moment:?}");
    }

    pub async fn ack(&self, ack_ids: Vec<RecordId>) {
        self.requests.as_ref().unwrap().send(fetch_request("", "", ack_ids)).await.unwrap();
    }

    /// Receives and acknowledges the next batch, and returns its payloads.
    pub async fn take(&mut self) -> Vec<String> {
        let received = self.next().await;
        self.ack(received.record_ids.clone()).await;
        payloads(&[received])
    }

    /// Half-closes the call and asserts that the server ends it with OK.
    pub async fn finish(self) {
        self.close().await.unwrap();
    }

    /// Half-closes the call and returns its final status.
    pub async fn close(mut self) -> Result<(), Status> {
        self.requests = None;
        self.end().await
    }

    /// Waits for the call to end and returns its final status.
    pub async fn end(&mut self) -> Result<(), Status> {
        tokio::time::timeout(DEADLINE, async {
            loop {
                match self.responses.next().await {
                    Some(Ok(_)) => {}
                    Some(Err(status)) => return Err(status),
                    None => return Ok(()),
                }
            }
        })
        .await
        .expect("the call ends")
    }
}
