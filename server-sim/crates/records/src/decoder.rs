//! Decodes stored batches into individual records.

use super::encoder::Batch;
use super::{MAX_CONTENT_BYTES, MAX_RECORDS};
use bytes::Bytes;
use hstream_store::StoredBatch;
use hstreamdb_proto::api::{BatchedRecord, CompressionType};
use hstreamdb_proto::batch::split_exactly;
use hstreamdb_proto::compression::{compress, decompress};
use prost::Message as _;
use prost_types::Timestamp;
use std::ops::Range;

/// Larger compressed payloads are decoded on the blocking thread pool.
const MAX_INLINE_DECODE_BYTES: usize = 64 * 1024;
/// Compression level for gzip and zstd. It favours speed, because the output is sent only once.
const COMPRESSION_LEVEL: i32 = 1;

/// Converts milliseconds since the Unix epoch to a protobuf timestamp.
pub fn timestamp(ms: u64) -> Timestamp {
    Timestamp {
        seconds: i64::try_from(ms / 1000).unwrap_or(i64::MAX),
        nanos: i32::try_from(ms % 1000).unwrap_or(0) * 1_000_000,
    }
}

/// Decodes a stored batch and sets its publish time to the append time.
///
/// # Errors
/// Returns the reason if the batch is malformed.
pub fn envelope(batch: &StoredBatch) -> Result<BatchedRecord, String> {
    if batch.records > MAX_RECORDS {
        return Err(format!(
            "the batch has {} records, but a message holds at most {MAX_RECORDS}",
            batch.records
        ));
    }
    let mut record = BatchedRecord::decode(batch.bytes.clone()).map_err(|error| error.to_string())?;
    record.publish_time = Some(timestamp(batch.time_ms));
    Ok(record)
}

/// Decompresses a batch and returns its concatenated, encoded records.
///
/// # Errors
/// Returns the reason if the payload cannot be decompressed.
pub fn content(batch: &BatchedRecord) -> Result<Bytes, String> {
    decompress(kind(batch)?, &batch.payload, MAX_CONTENT_BYTES).map_err(|error| error.to_string())
}

fn kind(batch: &BatchedRecord) -> Result<CompressionType, String> {
    CompressionType::try_from(batch.compression_type).map_err(|error| error.to_string())
}

/// A decompressed batch, split into its records.
#[derive(Debug)]
pub struct Unpacked {
    /// The batch without its payload.
    envelope: BatchedRecord,
    kind: CompressionType,
    records: Vec<Bytes>,
    /// Approximate memory use.
    bytes: usize,
}

impl Unpacked {
    /// Decompresses and splits a stored batch on the current thread. This can process megabytes of data.
    ///
    /// # Errors
    /// Returns the reason if the batch is malformed.
    pub fn open(batch: &StoredBatch) -> Result<Self, String> {
        Unpacked::of(envelope(batch)?, batch.records)
    }

    /// Decompresses and splits a decoded batch that has `count` records.
    ///
    /// # Errors
    /// As [`Unpacked::open`].
    pub fn of(mut envelope: BatchedRecord, count: u32) -> Result<Self, String> {
        let content = content(&envelope)?;
        envelope.payload = Bytes::new();
        let records = split_exactly(&content, count as usize).map_err(|error| error.to_string())?;
        let bytes = content.len() + records.len() * size_of::<Bytes>();
        Ok(Unpacked { kind: kind(&envelope)?, envelope, records, bytes })
    }

    /// Like [`Unpacked::open`], but decompresses large batches on the blocking thread pool.
    ///
    /// # Errors
    /// As [`Unpacked::open`].
    pub async fn open_aside(batch: StoredBatch) -> Result<Self, String> {
        let envelope = envelope(&batch)?;
        if envelope.compression_type == CompressionType::None as i32
            || envelope.payload.len() <= MAX_INLINE_DECODE_BYTES
        {
            return Unpacked::of(envelope, batch.records);
        }
        match tokio::task::spawn_blocking(move || Unpacked::of(envelope, batch.records)).await {
            Ok(unpacked) => unpacked,
            // The runtime is shutting down. Do not report the batch as malformed.
            Err(error) if error.is_cancelled() => std::future::pending().await,
            Err(error) => Err(error.to_string()),
        }
    }

