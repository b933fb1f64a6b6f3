//! Zero-copy access to a received batch: one buffer, and the location of each record in it.

mod segments;

use super::{PayloadKind, ReceivedRecord, RecordId, codec};
use bytes::Bytes;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use segments::Segments;
use std::ops::Range;
use std::sync::Arc;

/// The records of a received batch in a single buffer.
///
/// A binding takes over the whole buffer and creates a record object only when the application accesses it.
///
/// ```no_run
/// # fn example(batch: hstreamdb::ReceivedBatch) -> hstreamdb::Result<()> {
/// let content = batch.content()?;
/// let buffer = content.bytes();
/// for record in content.records() {
///     println!("{}: {} bytes", content.key_of(record), buffer[record.payload()].len());
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct BatchContent {
    bytes: Bytes,
    /// Replaces `bytes` in a merged batch.
    segments: Option<Arc<Segments>>,
    records: Vec<RecordLocation>,
    /// Name-value pairs. Those of one record are contiguous.
    attributes: Vec<[Part; 2]>,
}

/// The location of a record's parts in the buffer of its [`BatchContent`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct RecordLocation {
    payload: Part,
    key: Part,
    /// A range in `BatchContent::attributes`.
    attributes: Part,
    kind: PayloadKind,
}

/// A compact range of indexes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct Part {
    start: u32,
    end: u32,
}

impl Part {
    fn range(self) -> Range<usize> {
        self.start as usize..self.end as usize
    }
}

impl RecordLocation {
    /// Returns the byte range of the payload.
    pub fn payload(&self) -> Range<usize> {
        self.payload.range()
    }

    /// Returns the byte range of the UTF-8 key. It is empty if the record has no key.
    pub fn key(&self) -> Range<usize> {
        self.key.range()
    }

    /// Returns the kind of the payload.
    pub fn kind(&self) -> PayloadKind {
        self.kind
    }

    /// Returns whether the record has attributes.
    pub fn has_attributes(&self) -> bool {
        self.attributes.start < self.attributes.end
    }
}

impl BatchContent {
    /// Returns the whole decompressed batch, including the protobuf framing between the records' parts.
    ///
    /// If batch limits have merged several batches, the first call copies them. [`payload_of`](Self::payload_of) never
    /// copies.
    pub fn bytes(&self) -> &Bytes {
        self.segments.as_ref().map_or(&self.bytes, |segments| segments.contiguous())
    }

    /// Returns the length of [`bytes`](Self::bytes).
    #[doc(hidden)]
    pub fn size(&self) -> usize {
        self.segments.as_ref().map_or(self.bytes.len(), |segments| segments.size())
    }

    /// Returns [`bytes`](Self::bytes) in pieces, without copying them.
    #[doc(hidden)]
    pub fn buffers(&self) -> impl Iterator<Item = &Bytes> {
        std::iter::once(&self.bytes).chain(self.segments.iter().flat_map(|segments| segments.buffers()))
    }

    /// Returns the payload of a record.
    #[inline]
    pub fn payload_of(&self, record: &RecordLocation) -> &[u8] {
        self.slice(record.payload())
    }

    /// Returns the key or the payload at `range`.
    #[doc(hidden)]
    #[inline]
    pub fn slice(&self, range: Range<usize>) -> &[u8] {
        let (buffer, range) = self.find(range);
        buffer.get(range).unwrap_or_default()
    }

    #[inline]
    fn find(&self, range: Range<usize>) -> (&Bytes, Range<usize>) {
        match &self.segments {
            None => (&self.bytes, range),
            Some(segments) => segments.find(range).unwrap_or((&self.bytes, 0..0)),
        }
    }

    /// Returns one location for each id of the batch, in the order of the ids.
    pub fn records(&self) -> &[RecordLocation] {
        &self.records
    }

    /// Returns the key of a record, or an empty string if it has none.
    pub fn key_of(&self, record: &RecordLocation) -> &str {
        self.text(record.key)
    }

    /// Returns the attributes of a record, ordered by name.
    pub fn attributes_of(&self, record: &RecordLocation) -> impl ExactSizeIterator<Item = (&str, &str)> {
        self.pairs_of(record).iter().map(|[name, value]| (self.text(*name), self.text(*value)))
    }

