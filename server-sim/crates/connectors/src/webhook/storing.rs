//! Builds and appends the records of an authenticated request.

use super::config::{Config, Key};
use super::delivery_id::DeliveryId;
use super::escaping::escape;
use super::payload::Payload;
use super::receiving::{Refusal, header};
use super::traffic::Counter;
use crate::context::ConnectorContext;
use crate::source::open_stream;
use hstream_records::encoder::{Batch, Header, NewRecord, added_len};
use hstream_store::ShardId;
use hstreamdb_proto::annotations::{BatchAnnotations, MAX_BYTES_PER_RECORD, digest};
use hstreamdb_proto::api::RecordId;
use http::HeaderMap;
use http::header::CONTENT_TYPE;
use std::collections::HashMap;

/// Each element of an array repeats the attributes, so the records may have this many times the size of the largest
/// body.
const MAX_GROWTH: usize = 2;

/// One request to the webhook `name`.
pub(super) struct Delivery<'a> {
    pub context: &'a ConnectorContext,
    pub name: &'a str,
    pub config: &'a Config,
    pub headers: &'a HeaderMap,
}

/// One append. Either all of its records have a delivery id, or none has.
#[derive(Default)]
struct Append {
    shard: ShardId,
    batch: Batch,
    key_digests: Vec<u8>,
    /// The size of each payload, and whether it was escaped.
    payloads: Vec<(usize, bool)>,
}