    /// Creates an empty batch that reports a memory use of `bytes`, for tests.
    pub fn of_size(bytes: usize) -> Self {
        let envelope = BatchedRecord::default();
        let kind = CompressionType::None;
        Unpacked { envelope, kind, records: Vec::new(), bytes }
    }

    /// Returns the compression type.
    pub fn kind(&self) -> CompressionType {
        self.kind
    }

    /// Returns the encoded records.
    pub fn records(&self) -> &[Bytes] {
        &self.records
    }

    /// Returns the approximate memory use in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Builds a batch from the records in the given index ranges, with the original compression type.
    ///
    /// # Errors
    /// Fails if an index is out of range or compression fails.
    pub fn pick(&self, open: &[Range<u32>]) -> Result<BatchedRecord, String> {
        let mut picked = Batch::default();
        for range in open {
            let records = self.records.get(range.start as usize..range.end as usize);
            records
                .ok_or("a record index is out of range")?
                .iter()
                .for_each(|record| picked.push(&record.as_ref()));
        }
        let (content, batch_size) = picked.content();
        let payload =
            compress(self.kind, Some(COMPRESSION_LEVEL), content).map_err(|error| error.to_string())?;
        Ok(BatchedRecord { payload, batch_size, ..self.envelope.clone() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hstreamdb_proto::api::{BatchHStreamRecords, HStreamRecord};

    fn stored(kind: CompressionType, payloads: &[Bytes], declared_count: u32) -> StoredBatch {
        let records = payloads.iter().map(|payload| HStreamRecord { header: None, payload: payload.clone() });
        let content = Bytes::from(BatchHStreamRecords { records: records.collect() }.encode_to_vec());
        let payload = compress(kind, None, content).unwrap();
        let record = BatchedRecord {
            compression_type: kind as i32,
            publish_time: None,
            batch_size: declared_count,
            payload,
        };
        StoredBatch { lsn: 5, time_ms: 12_345, records: declared_count, bytes: record.encode_to_vec().into() }
    }

    #[tokio::test]
    async fn records_are_decoded_in_order_with_every_compression() {
        // Noise, so that the compressed form is large, too.
        let mut noise = vec![0; 2 * MAX_INLINE_DECODE_BYTES];
        rand::fill(&mut noise[..]);
        let payloads = [Bytes::from_static(b"a"), noise.into(), Bytes::from_static(b"c")];
        for kind in [CompressionType::None, CompressionType::Gzip, CompressionType::Zstd] {
            let batch = stored(kind, &payloads, 3);
            let payload = |record: &Bytes| HStreamRecord::decode(record.clone()).unwrap().payload;
            let unpacked = Unpacked::open_aside(batch.clone()).await.unwrap();
            assert_eq!(unpacked.records().iter().map(payload).collect::<Vec<_>>(), payloads, "{kind:?}");
            let picked = unpacked.pick(&[0..1, 2..3]).unwrap();
            assert_eq!((picked.compression_type, picked.batch_size), (kind as i32, 2));
            assert_eq!(picked.publish_time, Some(timestamp(12_345)));
            let picked = Unpacked::of(picked, 2).unwrap();
            assert_eq!(picked.records(), [unpacked.records()[0].clone(), unpacked.records()[2].clone()]);
            assert!(unpacked.pick(std::slice::from_ref(&(2..4))).unwrap_err().contains("out of range"));
        }
    }

    #[tokio::test]
    async fn damaged_batches_are_refused_with_a_reason() {
        let whole = stored(CompressionType::None, &[Bytes::from_static(b"a")], 2);
        assert!(Unpacked::open_aside(whole).await.unwrap_err().contains("fewer records"));
        let garbage = StoredBatch { lsn: 5, time_ms: 9, records: 1, bytes: Bytes::from_static(b"\xff") };
        assert!(Unpacked::open_aside(garbage).await.is_err());
        let many = StoredBatch { lsn: 5, time_ms: 9, records: u32::MAX, bytes: Bytes::new() };
        assert!(Unpacked::open_aside(many).await.unwrap_err().contains("4294967295 records"));
    }
}
