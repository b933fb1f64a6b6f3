//! Writes a `Struct` with the same bytes as `prost`: fields sorted by name, and empty names omitted.

use super::labels::encoded_label_refusal;
use hstreamdb_proto::structure::MAX_DEPTH;
use hstreamdb_proto::structure::wire::tag::{
    BOOL, ENTRY_VALUE, FIRST_FIELD, LIST, NULL, NUMBER, OBJECT, TEXT,
};
use std::ops::Range;

/// A reusable encoder for the payload of an HRecord.
///
/// The caller passes one object with finite numbers, and checks [`can_nest`](Self::can_nest). If a name repeats, its
/// last value wins. Replace the encoder if an object is abandoned before its end.
#[derive(Debug, Default)]
pub struct StructEncoder {
    bytes: Vec<u8>,
    /// The open objects and lists, outermost first.
    open: Vec<Container>,
    /// The fields of the open objects.
    fields: Vec<Field>,
    /// By depth, the positions of the last sorted object's fields, in the order of their names. Records of one shape
    /// are therefore sorted once.
    orders: Vec<Vec<usize>>,
    unsorted: Vec<u8>,
    /// A name that has occurred twice in one object of this payload.
    pub(super) repeated: Option<String>,
}

#[derive(Debug)]
struct Container {
    is_object: bool,
    /// The offsets of the enclosing `Value` and of the content.
    value: usize,
    content: usize,
    first_field: usize,
}

#[derive(Debug)]
struct Field {
    /// The first eight bytes of the name, which decide most comparisons.
    prefix: u64,
    name: Range<usize>,
    entry: Range<usize>,
}

impl StructEncoder {
    /// Returns whether an object has begun and not yet ended.
    #[inline]
    pub fn is_open(&self) -> bool {
        !self.open.is_empty()
    }

    /// Returns whether another object or list stays within the depth limit.
    #[inline]
    pub fn can_nest(&self) -> bool {
        self.open.len() < MAX_DEPTH
    }

    /// Begins an object. The outermost one starts a new payload.
    pub fn begin_object(&mut self) {
        if self.open.is_empty() {
            self.bytes.clear();
            self.repeated = None;
            self.open.push(Container { is_object: true, value: 0, content: 0, first_field: 0 });
        } else {
            self.begin_container(OBJECT);
        }
    }

    /// Begins a list.
    pub fn begin_list(&mut self) {
        self.begin_container(LIST);
    }

    /// Starts a field of the innermost object. Its value follows.
    #[inline]
    pub fn name(&mut self, name: &str) {
        let entry = self.bytes.len();
        match u8::try_from(name.len()) {
            Ok(0) => self.bytes.extend_from_slice(&[FIRST_FIELD, 0]),
            Ok(length @ 1..0x80) => {
                self.bytes.extend_from_slice(&[FIRST_FIELD, 0, FIRST_FIELD, length]);
                self.bytes.extend_from_slice(name.as_bytes());
            }
            _ => {
                self.begin_message(FIRST_FIELD);
                self.long_string(FIRST_FIELD, name);
            }
        }
        let prefix = match name.as_bytes().first_chunk() {
            Some(chunk) => u64::from_be_bytes(*chunk),
            None => name.bytes().rfold(0, |prefix, byte| (prefix >> 8) | (u64::from(byte) << 56)),
        };
        let end = self.bytes.len();
        self.fields.push(Field { prefix, name: end - name.len()..end, entry: entry..end });
    }

    /// Writes null.
    #[inline]
    pub fn null(&mut self) {
        self.scalar(&[self.value_tag(), 2, NULL, 0], &[]);
    }

    /// Writes true or false.
    #[inline]
    pub fn bool(&mut self, truth: bool) {
        self.scalar(&[self.value_tag(), 2, BOOL, truth.into()], &[]);
    }

    /// Writes a finite number.
    #[inline]
    pub fn number(&mut self, number: f64) {
        self.scalar(&[self.value_tag(), 9, NUMBER], &number.to_le_bytes());
    }

    /// Writes a string.
    #[inline]
    pub fn text(&mut self, text: &str) {
        match u8::try_from(text.len() + 2) {
            Ok(length @ ..0x80) => {
                self.scalar(&[self.value_tag(), length, TEXT, length - 2], text.as_bytes())
            }
            _ => {
                let value = self.begin_value();
                self.long_string(TEXT, text);
                self.end_value(value);
            }
        }
    }

    /// Ends the innermost object or list.
    pub fn end(&mut self) {
        let Some(container) = self.open.pop() else { return };
        if container.is_object {
            self.sort_fields(&container);
        }
        if !self.open.is_empty() {
            self.end_message(container.content);
            self.end_value(container.value);
        }
    }

