//! [`RecordBatch`] and [`RecordView`]: records to append, without an allocation per record.

use super::{Annotation, PayloadKind, Record, annotation};
use std::{ops::Range, time::Duration};

/// A record to append that borrows the application's memory. See [`post_views`](crate::bindings::post_views).
#[derive(Debug, Clone, Copy)]
pub struct RecordView<'a> {
    /// The partition key, or empty for none.
    pub key: &'a str,
    /// The content: opaque bytes, or an encoded Struct for [`PayloadKind::HRecord`].
    pub payload: &'a [u8],
    /// The kind of `payload`.
    pub kind: PayloadKind,
    /// Name-value pairs that are stored with the record. If a name repeats, the last value wins.
    pub attributes: &'a [(String, String)],
}

impl<'a> RecordView<'a> {
    /// Creates a record with an opaque payload. The key may be empty.
    pub fn raw(key: &'a str, payload: &'a [u8]) -> Self {
        RecordView { key, payload, kind: PayloadKind::Raw, attributes: &[] }
    }

    /// The size that counts towards flow control: key, payload and attributes.
    pub(crate) fn flow_bytes(&self) -> usize {
        self.key.len()
            + self.payload.len()
            + self.attributes.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>()
    }
}

/// The records of one append call, owned or borrowed.
pub(crate) trait Records {
    /// The number of records.
    fn count(&self) -> usize;

    /// The size that counts towards flow control.
    fn flow_bytes(&self) -> usize;

    /// The tag that identifies the records in batch reports.
    fn tag(&self) -> u64;

    /// The sequence numbers of the records. Empty if they have none.
    fn sequences(&self) -> &[u64];

    /// The annotations that are not in attributes. Records beyond the end of the list have none.
    fn annotations(&self) -> &[Annotation] {
        &[]
    }

    /// Iterates over the records in order.
    fn views(&self) -> impl Iterator<Item = RecordView<'_>>;
}

impl Records for RecordBatch {
    fn count(&self) -> usize {
        self.len()
    }

    fn flow_bytes(&self) -> usize {
        RecordBatch::flow_bytes(self)
    }

    fn tag(&self) -> u64 {
        self.tag
    }

    fn sequences(&self) -> &[u64] {
        &self.sequences
    }

    fn annotations(&self) -> &[Annotation] {
        &self.annotations
    }

    fn views(&self) -> impl Iterator<Item = RecordView<'_>> {
        RecordBatch::views(self)
    }
}

impl Records for [RecordView<'_>] {
    fn count(&self) -> usize {
        self.len()
    }

    fn flow_bytes(&self) -> usize {
        self.iter().map(RecordView::flow_bytes).sum()
    }

    fn tag(&self) -> u64 {
        0
    }

    fn sequences(&self) -> &[u64] {
        &[]
    }

    fn views(&self) -> impl Iterator<Item = RecordView<'_>> {
        self.iter().copied()
    }
}

/// Records to append in one call.
///
/// The batch stores all payloads in one buffer and all keys in another. Pushing a record copies its bytes, and a
/// record without attributes needs no allocation of its own.
///
/// ```
/// # #[tokio::main]
/// # async fn main() -> hstreamdb::Result<()> {
/// # use hstream_server::node::{Node, NodeConfig};
/// # let dir = tempfile::tempdir().unwrap();
/// # let config = NodeConfig { port: 0, data_dir: dir.path().join("data"), sync: false, ..Default::default() };
/// # let node = Node::start(config).await.unwrap();
/// # let client = hstreamdb::Client::connect(&node.url()).await?;
/// # client.create_stream("orders", Default::default()).await?;
/// use hstreamdb::RecordBatch;
///
/// let mut batch = RecordBatch::default();
/// batch.push("customer-7", b"2 apples");
/// batch.push("customer-9", b"1 pear");
/// let ids = client.append_batch("orders", batch).await?.into_result()?;
/// assert_eq!(ids.len(), 2);
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, Default)]
pub struct RecordBatch {
    payloads: Vec<u8>,
    keys: String,
    ends: Vec<Ends>,
    /// Only records that have attributes are listed, ascending by index.
    attributes: Vec<(usize, Vec<(String, String)>)>,
    attribute_bytes: usize,
    tag: u64,
    sequences: Vec<u64>,
    annotations: Vec<Annotation>,
}

#[derive(Debug, Clone, Copy)]
struct Ends {
    payload: usize,
    key: usize,
    kind: PayloadKind,
}

impl RecordBatch {
    /// Creates an empty batch with capacity for `records` records and `bytes` payload bytes.
    pub fn with_capacity(records: usize, bytes: usize) -> Self {
        RecordBatch {
            payloads: Vec::with_capacity(bytes),
            ends: Vec::with_capacity(records),
            ..RecordBatch::default()
        }
    }