    fn pairs_of(&self, record: &RecordLocation) -> &[[Part; 2]] {
        self.attributes.get(record.attributes.range()).unwrap_or_default()
    }

    #[inline]
    fn text(&self, part: Part) -> &str {
        if part.start == part.end {
            return "";
        }
        // The UTF-8 was validated during parsing.
        std::str::from_utf8(self.slice(part.range())).unwrap_or_default()
    }

    /// Creates owned records whose payloads share the buffer.
    pub(super) fn to_records(&self, ids: &[RecordId], publish_time_ms: i64) -> Vec<ReceivedRecord> {
        ids.iter()
            .zip(&self.records)
            .map(|(id, location)| self.to_record(*id, location, publish_time_ms))
            .collect()
    }

    #[inline]
    pub(super) fn to_record(
        &self,
        id: RecordId,
        location: &RecordLocation,
        publish_time_ms: i64,
    ) -> ReceivedRecord {
        let (buffer, payload) = self.find(location.payload());
        ReceivedRecord {
            id,
            key: self.key_of(location).to_owned(),
            attributes: if location.has_attributes() {
                self.attributes_of(location)
                    .map(|(name, value)| (name.to_owned(), value.to_owned()))
                    .collect()
            } else {
                Vec::new()
            },
            publish_time_ms,
            kind: location.kind,
            payload: buffer.slice(payload),
        }
    }

    /// Returns the content of the records at `positions`, in the same buffer.
    pub(super) fn at(&self, positions: &[usize]) -> Self {
        let records = positions.iter().filter_map(|position| self.records.get(*position).copied()).collect();
        BatchContent {
            bytes: self.bytes.clone(),
            segments: self.segments.clone(),
            records,
            attributes: self.attributes.clone(),
        }
    }

    /// Finds the records in decompressed content: an encoded `BatchHStreamRecords` with about `expected` records.
    ///
    /// # Errors
    /// A description of the malformed part.
    pub(super) fn new(bytes: Bytes, expected: usize) -> Result<Self, String> {
        let end = u32::try_from(bytes.len()).map_err(|_| "it is larger than 4 GiB".to_owned())?;
        // A record takes at least two bytes.
        let records = Vec::with_capacity(expected.min(bytes.len() / 2));
        let mut content =
            BatchContent { bytes: Bytes::new(), segments: None, records, attributes: Vec::new() };
        let mut fields = Fields { bytes: &bytes, rest: Part { start: 0, end } };
        loop {
            while let Some(record) = fields.next_plain_record() {
                content.records.push(record);
            }
            let Some((number, field)) = fields.next().map_err(|reason| format!("{reason} in the batch"))?
            else {
                break;
            };
            if number == codec::BATCH_RECORDS {
                let index = content.records.len();
                let record = field.part().and_then(|record| content.locate(&bytes, record));
                let record = record.map_err(|reason| format!("record {index}: {reason}"))?;
                content.records.push(record);
            }
        }
        content.bytes = bytes;
        Ok(content)
    }

    /// Keeps only the records at the batch indexes of `ids`.
    ///
    /// # Errors
    /// The first index that is out of range.
    pub(super) fn select(&mut self, ids: &[RecordId]) -> Result<(), u32> {
        let record = |id: &RecordId| self.records.get(id.batch_index as usize).copied().ok_or(id.batch_index);
        self.records = ids.iter().map(record).collect::<Result<_, _>>()?;
        Ok(())
    }