impl Delivery<'_> {
    /// Stores a body of `size` bytes. Returns the id of its first record, and whether all its records were stored
    /// before.
    pub async fn store(
        &self,
        body: Payload<'_>,
        size: usize,
        counter: &Counter,
    ) -> Result<Option<(RecordId, bool)>, Refusal> {
        let elements = self.config.splits_arrays.then(|| body.elements()).flatten();
        let elements = elements.transpose().map_err(Refusal::TooLarge)?;
        let mut first = None;
        let mut is_repeated = true;
        for mut append in self.build(elements.as_deref().unwrap_or(std::slice::from_ref(&body))).await? {
            let lacks_id = self.config.delivery_id.is_some() && append.key_digests.is_empty();
            let payloads = std::mem::take(&mut append.payloads);
            let placed = self.append(append).await;
            let placed = placed.map_err(|why| Refusal::Unavailable(format!("the append failed: {why}")))?;
            for ((id, is_duplicate), (bytes, is_escaped)) in placed.into_iter().zip(payloads) {
                first.get_or_insert(id);
                is_repeated &= is_duplicate;
                if is_duplicate {
                    counter.skipped_duplicate();
                    continue;
                }
                if is_escaped {
                    counter.escaped(self.name);
                }
                counter.stored(if elements.is_some() { bytes } else { size }, lacks_id);
            }
        }
        Ok(first.map(|id| (id, is_repeated)))
    }

    /// Encodes all records before the first is stored, so that a request that is too large stores none.
    async fn build(&self, payloads: &[Payload<'_>]) -> Result<Vec<Append>, Refusal> {
        let streams = &self.context.streams;
        let config = self.config;
        let limit = self.context.max_record_size;
        let stream = open_stream(streams, &config.settings, &config.stream).await;
        let stream = stream.map_err(|failure| Refusal::Unavailable(failure.why))?;
        let schema = streams.schema(&stream);
        let header = self.attributes(matches!(payloads, [Payload::Raw(_)]));
        let mut appends = Vec::<Append>::new();
        let mut last_of_shard = HashMap::<ShardId, usize>::new();
        let mut total = 0;
        for (index, payload) in payloads.iter().enumerate() {
            let escaped = (!config.changes).then(|| escape(payload.bytes(), schema.as_deref())).flatten();
            let key = self.partition_key(payload);
            let id = self.idempotency_key(payload, index);
            let text = escaped.as_deref().unwrap_or(payload.bytes());
            let record = NewRecord { header: &header, attributes: [("", None); 2], key: &key, payload: text };
            let bytes = added_len(&record);
            let annotation = id.as_ref().map_or(0, |_| MAX_BYTES_PER_RECORD);
            total += bytes;
            check_size(Batch::len_alone(bytes) + annotation, total, limit)?;
            let shard = stream.shard_of_key(&key).map(|shard| shard.id);
            let shard = shard.ok_or_else(|| Refusal::Unavailable("the stream has no shard".to_owned()))?;
            let has_room = |place: &usize| {
                let Append { batch, key_digests, payloads, .. } = &appends[*place];
                key_digests.is_empty() == id.is_none()
                    && batch.has_room(bytes + annotation * (payloads.len() + 1), limit)
            };
            let place = last_of_shard.get(&shard).copied().filter(has_room).unwrap_or(appends.len());
            if place == appends.len() {
                last_of_shard.insert(shard, place);
                appends.push(Append { shard, ..Append::default() });
            }
            let append = &mut appends[place];
            append.batch.push(&record);
            append.key_digests.extend(id.iter().flat_map(|id| digest(&key, id)));
            append.payloads.push((payload.bytes().len(), escaped.is_some()));
        }
        Ok(appends)
    }

    fn attributes(&self, is_raw: bool) -> Header {
        // Readers need the content type to make sense of a raw body.
        let content_type = (is_raw && !self.config.headers.contains(&CONTENT_TYPE)).then_some(CONTENT_TYPE);
        let names = self.config.headers.iter().chain(&content_type);
        let kept = names.filter_map(|name| Some((name, header(self.headers, name)?)));
        kept.fold(Header::new(), |all, (name, value)| all.with(name.as_str(), &value))
    }

    fn partition_key(&self, payload: &Payload<'_>) -> String {
        let mut key = String::new();
        match (&self.config.key, payload) {
            (Key::Header(name), _) => key = header(self.headers, name).unwrap_or_default(),
            (Key::Fields(fields), Payload::Json(text)) => fields.read(text, &mut key),
            (Key::Fields(_), Payload::Raw(_)) => {}
        }
        key
    }

    /// With the connector's name in the key, a sender cannot suppress the records of the stream's other writers.
    fn idempotency_key(&self, payload: &Payload<'_>, index: usize) -> Option<String> {
        let location = self.config.delivery_id.as_ref()?;
        let key = format!("webhook\n{}\n{}", self.name, location.read(self.headers, payload)?);
        // The elements of an array share the id in a header.
        Some(if index == 0 || matches!(location, DeliveryId::Field(_)) {
            key
        } else {
            format!("{key}\n{index}")
        })
    }

    /// Returns the id of each record, and whether it was stored before.
    async fn append(&self, append: Append) -> Result<Vec<(RecordId, bool)>, String> {
        let log = &*self.context.records;
        let shard_id = append.shard;
        let batch = append.batch.finish();
        if append.key_digests.is_empty() {
            let indexes = 0..batch.records;
            let batch_id = log.append(shard_id, batch).await.map_err(|error| error.to_string())?.lsn;
            return Ok(indexes
                .map(|batch_index| (RecordId { shard_id, batch_id, batch_index }, false))
                .collect());
        }
        let annotations =
            BatchAnnotations { key_digests: append.key_digests.into(), ..BatchAnnotations::default() };
        let placed = self.context.streams.append_built(log, shard_id, batch, annotations).await;
        Ok(placed
            .map_err(|error| error.to_string())?
            .into_iter()
            .map(|one| (one.id, one.is_duplicate))
            .collect())
    }
}

fn check_size(record: usize, total: usize, limit: usize) -> Result<(), Refusal> {
    if record > limit {
        return Err(Refusal::TooLarge(format!(
            "the record has {record} bytes, and --max-record-size is {limit}"
        )));
    }
    if total > MAX_GROWTH * limit {
        return Err(Refusal::TooLarge(format!(
            "with their attributes, the elements exceed {MAX_GROWTH} times --max-record-size, which is {limit}"
        )));
    }
    Ok(())
}
