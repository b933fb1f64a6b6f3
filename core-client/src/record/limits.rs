//! The application's limits for a received batch, and the rule by which stored batches fill one.

use super::{BatchContent, ReceivedBatch, RecordLocation};
use crate::error::Result;
use crate::options::Setting;
use std::time::Duration;

/// The number of records if only another limit is set.
const DEFAULT_RECORDS: usize = 5000;
/// Maximum size of the buffers that a merged batch refers to. Its offsets have 32 bits.
const MAX_BUFFER_BYTES: usize = 1 << 30;

/// The options `batch_max_records`, `batch_max_bytes` and `batch_max_wait_ms`. Zero means that one is not set.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct BatchLimits {
    pub records: usize,
    /// The size of the keys and payloads.
    pub bytes: usize,
    pub wait: Duration,
}

impl BatchLimits {
    /// Sets one of the three options.
    ///
    /// # Errors
    /// `InvalidArgument` for any other option.
    pub fn set(&mut self, setting: Setting) -> Result<()> {
        match setting.name() {
            "batch_max_records" => self.records = setting.integer()?,
            "batch_max_bytes" => self.bytes = setting.integer()?,
            "batch_max_wait_ms" => self.wait = setting.millis()?,
            _ => return Err(setting.refuse("this version does not use the option")),
        }
        Ok(())
    }

    pub fn is_set(self) -> bool {
        self != BatchLimits::default()
    }

    /// Takes the limits that are not set from `other`.
    pub fn or(self, other: BatchLimits) -> Self {
        BatchLimits {
            records: if self.records > 0 { self.records } else { other.records },
            bytes: if self.bytes > 0 { self.bytes } else { other.bytes },
            wait: if self.wait.is_zero() { other.wait } else { self.wait },
        }
    }

    /// Adds the defaults. Returns `None` if no limit is set, so that batches stay as they arrive.
    pub fn resolve(self, prefetch_bytes: usize) -> Option<Self> {
        let defaults = BatchLimits { records: DEFAULT_RECORDS, bytes: prefetch_bytes, wait: Duration::ZERO };
        self.is_set().then(|| self.or(defaults))
    }
}

/// The space that is left in a batch while it is filled.
#[derive(Debug, Clone, Copy)]
pub(crate) struct BatchSpace {
    pub records: usize,
    pub bytes: usize,
    /// The size of the buffers of the records so far. `None` before the first record.
    buffer_bytes: Option<usize>,
}

impl BatchSpace {
    pub fn new(limits: BatchLimits) -> Self {
        BatchSpace { records: limits.records, bytes: limits.bytes, buffer_bytes: None }
    }

    pub fn is_full(&self) -> bool {
        self.records == 0 || self.bytes == 0
    }

    /// Adds the records from position `first` as far as they fit, and returns their number. An empty batch takes a
    /// record of any size.
    pub fn fill(&mut self, content: &BatchContent, first: usize) -> usize {
        let buffer_bytes = self.buffer_bytes.unwrap_or(0).saturating_add(content.size());
        let is_addressable = self.buffer_bytes.is_none() || buffer_bytes <= MAX_BUFFER_BYTES;
        let before = self.records;
        for size in content.records().iter().skip(first).take(self.records).map(size_of_record) {
            if self.buffer_bytes.is_some() && (size > self.bytes || self.bytes == 0 || !is_addressable) {
                self.bytes = 0;
                break;
            }
            (self.records, self.bytes) = (self.records - 1, self.bytes.saturating_sub(size));
            self.buffer_bytes = Some(buffer_bytes);
        }
        before - self.records
    }
}

fn size_of_record(record: &RecordLocation) -> usize {
    record.key().len() + record.payload().len()
}

/// Batches that must be decoded before records can be chosen from them.
#[derive(Debug)]
pub(crate) struct Undecoded {
    pub first: ReceivedBatch,
    pub further: Vec<ReceivedBatch>,
    /// The size of the records that are needed. The batches beyond it stay compressed.
    pub bytes: usize,
}

impl Undecoded {
    pub fn new(first: ReceivedBatch, bytes: usize) -> Self {
        Undecoded { first, further: Vec::new(), bytes }
    }

    /// Decodes the batches, which keep the result.
    pub fn decode(self) {
        let mut last = self.first.content();
        let mut bytes = 0;
        for batch in &self.further {
            bytes += last.map_or(0, BatchContent::size);
            if bytes > self.bytes {
                return;
            }
            last = batch.content();
        }
    }
}
