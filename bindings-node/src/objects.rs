//! Flattens the HRecords of a batch into one list of values, from which `ts/objects.ts` creates objects on demand.

use std::collections::HashMap;

use napi_derive::napi;

use crate::numbers::{Numbers, offset};

/// Deeper objects take the path through JSON text, which has the exact limit.
const MAX_DEPTH: usize = 30;

/// The protobuf tags of `Struct`, its entries, `ListValue` and `Value`.
mod tag {
    pub const ENTRY: u8 = 0x0a;
    pub const NAME: u8 = 0x0a;
    pub const VALUE: u8 = 0x12;
    pub const ITEM: u8 = 0x0a;
    pub const NULL: u8 = 0x08;
    pub const NUMBER: u8 = 0x11;
    pub const TEXT: u8 = 0x1a;
    pub const BOOL: u8 = 0x20;
    pub const OBJECT: u8 = 0x2a;
    pub const LIST: u8 = 0x32;
}

/// The type of a value, which determines the meaning of its operand.
#[derive(Clone, Copy)]
enum Type {
    Null,
    /// 0 or 1.
    Bool,
    /// The number itself.
    Number,
    /// An index into the texts.
    Text,
    /// The number of items, which follow.
    List,
    /// An index into the shapes. The values of the fields follow.
    Object,
    /// An index into the texts, for a whole record as JSON.
    Json,
}

/// The HRecords of a batch.
#[napi(object, object_from_js = false)]
pub struct Objects {
    /// For every record, the index of its first value. 0 for a raw record.
    pub starts: Numbers<u32>,
    /// A type and an operand for every value, in depth-first order.
    pub values: Numbers<f64>,
    /// JSON: the list of texts, and the list of shapes. A shape is the list of an object's field names.
    pub tables: String,
}

/// Collects [`Objects`] without an allocation per record.
#[derive(Default)]
pub struct ObjectsBuilder<'a> {
    starts: Vec<u32>,
    values: Vec<f64>,
    texts: Vec<&'a str>,
    /// Records as JSON text. They follow `texts` in the table.
    whole: Vec<(usize, String)>,
    shapes: Vec<Vec<&'a str>>,
    shape_indexes: HashMap<Vec<&'a [u8]>, usize>,
    last_shape: usize,
    /// The names of the objects that are being read.
    names: Vec<&'a [u8]>,
}

impl<'a> ObjectsBuilder<'a> {
    pub fn with_capacity(records: usize) -> Self {
        // The first value is unused, so that 0 is no record's start.
        ObjectsBuilder { starts: Vec::with_capacity(records), values: vec![0.0; 2], ..Self::default() }
    }

    pub fn push_raw(&mut self) {
        self.starts.push(0);
    }

    /// Adds an HRecord. Unless the payload is valid and in the form that this client writes, `to_json` decodes it.
    pub fn push(
        &mut self,
        payload: &'a [u8],
        to_json: impl FnOnce() -> hstreamdb::Result<String>,
    ) -> hstreamdb::Result<()> {
        let start = self.values.len();
        let texts = self.texts.len();
        self.starts.push(offset(start));
        if self.object(payload, MAX_DEPTH).is_none() {
            self.values.truncate(start);
            self.texts.truncate(texts);
            self.names.clear();
            let operand = self.add(Type::Json, 0.0);
            self.whole.push((operand, to_json()?));
        }
        Ok(())
    }

    pub fn finish(self) -> Objects {
        let mut values = self.values;
        let mut texts = self.texts;
        for (operand, json) in &self.whole {
            if let Some(operand) = values.get_mut(*operand) {
                *operand = texts.len() as f64;
            }
            texts.push(json);
        }
        // Lists of strings always serialise.
        let tables = serde_json::to_string(&(texts, self.shapes)).unwrap_or_default();
        Objects { starts: self.starts.into(), values: values.into(), tables }
    }

    /// Adds a value and returns the index of its operand.
    fn add(&mut self, of: Type, operand: f64) -> usize {
        self.values.extend([f64::from(of as u8), operand]);
        self.values.len() - 1
    }

    fn object(&mut self, mut entries: &'a [u8], depth: usize) -> Option<()> {
        let depth = depth.checked_sub(1)?;
        let operand = self.add(Type::Object, 0.0);
        let first = self.names.len();
        while !entries.is_empty() {
            let mut entry = take(&mut entries, tag::ENTRY)?;
            self.names.push(take(&mut entry, tag::NAME)?);
            let value = take(&mut entry, tag::VALUE).filter(|_| entry.is_empty())?;
            self.value(value, depth)?;
        }
        *self.values.get_mut(operand)? = self.shape(first)? as f64;
        self.names.truncate(first);
        Some(())
    }

    /// Returns the index of the shape with the names from `first`, if they are text and ascend.
    fn shape(&mut self, first: usize) -> Option<usize> {
        let names = self.names.get(first..)?;
        let is_same = |last: &Vec<&str>| last.iter().map(|name| name.as_bytes()).eq(names.iter().copied());
        if self.shapes.get(self.last_shape).is_some_and(is_same) {
            return Some(self.last_shape);
        }
        if let Some(known) = self.shape_indexes.get(names) {
            self.last_shape = *known;
        } else if names.is_sorted_by(|one, next| one < next) {
            let shape = names.iter().map(|name| str::from_utf8(name).ok()).collect::<Option<_>>()?;
            self.last_shape = self.shapes.len();
            self.shapes.push(shape);
            self.shape_indexes.insert(names.to_vec(), self.last_shape);
        } else {
            return None;
        }
        Some(self.last_shape)
    }

    fn value(&mut self, mut value: &'a [u8], depth: usize) -> Option<()> {
        let (of, operand) = match *value {
            [tag::NULL, 0] => (Type::Null, 0.0),
            [tag::BOOL, flag @ (0 | 1)] => (Type::Bool, f64::from(flag)),
            [tag::NUMBER, ref bytes @ ..] => {
                let number = f64::from_le_bytes(bytes.try_into().ok()?);
                (Type::Number, number.is_finite().then_some(number)?)
            }
            [kind, ..] => match (kind, take(&mut value, kind).filter(|_| value.is_empty())?) {
                (tag::TEXT, text) => {
                    self.texts.push(str::from_utf8(text).ok()?);
                    (Type::Text, (self.texts.len() - 1) as f64)
                }
                (tag::OBJECT, entries) => return self.object(entries, depth),
                (tag::LIST, items) => return self.list(items, depth),
                _ => return None,
            },
            [] => return None,
        };
        self.add(of, operand);
        Some(())
    }

    fn list(&mut self, mut items: &'a [u8], depth: usize) -> Option<()> {
        let depth = depth.checked_sub(1)?;
        let operand = self.add(Type::List, 0.0);
        while !items.is_empty() {
            self.value(take(&mut items, tag::ITEM)?, depth)?;
            *self.values.get_mut(operand)? += 1.0;
        }
        Some(())
    }
}

/// Removes a length-delimited field with this tag from the front of `bytes`, and returns its content.
fn take<'a>(bytes: &mut &'a [u8], tag: u8) -> Option<&'a [u8]> {
    let mut rest = bytes.strip_prefix(&[tag])?;
    let mut length = 0;
    for shift in [0, 7, 14, 21] {
        let byte = rest.split_off_first()?;
        length |= usize::from(byte & 0x7f) << shift;
        if *byte < 0x80 {
            let (content, after) = rest.split_at_checked(length)?;
            *bytes = after;
            return Some(content);
        }
    }
    None
}
