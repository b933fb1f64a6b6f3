//! The buffers of a merged batch, addressed as if they were one.

use super::{BatchContent, Part, RecordLocation};
use bytes::Bytes;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

#[derive(Debug, Default)]
pub(super) struct Segments {
    /// Each buffer, after its offset.
    buffers: Vec<(usize, Bytes)>,
    contiguous: OnceLock<Bytes>,
}

impl Segments {
    pub fn size(&self) -> usize {
        self.buffers.last().map_or(0, |(offset, buffer)| offset + buffer.len())
    }

    fn push(&mut self, buffer: Bytes) {
        self.buffers.push((self.size(), buffer));
    }

    pub fn buffers(&self) -> impl Iterator<Item = &Bytes> {
        self.buffers.iter().map(|(_, buffer)| buffer)
    }

    /// Returns the buffer in which `range` begins, and the range within that buffer.
    pub fn find(&self, range: Range<usize>) -> Option<(&Bytes, Range<usize>)> {
        let next = self.buffers.partition_point(|(offset, _)| *offset <= range.start);
        let (offset, buffer) = self.buffers.get(next.checked_sub(1)?)?;
        Some((buffer, range.start - offset..range.end - offset))
    }

    /// Returns all bytes in one buffer. If there are several, the first call copies them.
    pub fn contiguous(&self) -> &Bytes {
        match &self.buffers[..] {
            [(_, only)] => only,
            _ => self
                .contiguous
                .get_or_init(|| self.buffers().map(|buffer| &buffer[..]).collect::<Vec<_>>().concat().into()),
        }
    }
}

impl BatchContent {
    /// Returns the records at some positions of several contents, whose buffers it shares. These are not merged
    /// themselves, and are together smaller than 4 GiB.
    pub(in crate::record) fn merge(sources: &[(&BatchContent, Range<usize>)]) -> Self {
        let mut segments = Segments::default();
        let mut attributes = Vec::new();
        let mut records = Vec::with_capacity(sources.iter().map(|(_, positions)| positions.len()).sum());
        for (source, positions) in sources {
            let chosen = source.records.get(positions.clone()).unwrap_or_default();
            let span = source.span_of(chosen);
            let offset = segments.size() as u32;
            let moved = |part: Part| match part.start < part.end {
                true => Part { start: part.start - span.start + offset, end: part.end - span.start + offset },
                false => Part::default(),
            };
            for record in chosen {
                let start = attributes.len() as u32;
                attributes.extend(source.pairs_of(record).iter().map(|pair| pair.map(moved)));
                records.push(RecordLocation {
                    payload: moved(record.payload),
                    key: moved(record.key),
                    attributes: Part { start, end: attributes.len() as u32 },
                    kind: record.kind,
                });
            }
            segments.push(source.bytes().slice(span.range()));
        }
        BatchContent { bytes: Bytes::new(), segments: Some(Arc::new(segments)), records, attributes }
    }

    /// Returns the smallest part of the buffer that holds these records.
    fn span_of(&self, records: &[RecordLocation]) -> Part {
        records
            .iter()
            .flat_map(|record| {
                self.pairs_of(record).as_flattened().iter().copied().chain([record.key, record.payload])
            })
            .filter(|part| part.start < part.end)
            .reduce(|span, part| Part { start: span.start.min(part.start), end: span.end.max(part.end) })
            .unwrap_or_default()
    }
}
