//! Stores the rows of one side in order of arrival. It is also the queue of the rows that have not been joined yet.
//!
//! A segment holds consecutive rows of one step. It is one allocation and one state entry, and is removed as a whole.

use super::keys::KeyHasher;
use super::row::Row;
use super::stored::{MARKS, SEGMENT};
use crate::state::changes::Changes;
use crate::state::state_codec::{signed, write_signed};
use hashbrown::HashMap;
use hstream_query::part_of;

/// The index of a row in its segment has one byte.
const MAX_SEGMENT_ROWS: usize = if cfg!(test) { 10 } else { 256 };
/// A segment ends once it has this size.
const MAX_SEGMENT_BYTES: usize = 64 << 10;

/// The number of a segment, followed by one byte for the index of a row. Later rows have larger addresses.
pub(super) type Address = u64;

pub(super) fn address(segment: u64, index: u8) -> Address {
    segment << 8 | u64::from(index)
}

fn split(address: Address) -> (u64, usize) {
    (address >> 8, usize::from(address as u8))
}

/// Consecutive rows.
#[derive(Debug, Default)]
pub(super) struct Segment {
    bytes: Vec<u8>,
    /// The hash of each row's key, and the row's offset.
    rows: Vec<(u64, usize)>,
    /// A row is marked once it has had a result, or a match that rules one out.
    marks: [u8; 32],
    is_stored: bool,
    has_stored_marks: bool,
    is_changed: bool,
}

impl Segment {
    /// Returns the index, the hash and the content of each row.
    pub(super) fn rows(&self) -> impl Iterator<Item = (u8, u64, Row<'_>)> {
        let rows = self.rows.iter().zip(0..=u8::MAX);
        rows.map(|((hash, start), index)| (index, *hash, Row::at(&self.bytes[*start..])))
    }

    pub(super) fn is_marked(&self, index: u8) -> bool {
        self.marks[usize::from(index / 8)] >> (index % 8) & 1 == 1
    }

    fn stored_marks(&self) -> Option<&[u8]> {
        self.marks.iter().rposition(|byte| *byte != 0).map(|last| &self.marks[..=last])
    }

    fn held_bytes(&self) -> usize {
        self.bytes.len() + self.rows.len() * size_of::<(u64, usize)>() + 2 * size_of::<Segment>()
    }
}

/// The rows of one side.
#[derive(Debug)]
pub(super) struct Log {
    side: u8,
    segments: HashMap<u64, Segment>,
    /// The segment that receives rows. Its buffers are reused within a step.
    open: Segment,
    /// Its number.
    next: u64,
    /// The earliest and the latest time in it.
    span: (i64, i64),
    /// Limits the span, so that a row with a distant time does not keep other rows from expiring.
    max_span: i64,
    /// The first pending row.
    head: Address,
    /// The segments that are new or have new marks.
    changed: Vec<u64>,
    /// The state entries of removed segments.
    removed: Vec<[u8; 10]>,
    bytes: usize,
}

impl Log {
    pub(super) fn new(side: usize, max_span: i64) -> Log {
        Log {
            side: side as u8,
            segments: HashMap::new(),
            open: Segment::default(),
            next: 0,
            span: (0, 0),
            max_span,
            head: 0,
            changed: Vec::new(),
            removed: Vec::new(),
            bytes: 0,
        }
    }

    /// Adds a pending row. It is visible after [`Log::seal`].
    #[inline]
    pub(super) fn push(&mut self, hash: u64, row: &Row<'_>) {
        self.span = (self.span.0.min(row.time), self.span.1.max(row.time));
        if self.open.rows.len() == MAX_SEGMENT_ROWS
            || self.open.bytes.len() >= MAX_SEGMENT_BYTES
            || self.span.1.saturating_sub(self.span.0) > self.max_span
        {
            self.seal();
        }
        if self.open.rows.is_empty() {
            self.span = (row.time, row.time);
        }
        self.open.rows.push((hash, self.open.bytes.len()));
        row.write(&mut self.open.bytes);
    }

    /// Ends the open segment.
    pub(super) fn seal(&mut self) {
        if self.open.rows.is_empty() {
            return;
        }
        let bytes = self.open.bytes.clone();
        let rows = self.open.rows.clone();
        let segment = Segment { bytes, rows, is_changed: true, ..Segment::default() };
        self.open.bytes.clear();
        self.open.rows.clear();
        self.bytes += segment.held_bytes();
        self.segments.insert(self.next, segment);
        self.changed.push(self.next);
        self.next += 1;
    }

    pub(super) fn is_empty(&self) -> bool {
        self.segments.is_empty()
    }

    pub(super) fn has_pending(&self) -> bool {
        self.head < address(self.next, 0)
    }

    /// The address of the first pending row.
    pub(super) fn head(&self) -> Address {
        self.head
    }

    /// Returns the hash and the content of a row.
    #[inline(always)]
    pub(super) fn get(&self, address: Address) -> Option<(u64, Row<'_>)> {
        let (number, index) = split(address);
        let segment = self.segments.get(&number)?;
        let (hash, start) = segment.rows.get(index)?;
        Some((*hash, Row::at(&segment.bytes[*start..])))
    }

