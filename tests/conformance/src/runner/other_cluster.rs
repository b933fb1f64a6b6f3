//! The scenario step that puts another cluster at the advertised address.

use super::{Run, STREAM, SUBSCRIPTION};
use anyhow::{Context as _, Result};
use hstreamdb_proto::api::{
    AppendRequest, BatchHStreamRecords, BatchedRecord, HStreamRecord, HStreamRecordHeader, ListShardsRequest,
    SpecialOffset, Stream, Subscription, h_stream_api_client::HStreamApiClient,
};
use prost::Message as _;

impl Run {
    /// See [`Step::AnnounceStranger`](crate::scenario::Step::AnnounceStranger).
    pub(super) async fn announce_other_cluster(&mut self, records: usize) -> Result<()> {
        let port = self.deployment.start_other_cluster()?;
        let mut wire = HStreamApiClient::connect(format!("http://127.0.0.1:{port}")).await?;
        let stream = Stream {
            stream_name: STREAM.into(),
            replication_factor: 1,
            backlog_duration: 86_400,
            shard_count: 1,
            ..Default::default()
        };
        wire.create_stream(stream).await?;
        let subscription = Subscription {
            subscription_id: SUBSCRIPTION.into(),
            stream_name: STREAM.into(),
            ack_timeout_seconds: 600,
            max_unacked_records: 10_000,
            offset: SpecialOffset::Earliest as i32,
            ..Default::default()
        };
        wire.create_subscription(subscription).await?;
        let shards =
            wire.list_shards(ListShardsRequest { stream_name: STREAM.into() }).await?.into_inner().shards;
        let shard_id = shards.first().context("no shard")?.shard_id;
        let record = HStreamRecord {
            header: Some(HStreamRecordHeader { flag: 1, key: "key-0".into(), ..Default::default() }),
            payload: b"of another cluster".to_vec().into(),
        };
        let batch = BatchedRecord {
            compression_type: 0,
            publish_time: None,
            batch_size: u32::try_from(records)?,
            payload: BatchHStreamRecords { records: vec![record; records] }.encode_to_vec().into(),
        };
        let request = AppendRequest { stream_name: STREAM.into(), shard_id, records: Some(batch) };
        wire.append(request).await?;
        self.deployment.proxy()?.announce(port);
        Ok(())
    }
}
