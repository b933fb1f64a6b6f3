//! The reader source for the records of one key.

use super::bound::{Bounds, start_to_wire, to_wire};
use super::connections::Connections;
use super::incoming::{Incoming, reported_gap, request_with_extensions};
use super::prefetch::Prefetch;
use super::progress::Progress;
use super::source::{Source, Step};
use crate::record::ReceivedBatch;
use hstreamdb_proto::api::{
    BatchHStreamRecords, BatchedRecord, CompressionType, ReadStreamByKeyRequest, ReadStreamByKeyResponse,
    ReceivedRecord,
};
use prost::Message as _;
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

/// Number of records requested at a time.
const CREDIT: u64 = 1000;

/// Reads one key and tracks its progress.
pub(super) struct KeySource {
    pub connections: Arc<Connections>,
    pub queue: Arc<Prefetch>,
    pub stream: String,
    pub key: String,
    /// The shard the key is in.
    pub shard: u64,
    pub bounds: Bounds,
    pub progress: Progress,
}

impl KeySource {
    fn request(&self) -> ReadStreamByKeyRequest {
        ReadStreamByKeyRequest {
            reader_id: format!("reader-{:016x}", rand::random::<u64>()),
            stream_name: self.stream.clone(),
            key: self.key.clone(),
            from: Some(start_to_wire(self.progress.start())),
            until: self.bounds.until.map(to_wire),
            read_record_count: CREDIT,
        }
    }

    /// Builds a batch from the new, in-range records of a response.
    ///
    /// Gaps cannot be detected here: a batch may span responses, and the records of other keys are not
    /// visible.
    fn batch_of(&self, response: ReadStreamByKeyResponse) -> Option<ReceivedRecord> {
        let (record_ids, records): (Vec<_>, Vec<_>) = response
            .record_ids
            .into_iter()
            .zip(response.received_records)
            .filter(|(id, _)| self.progress.is_wanted(id))
            .unzip();
        if records.is_empty() {
            return None;
        }
        let record = BatchedRecord {
            compression_type: CompressionType::None as i32,
            publish_time: None,
            batch_size: records.len() as u32,
            payload: BatchHStreamRecords { records }.encode_to_vec().into(),
        };
        Some(ReceivedRecord { record_ids, record: Some(record) })
    }
}

impl Source for KeySource {
    async fn read(&mut self, progress: &mut bool) -> Step {
        let connection = match self.connections.for_shard(self.shard).await {
            Ok(connection) => connection,
            Err(error) => return Step::Lost(error),
        };
        // Keep the sender alive for the whole call: dropping it ends the read.
        let (requests, outgoing) = mpsc::channel(1);
        if requests.try_send(self.request()).is_err() {
            return Step::Done;
        }
        let mut client = connection.node_client.client.clone();
        let call = async move {
            client.read_stream_by_key(request_with_extensions(ReceiverStream::new(outgoing))).await
        };
        let mut incoming = Incoming::new(connection.clone(), call);
        let mut credit = CREDIT;
        loop {
            if !connection.room(&self.queue, 0).await {
                return Step::Done;
            }
            if credit <= CREDIT / 2 {
                let more = ReadStreamByKeyRequest { read_record_count: CREDIT, ..Default::default() };
                // If the channel is full, the next iteration retries. If it is closed, the response stream
                // reports why.
                if requests.try_send(more).is_ok() {
                    credit += CREDIT;
                }
            }
            let response = match incoming.next().await {
                Ok(Some(response)) => response,
                Ok(None) => return Step::Done,
                Err(error) => return self.connections.lost(self.shard, &connection, error).await,
            };
            if incoming.reports_gaps && response.received_records.is_empty() {
                let ids = ReceivedRecord { record_ids: response.record_ids, record: None };
                if let Some((kind, first, last)) = reported_gap(&ids) {
                    self.progress.gap(kind, first, last, &self.connections.gaps);
                }
                continue;
            }
            credit = credit.saturating_sub(response.received_records.len() as u64);
            let Some(received) = self.batch_of(response) else { continue };
            match ReceivedBatch::from_wire(received, self.connections.decoded_limit()) {
                Ok(batch) => {
                    *progress = true;
                    if let Some(last) = batch.ids().last() {
                        self.progress.advance(*last);
                    }
                    self.connections.count(&batch);
                    self.queue.push(0, batch);
                }
                Err(error) => return Step::Lost(error),
            }
        }
    }

    fn conflict_is_end(&self) -> bool {
        self.bounds.frozen
    }

    fn resource(&self) -> String {
        format!("stream {:?} key {:?}", self.stream, self.key)
    }

    fn shard(&self) -> (&str, u64) {
        (&self.stream, self.shard)
    }
}