    /// Like [`end`](Self::end), for an object of the application.
    ///
    /// # Errors
    /// The reason to refuse it, if it would be read as a type label. A whole record never is.
    #[inline]
    pub fn end_plain(&mut self) -> Result<(), String> {
        if let [_, .., object] = &self.open[..]
            && let Some(first) = self.fields.get(object.first_field)
            && first.prefix.to_be_bytes()[0] == b'$'
            && let Some(reason) = encoded_label_refusal(&self.bytes[object.content..])
        {
            return Err(reason);
        }
        self.end();
        Ok(())
    }

    /// Returns the payload after the outermost object has ended.
    pub fn finish(&self) -> &[u8] {
        &self.bytes
    }

    fn sort_fields(&mut self, object: &Container) {
        let bytes = &mut self.bytes;
        let fields = &mut self.fields[object.first_field..];
        let name = |field: &Field| &bytes[field.name.clone()];
        let by_name = |a: &Field, b: &Field| a.prefix.cmp(&b.prefix).then_with(|| name(a).cmp(name(b)));
        if !fields.is_sorted_by(|a, b| by_name(a, b).is_lt()) {
            let depth = self.open.len();
            if self.orders.len() <= depth {
                self.orders.resize(depth + 1, Vec::new());
            }
            let order = &mut self.orders[depth];
            if order.len() != fields.len()
                || !order.is_sorted_by(|&a, &b| by_name(&fields[a], &fields[b]).is_lt())
            {
                order.clear();
                order.extend(0..fields.len());
                order.sort_unstable_by(|&a, &b| by_name(&fields[a], &fields[b]).then(a.cmp(&b)));
                // Of the fields with one name, only the last is kept.
                for (&earlier, &later) in order.iter().zip(&order[1..]) {
                    if by_name(&fields[earlier], &fields[later]).is_eq() {
                        fields[earlier].entry.end = fields[earlier].entry.start;
                        self.repeated = Some(String::from_utf8_lossy(name(&fields[later])).into_owned());
                    }
                }
            }
            self.unsorted.clear();
            self.unsorted.extend_from_slice(&bytes[object.content..]);
            bytes.truncate(object.content);
            for entry in order.iter().map(|&position| &fields[position].entry) {
                bytes.extend_from_slice(
                    &self.unsorted[entry.start - object.content..entry.end - object.content],
                );
            }
        }
        self.fields.truncate(object.first_field);
    }

    /// Writes a value whose `head` has its tags and lengths.
    #[inline(always)]
    fn scalar(&mut self, head: &[u8], content: &[u8]) {
        self.bytes.extend_from_slice(head);
        self.bytes.extend_from_slice(content);
        self.end_field();
    }

    fn begin_container(&mut self, tag: u8) {
        let value = self.begin_value();
        let content = self.begin_message(tag);
        self.open.push(Container {
            is_object: tag == OBJECT,
            value,
            content,
            first_field: self.fields.len(),
        });
    }

    #[inline]
    fn is_in_object(&self) -> bool {
        self.open.last().is_some_and(|container| container.is_object)
    }

    #[inline]
    fn value_tag(&self) -> u8 {
        if self.is_in_object() { ENTRY_VALUE } else { FIRST_FIELD }
    }

    fn begin_value(&mut self) -> usize {
        self.begin_message(self.value_tag())
    }

    fn end_value(&mut self, value: usize) {
        self.end_message(value);
        self.end_field();
    }

    /// Follows each value. In a list, it does nothing.
    #[inline(always)]
    fn end_field(&mut self) {
        if self.is_in_object()
            && let Some(last) = self.fields.len().checked_sub(1)
        {
            let shift = self.end_message(self.fields[last].entry.start + 2);
            let field = &mut self.fields[last];
            field.name = field.name.start + shift..field.name.end + shift;
            field.entry.end = self.bytes.len();
        }
    }

    fn long_string(&mut self, tag: u8, text: &str) {
        let start = self.begin_message(tag);
        self.bytes.extend_from_slice(text.as_bytes());
        self.end_message(start);
    }

    /// Writes a tag, reserves one byte for the length, and returns the offset of the content.
    #[inline]
    fn begin_message(&mut self, tag: u8) -> usize {
        self.bytes.extend_from_slice(&[tag, 0]);
        self.bytes.len()
    }

    /// Writes the length of the content at `start`. Returns by how many bytes the content had to move.
    #[inline]
    fn end_message(&mut self, start: usize) -> usize {
        match u8::try_from(self.bytes.len() - start) {
            Ok(length) if length < 0x80 => {
                self.bytes[start - 1] = length;
                0
            }
            _ => self.end_long_message(start),
        }
    }

    #[cold]
    fn end_long_message(&mut self, start: usize) -> usize {
        let end = self.bytes.len();
        let length = self.bytes.len() - start;
        let shift = length.ilog2() as usize / 7;
        self.bytes.resize(end + shift, 0);
        self.bytes.copy_within(start..end, start + shift);
        for (index, byte) in self.bytes[start - 1..start + shift].iter_mut().enumerate() {
            *byte = ((length >> (7 * index)) as u8 & 0x7f) | if index < shift { 0x80 } else { 0 };
        }
        shift
    }
}