    /// Moves past the first pending row. Returns the number of its segment if it was the last row there.
    #[inline]
    pub(super) fn advance(&mut self) -> Option<u64> {
        let (number, index) = split(self.head);
        let is_last = self.segments.get(&number).is_none_or(|segment| index + 1 >= segment.rows.len());
        self.head = if is_last { address(number + 1, 0) } else { self.head + 1 };
        is_last.then_some(number)
    }

    /// Like [`Log::advance`], for a log that keeps only pending rows.
    #[inline]
    pub(super) fn pop(&mut self) {
        if let Some(number) = self.advance() {
            self.remove(number);
        }
    }

    /// Marks a row, and returns whether the mark is new.
    #[inline]
    pub(super) fn mark(&mut self, address: Address) -> bool {
        let (number, index) = split(address);
        let Some(segment) = self.segments.get_mut(&number).filter(|segment| !segment.is_marked(index as u8))
        else {
            return false;
        };
        segment.marks[index / 8] |= 1 << (index % 8);
        if !std::mem::replace(&mut segment.is_changed, true) {
            self.changed.push(number);
        }
        true
    }

    pub(super) fn segment(&self, number: u64) -> Option<&Segment> {
        self.segments.get(&number)
    }

    /// The numbers of all segments, in order.
    pub(super) fn numbers(&self) -> Vec<u64> {
        let mut numbers: Vec<u64> = self.segments.keys().copied().collect();
        numbers.sort_unstable();
        numbers
    }

    pub(super) fn remove(&mut self, number: u64) -> Option<Segment> {
        let segment = self.segments.remove(&number)?;
        self.bytes -= segment.held_bytes();
        for (kind, is_stored) in [(SEGMENT, segment.is_stored), (MARKS, segment.has_stored_marks)] {
            self.removed.extend(is_stored.then(|| key(kind, self.side, number)));
        }
        Some(segment)
    }

    pub(super) fn held_bytes(&self) -> usize {
        self.bytes
    }
}

/// Storing and restoring.
impl Log {
    /// Journals the changes of a step. A segment that the step has added and removed causes none.
    pub(super) fn save(&mut self, changes: &mut Changes) {
        self.free_buffers();
        self.removed.drain(..).for_each(|key| changes.remove(|out| out.extend(key)));
        for number in self.changed.drain(..) {
            let Some(segment) = self.segments.get_mut(&number) else { continue };
            let mut set = |kind, value: &[u8]| {
                changes
                    .set(|out| out.extend(key(kind, self.side, number)), |out| out.extend_from_slice(value));
            };
            if !segment.is_stored {
                set(SEGMENT, &segment.bytes);
            }
            if let Some(marks) = segment.stored_marks() {
                set(MARKS, marks);
                segment.has_stored_marks = true;
            }
            (segment.is_stored, segment.is_changed) = (true, false);
        }
    }

    /// Replaces [`Log::save`] in a query without a journal.
    pub(super) fn discard_changes(&mut self) {
        self.free_buffers();
        self.changed.clear();
    }

    fn free_buffers(&mut self) {
        self.open.bytes.shrink_to_fit();
        self.open.rows.shrink_to_fit();
    }

    pub(super) fn write_position(&self, out: &mut Vec<u8>) {
        write_signed(out, self.next.cast_signed());
        write_signed(out, self.head.cast_signed());
    }

    pub(super) fn restore_position(&mut self, rest: &mut &[u8]) -> Option<()> {
        (self.next, self.head) = (signed(rest)?.try_into().ok()?, signed(rest)?.try_into().ok()?);
        Some(())
    }

    /// Restores an entry. `number` is the end of its key. Returns `None` if the entry is malformed.
    pub(super) fn restore(
        &mut self,
        kind: u8,
        number: &[u8],
        value: &[u8],
        hasher: &KeyHasher,
    ) -> Option<()> {
        let number =
            Some(u64::from_be_bytes(number.try_into().ok()?)).filter(|number| *number < self.next)?;
        if kind == MARKS {
            let segment = self.segments.get_mut(&number)?;
            segment.marks.get_mut(..value.len())?.copy_from_slice(value);
            segment.has_stored_marks = true;
            return Some(());
        }
        let mut rest = value;
        let mut rows = Vec::new();
        while !rest.is_empty() {
            let start = value.len() - rest.len();
            rows.push((hasher.hash(Row::read(&mut rest)?.key)?, start));
        }
        rows.shrink_to_fit();
        let is_valid = kind == SEGMENT && (1..=256).contains(&rows.len());
        let segment = is_valid.then(|| Segment {
            bytes: value.to_vec(),
            rows,
            is_stored: true,
            ..Segment::default()
        })?;
        self.bytes += segment.held_bytes();
        self.segments.insert(number, segment);
        Some(())
    }

    pub(super) fn part(&self, part: u32, each: &mut dyn FnMut(&[u8], &[u8])) {
        for (number, segment) in &self.segments {
            for (kind, value) in [(SEGMENT, Some(&segment.bytes[..])), (MARKS, segment.stored_marks())] {
                let key = key(kind, self.side, *number);
                if let Some(value) = value.filter(|_| part_of(&key) == part) {
                    each(&key, value);
                }
            }
        }
    }
}

fn key(kind: u8, side: u8, number: u64) -> [u8; 10] {
    let mut key = [kind, side, 0, 0, 0, 0, 0, 0, 0, 0];
    key[2..].copy_from_slice(&number.to_be_bytes());
    key
}