    /// Creates an empty batch with the tag, sequence numbers and annotations of `records`. Push one record for each.
    pub(crate) fn replacing(records: &(impl Records + ?Sized)) -> Self {
        RecordBatch {
            tag: records.tag(),
            sequences: records.sequences().to_vec(),
            annotations: records.annotations().to_vec(),
            ..RecordBatch::with_capacity(records.count(), records.flow_bytes())
        }
    }

    /// Sets a tag that identifies these records in the reports of [`on_batch`](crate::ProducerBuilder::on_batch).
    /// Default: 0. The tag is not sent to the server.
    pub fn with_tag(mut self, tag: u64) -> Self {
        self.tag = tag;
        self
    }

    /// Returns the tag set by [`with_tag`](Self::with_tag).
    pub fn tag(&self) -> u64 {
        self.tag
    }

    /// Sets the sequence numbers that a [named producer](crate::ProducerBuilder::name) needs, one for each record.
    ///
    /// Call it after adding the records. It takes at most one number more than there are records, so pass a range of
    /// the right length: an append fails unless the counts match.
    pub fn with_sequences(mut self, sequences: impl IntoIterator<Item = u64>) -> Self {
        self.sequences = sequences.into_iter().take(self.len() + 1).collect();
        self
    }

    /// Returns the numbers set by [`with_sequences`](Self::with_sequences).
    pub fn sequences(&self) -> &[u64] {
        &self.sequences
    }

    /// Adds a record with an opaque payload. The key may be empty.
    pub fn push(&mut self, key: &str, payload: &[u8]) {
        self.push_view(RecordView::raw(key, payload));
    }

    /// Adds a copy of a record, including its kind and attributes.
    pub fn push_record(&mut self, record: &Record) {
        self.push_view(record.view());
    }

    /// Adds a copy of a borrowed record.
    pub fn push_view(&mut self, view: RecordView<'_>) {
        if !view.attributes.is_empty() {
            self.attribute_bytes += view.attributes.iter().map(|(n, v)| n.len() + v.len()).sum::<usize>();
            self.attributes.push((self.ends.len(), view.attributes.to_vec()));
        }
        self.payloads.extend_from_slice(view.payload);
        self.keys.push_str(view.key);
        self.ends.push(Ends { payload: self.payloads.len(), key: self.keys.len(), kind: view.kind });
    }

    /// Like [`Record::with_idempotency_key`], for the record that was pushed at `index`. It allocates nothing per
    /// record.
    ///
    /// ```
    /// let mut batch = hstreamdb::RecordBatch::default();
    /// batch.push("customer-7", b"paid");
    /// batch.set_idempotency_key(0, "payment-1041");
    /// ```
    pub fn set_idempotency_key(&mut self, index: usize, idempotency_key: &str) {
        self.annotate(index, |annotation, key| annotation.set_idempotency_key(key, idempotency_key));
    }

    /// Like [`Record::with_deliver_at`], for the record that was pushed at `index`, in milliseconds since the Unix
    /// epoch.
    pub fn set_deliver_at_ms(&mut self, index: usize, time_ms: i64) {
        self.annotate(index, |annotation, _| annotation.set_time(time_ms));
    }

    /// Like [`Record::with_delay`], for the record that was pushed at `index`.
    pub fn set_delay(&mut self, index: usize, delay: Duration) {
        self.annotate(index, |of_record, _| of_record.set_delay(annotation::millis(delay)));
    }

    /// Passes the annotation and the key of a record to `change`. If there is no such record, the next one will be
    /// refused.
    fn annotate(&mut self, index: usize, change: impl FnOnce(&mut Annotation, &str)) {
        if self.annotations.len() < self.len() {
            self.annotations.resize(self.len(), Annotation::default());
        }
        let start = self.ends.get(index.wrapping_sub(1)).map_or(0, |ends| ends.key);
        match (self.ends.get(index), self.annotations.get_mut(index)) {
            (Some(ends), Some(annotation)) => {
                change(annotation, self.keys.get(start..ends.key).unwrap_or_default())
            }
            _ => self.annotations.resize(self.ends.len() + 1, Annotation::PREMATURE),
        }
    }

    /// Takes over the idempotency keys and delivery times of the batch from whose [`views`](Self::views) this one was
    /// built.
    #[doc(hidden)]
    pub fn copy_annotations_from(&mut self, original: &RecordBatch) {
        self.copy_annotations_at(original, 0..self.len());
    }

    /// Takes over the annotations of the records at `positions`, which must be ascending.
    pub(crate) fn copy_annotations_at(
        &mut self,
        original: &RecordBatch,
        positions: impl Iterator<Item = usize>,
    ) {
        self.annotations =
            positions.map_while(|position| original.annotations.get(position).copied()).collect();
    }