    fn locate(&mut self, bytes: &[u8], record: Part) -> Result<RecordLocation, &'static str> {
        let mut location = RecordLocation { kind: PayloadKind::HRecord, ..RecordLocation::default() };
        let first = self.attributes.len();
        let mut fields = Fields { bytes, rest: record };
        while let Some((number, field)) = fields.next()? {
            match number {
                codec::RECORD_HEADER => self.read_header(bytes, field.part()?, &mut location)?,
                codec::RECORD_PAYLOAD => location.payload = field.part()?,
                _ => {}
            }
        }
        if self.attributes.len() > first {
            location.attributes = self.sort_attributes(bytes, first);
        }
        Ok(location)
    }

    fn read_header(
        &mut self,
        bytes: &[u8],
        header: Part,
        location: &mut RecordLocation,
    ) -> Result<(), &'static str> {
        let mut fields = Fields { bytes, rest: header };
        while let Some((number, field)) = fields.next()? {
            match number {
                codec::HEADER_FLAG => {
                    // Protobuf reads an enum as 32 bits.
                    let is_raw = field.number()? as u32 == codec::FLAG_RAW as u32;
                    location.kind = if is_raw { PayloadKind::Raw } else { PayloadKind::HRecord };
                }
                codec::HEADER_KEY => location.key = field.text(bytes)?,
                codec::HEADER_ATTRIBUTES => {
                    let mut pair = [Part::default(); 2];
                    let mut fields = Fields { bytes, rest: field.part()? };
                    while let Some((number, field)) = fields.next()? {
                        match number {
                            codec::ENTRY_KEY => pair[0] = field.text(bytes)?,
                            codec::ENTRY_VALUE => pair[1] = field.text(bytes)?,
                            _ => {}
                        }
                    }
                    self.attributes.push(pair);
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Sorts the attributes from index `first` by name. If a name repeats, the last value wins.
    fn sort_attributes(&mut self, bytes: &[u8], first: usize) -> Part {
        let name = |pair: &[Part; 2]| bytes.get(pair[0].range()).unwrap_or_default();
        let mut of_record = self.attributes.split_off(first);
        of_record.reverse();
        // The sort is stable, so after the reversal the last duplicate comes first.
        of_record.sort_by(|one, other| name(one).cmp(name(other)));
        of_record.dedup_by(|later, earlier| name(later) == name(earlier));
        self.attributes.append(&mut of_record);
        // Each attribute occupies part of a buffer below 4 GiB, so the count fits.
        Part { start: first as u32, end: self.attributes.len() as u32 }
    }
}

/// A cursor over the fields of a protobuf message.
struct Fields<'a> {
    bytes: &'a [u8],
    rest: Part,
}

enum Field {
    Part(Part),
    Number(u64),
    Other,
}

impl Fields<'_> {
    /// Takes the next record if it has the usual form: an ASCII key, no attributes, fields in order, and less than
    /// 16 KiB. Otherwise it consumes nothing, and the general parser reads or rejects the record.
    #[inline]
    fn next_plain_record(&mut self) -> Option<RecordLocation> {
        let mut batch = Fields { ..*self };
        let mut record = Fields { rest: batch.take_short(codec::BATCH_RECORDS)?, ..*self };
        let mut header = Fields { rest: record.take_short(codec::RECORD_HEADER)?, ..*self };
        let mut location = RecordLocation { kind: PayloadKind::HRecord, ..RecordLocation::default() };
        if self.bytes.get(header.rest.range())?.starts_with(&codec::RAW_FLAG_FIELD) {
            location.kind = PayloadKind::Raw;
            header.rest.start += codec::RAW_FLAG_FIELD.len() as u32;
        }
        if let Some(key) = header.take_short(codec::HEADER_KEY) {
            location.key = self.bytes.get(key.range())?.is_ascii().then_some(key)?;
        }
        location.payload = record.take_short(codec::RECORD_PAYLOAD)?;
        if header.rest.start != header.rest.end || record.rest.start != record.rest.end {
            return None;
        }
        self.rest = batch.rest;
        Some(location)
    }

    /// Takes the next field if it has this number and a length of one or two bytes.
    #[inline]
    fn take_short(&mut self, number: u32) -> Option<Part> {
        let (key, prefix, length) = match *self.bytes.get(self.rest.range())? {
            [key, low @ 0..0x80, ..] => (key, 2, u32::from(low)),
            [key, low, high @ 0..0x80, ..] => (key, 3, u32::from(low & 0x7f) | (u32::from(high) << 7)),
            _ => return None,
        };
        let start = self.rest.start + prefix;
        if key != codec::field_key(number, WireType::LengthDelimited) || length > self.rest.end - start {
            return None;
        }
        self.rest.start = start + length;
        Some(Part { start, end: self.rest.start })
    }

    fn next(&mut self) -> Result<Option<(u32, Field)>, &'static str> {
        let mut rest = self.bytes.get(self.rest.range()).unwrap_or_default();
        if rest.is_empty() {
            return Ok(None);
        }
        let (number, wire_type) = decode_key(&mut rest).map_err(|_| "no field key")?;
        let field = match wire_type {
            WireType::LengthDelimited => {
                let length = decode_varint(&mut rest).map_err(|_| "no length")?;
                let (_, behind) = usize::try_from(length)
                    .ok()
                    .and_then(|length| rest.split_at_checked(length))
                    .ok_or("a field ends beyond its message")?;
                let start = self.rest.end - rest.len() as u32;
                rest = behind;
                Field::Part(Part { start, end: self.rest.end - rest.len() as u32 })
            }
            WireType::Varint => Field::Number(decode_varint(&mut rest).map_err(|_| "no number")?),
            _ => {
                skip_field(wire_type, number, &mut rest, DecodeContext::default()).map_err(|_| "no field")?;
                Field::Other
            }
        };
        self.rest.start = self.rest.end - rest.len() as u32;
        Ok(Some((number, field)))
    }
}