    /// Lets `edit` change the attributes of each record.
    #[cfg(feature = "opentelemetry")]
    pub(crate) fn edit_attributes(&mut self, mut edit: impl FnMut(&mut Vec<(String, String)>)) {
        let mut before = std::mem::take(&mut self.attributes).into_iter().peekable();
        self.attribute_bytes = 0;
        for index in 0..self.len() {
            let mut pairs = before.next_if(|(at, _)| *at == index).unwrap_or_default().1;
            edit(&mut pairs);
            self.attribute_bytes += pairs.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>();
            self.attributes.push((index, pairs));
        }
    }

    /// Copies the records at `positions`, which must be ascending.
    pub(crate) fn select(&self, positions: &[usize]) -> RecordBatch {
        let mut selected = RecordBatch::default();
        let mut wanted = positions.iter().peekable();
        for (position, view) in self.views().enumerate() {
            if wanted.next_if_eq(&&position).is_some() {
                selected.push_view(view);
            }
        }
        selected.copy_annotations_at(self, positions.iter().copied());
        selected
    }

    /// Returns the number of records.
    pub fn len(&self) -> usize {
        self.ends.len()
    }

    /// Returns whether the batch has no records.
    pub fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }

    /// Returns the total size of the payloads in bytes.
    pub fn payload_bytes(&self) -> usize {
        self.payloads.len()
    }

    /// Returns the size in bytes that counts towards flow control: payloads, keys and attributes.
    pub fn flow_bytes(&self) -> usize {
        self.payloads.len() + self.keys.len() + self.attribute_bytes
    }

    /// Returns all records in order, without the idempotency keys and delivery times that were set by index.
    pub fn views(&self) -> impl Iterator<Item = RecordView<'_>> {
        let mut attributes = self.attributes.iter().peekable();
        let mut payload_start = 0;
        let mut key_start = 0;
        self.ends.iter().enumerate().map(move |(index, ends)| {
            let payload = slice(&self.payloads, payload_start..ends.payload);
            let key = self.keys.get(key_start..ends.key).unwrap_or_default();
            (payload_start, key_start) = (ends.payload, ends.key);
            let attributes = match attributes.peek() {
                Some((at, pairs)) if *at == index => {
                    attributes.next();
                    pairs.as_slice()
                }
                _ => &[],
            };
            RecordView { key, payload, kind: ends.kind, attributes }
        })
    }
}

fn slice(bytes: &[u8], range: Range<usize>) -> &[u8] {
    bytes.get(range).unwrap_or_default()
}

impl<'a> FromIterator<&'a Record> for RecordBatch {
    fn from_iter<I: IntoIterator<Item = &'a Record>>(records: I) -> Self {
        let mut batch = RecordBatch::default();
        for record in records {
            batch.push_record(record);
        }
        batch
    }
}

impl FromIterator<Record> for RecordBatch {
    fn from_iter<I: IntoIterator<Item = Record>>(records: I) -> Self {
        let mut batch = RecordBatch::default();
        records.into_iter().for_each(|record| batch.push_record(&record));
        batch
    }
}

impl<'a> FromIterator<RecordView<'a>> for RecordBatch {
    fn from_iter<I: IntoIterator<Item = RecordView<'a>>>(records: I) -> Self {
        let mut batch = RecordBatch::default();
        records.into_iter().for_each(|record| batch.push_view(record));
        batch
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_come_out_as_they_went_in() {
        let records = [
            Record::raw("one").with_key("ключ"),
            Record::raw(""),
            Record::raw("three").with_attribute("a", "b").with_attribute("c", ""),
            Record::hrecord_json(r#"{"x":1}"#).unwrap().with_key("k").with_attribute("d", "e"),
            Record::raw("last"),
        ];
        let batch: RecordBatch = records.iter().collect();
        assert_eq!(batch.len(), records.len());
        let back: Vec<Record> = batch
            .views()
            .map(|view| Record {
                key: view.key.to_owned(),
                payload: view.payload.to_vec().into(),
                kind: view.kind,
                attributes: view.attributes.to_vec(),
            })
            .collect();
        assert_eq!(back, records);
        assert_eq!(batch.flow_bytes(), batch.views().map(|view| view.flow_bytes()).sum::<usize>());
        let expected: RecordBatch = [&records[1], &records[2], &records[4]].into_iter().collect();
        let selected = batch.select(&[1, 2, 4]);
        assert_eq!(format!("{selected:?}"), format!("{expected:?}"));
        assert_eq!(batch.payload_bytes(), records.iter().map(|r| r.payload.len()).sum::<usize>());
    }
}