impl Field {
    fn part(self) -> Result<Part, &'static str> {
        match self {
            Field::Part(part) => Ok(part),
            _ => Err("a field has the wrong wire type"),
        }
    }

    fn number(self) -> Result<u64, &'static str> {
        match self {
            Field::Number(number) => Ok(number),
            _ => Err("a field has the wrong wire type"),
        }
    }

    fn text(self, bytes: &[u8]) -> Result<Part, &'static str> {
        let part = self.part()?;
        match std::str::from_utf8(bytes.get(part.range()).unwrap_or_default()) {
            Ok(_) => Ok(part),
            Err(_) => Err("a string is not UTF-8"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hstreamdb_proto::api::{BatchHStreamRecords, HStreamRecord, HStreamRecordHeader};
    use proptest::prelude::*;
    use prost::Message as _;

    type Plain = (String, Vec<u8>, bool, Vec<(String, String)>);

    fn found(content: &BatchContent) -> Vec<Plain> {
        let plain = |location: &RecordLocation| {
            let attributes = content.attributes_of(location).map(|(name, value)| (name.into(), value.into()));
            let payload = content.bytes()[location.payload()].to_vec();
            (
                content.key_of(location).into(),
                payload,
                location.kind() == PayloadKind::Raw,
                attributes.collect(),
            )
        };
        content.records().iter().map(plain).collect()
    }

    /// Decodes the same bytes with prost, as the reference.
    fn expected(bytes: &[u8]) -> Option<Vec<Plain>> {
        let plain = |record: HStreamRecord| {
            let header = record.header.unwrap_or_default();
            let mut attributes: Vec<_> = header.attributes.into_iter().collect();
            attributes.sort();
            (header.key, record.payload.to_vec(), header.flag == 1, attributes)
        };
        let batch = BatchHStreamRecords::decode(bytes).ok()?;
        Some(batch.records.into_iter().map(plain).collect())
    }

    fn record(key: &str, payload: &'static [u8], attributes: &[(&str, &str)]) -> Vec<u8> {
        let attributes = attributes.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect();
        let header = HStreamRecordHeader { flag: 1, attributes, key: key.into() };
        HStreamRecord { header: Some(header), payload: Bytes::from_static(payload) }.encode_to_vec()
    }

    fn batch_of(record: &[u8]) -> Vec<u8> {
        let mut batch = vec![0x0a, u8::try_from(record.len()).unwrap()];
        batch.extend(record);
        batch
    }

    #[test]
    fn duplicate_field_keeps_the_last_value_and_merges_attributes() {
        let mut twice = record("first", b"one", &[("b", "1"), ("a", "1")]);
        twice.extend(record("second", b"two", &[("c", ""), ("a", "2")]));
        // Unknown fields, as a later version might add.
        twice.extend([0x7a, 2, 1, 1, 0x78, 5]);
        let bytes = batch_of(&twice);
        let content = BatchContent::new(bytes.clone().into(), 1).unwrap();
        let attributes = [("a", "2"), ("b", "1"), ("c", "")].map(|(name, value)| (name.into(), value.into()));
        assert_eq!(found(&content), [("second".into(), b"two".to_vec(), true, attributes.to_vec())]);
        assert_eq!(Some(found(&content)), expected(&bytes));
        assert!(content.records()[0].has_attributes());
    }

    #[test]
    fn decode_errors_name_the_record_and_reason() {
        let cases: [(&[u8], &str); 4] = [
            (&[0x12, 9], "record 0: a field ends beyond its message"),
            (&[0x0a, 3, 0x1a, 1, 0xff], "record 0: a string is not UTF-8"),
            (&[0x10, 1], "record 0: a field has the wrong wire type"),
            (&[0xff], "record 0: no field key"),
        ];
        for (record, reason) in cases {
            let bytes = batch_of(record);
            assert_eq!(expected(&bytes), None);
            let error = BatchContent::new(bytes.into(), 1).unwrap_err();
            assert_eq!(error, reason);
        }
    }

    #[test]
    fn the_records_of_a_batch_are_located_with_one_allocation() {
        let bytes = Bytes::from(batch_of(&record("key", b"payload", &[])).repeat(5000));
        let (content, allocations) = crate::allocations::count(|| BatchContent::new(bytes, 5000).unwrap());
        assert_eq!((content.records().len(), allocations), (5000, 1));
    }

    #[test]
    fn plain_records_are_written_and_read_as_a_protobuf_library_does_at_every_length_boundary() {
        for length in (1..140).chain(16_360..16_400) {
            let (key, payload) = ("k".repeat(length % 135), vec![7; length]);
            let view = crate::record::RecordView::raw(&key, &payload);
            let mut encoder = codec::BatchEncoder::default();
            encoder.push(&view, codec::RecordLayout::of(&view));
            let bytes = encoder.finish(hstreamdb_proto::api::CompressionType::None, None).unwrap().payload;
            assert_eq!(BatchHStreamRecords::decode(bytes.clone()).unwrap().encode_to_vec(), bytes);
            let mut fields = Fields { bytes: &bytes, rest: Part { start: 0, end: bytes.len() as u32 } };
            assert_eq!(fields.next_plain_record().is_some(), bytes.len() < 3 + 0x4000, "{length}");
            assert_eq!(found(&BatchContent::new(bytes, 1).unwrap()), [(key, payload, true, Vec::new())]);
        }
    }

    #[test]
    fn single_byte_changes_decode_like_prost() {
        let intact = [batch_of(&record("k", b"ab", &[])), batch_of(&record("", b"c", &[]))].concat();
        for (at, byte) in (0..intact.len()).flat_map(|at| (0..=u8::MAX).map(move |byte| (at, byte))) {
            let mut bytes = intact.clone();
            bytes[at] = byte;
            let content = BatchContent::new(bytes.clone().into(), 2).ok();
            assert_eq!(content.as_ref().map(found), expected(&bytes), "{byte} at {at}");
        }
    }

    proptest! {
        #[test]
        fn mutated_batches_decode_like_prost(
            records in prop::collection::vec(
                (".{0,9}", prop::collection::vec(any::<u8>(), 0..20), 0..3, prop::collection::hash_map(".{0,2}", ".{0,9}", 0..4)),
                0..5,
            ),
            changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..3),
        ) {
            let record = |(key, payload, flag, attributes): (String, Vec<u8>, i32, _)| HStreamRecord {
                header: Some(HStreamRecordHeader { flag, attributes, key }),
                payload: payload.into(),
            };
            let batch = BatchHStreamRecords { records: records.into_iter().map(record).collect() };
            let mut bytes = batch.encode_to_vec();
            for (location, byte) in changes.into_iter().filter(|_| !bytes.is_empty()).collect::<Vec<_>>() {
                let at = location.index(bytes.len());
                bytes[at] = byte;
            }
            let content = BatchContent::new(bytes.clone().into(), 1).ok();
            prop_assert_eq!(content.as_ref().map(found), expected(&bytes));
        }
    }
}
