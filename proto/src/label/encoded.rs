//! Reads an encoded `google.protobuf.Struct` in place. Unlike the generated decoder, it keeps the order of the fields.

use prost::encoding::{WireType, decode_key, decode_varint};

/// Maximum nesting of objects and arrays. It bounds the recursion, and is above the limit of the generated decoder.
const MAX_DEPTH: usize = 64;

/// The error for bytes that are not an encoded `Struct`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the payload is not a protobuf Struct")]
#[non_exhaustive]
pub struct Malformed;

/// A `google.protobuf.Value` whose children are still encoded.
#[derive(Clone, Copy)]
pub(super) enum Node<'a> {
    Null,
    Boolean(bool),
    Number(f64),
    Text(&'a str),
    Object(Fields<'a>),
    Array(Elements<'a>),
}

/// An iterator over the fields of a `Struct`.
#[derive(Clone, Copy)]
pub(super) struct Fields<'a>(Message<'a>);

/// An iterator over the elements of a `ListValue`.
#[derive(Clone, Copy)]
pub(super) struct Elements<'a>(Message<'a>);

/// The unread part of a message.
#[derive(Clone, Copy)]
struct Message<'a> {
    rest: &'a [u8],
    depth: usize,
}

/// The content of one protobuf field.
enum Content<'a> {
    Varint(u64),
    Double(f64),
    Bytes(&'a [u8]),
    Other,
}

impl<'a> Message<'a> {
    /// Reads the next field, with its number.
    fn field(&mut self) -> Result<Option<(u32, Content<'a>)>, Malformed> {
        if self.rest.is_empty() {
            return Ok(None);
        }
        // After an error the message is empty, so that an iterator ends.
        let mut rest = std::mem::take(&mut self.rest);
        let (number, wire_type) = decode_key(&mut rest).map_err(|_| Malformed)?;
        let (content, rest) = match wire_type {
            WireType::Varint => (Content::Varint(decode_varint(&mut rest).map_err(|_| Malformed)?), rest),
            WireType::SixtyFourBit => {
                let (bytes, rest) = rest.split_first_chunk().ok_or(Malformed)?;
                (Content::Double(f64::from_le_bytes(*bytes)), rest)
            }
            WireType::LengthDelimited => {
                let length = decode_varint(&mut rest).ok().and_then(|length| usize::try_from(length).ok());
                let (bytes, rest) =
                    length.and_then(|length| rest.split_at_checked(length)).ok_or(Malformed)?;
                (Content::Bytes(bytes), rest)
            }
            WireType::ThirtyTwoBit => (Content::Other, rest.get(4..).ok_or(Malformed)?),
            WireType::StartGroup | WireType::EndGroup => return Err(Malformed),
        };
        self.rest = rest;
        Ok(Some((number, content)))
    }

    /// Reads the next message in the repeated field 1.
    fn item(&mut self) -> Result<Option<Message<'a>>, Malformed> {
        while let Some(field) = self.field()? {
            match field {
                (1, Content::Bytes(rest)) => return Ok(Some(Message { rest, depth: self.depth })),
                (1, _) => return Err(Malformed),
                _ => {}
            }
        }
        Ok(None)
    }

    /// Reads the message as a map entry.
    fn entry(mut self) -> Result<(&'a str, Node<'a>), Malformed> {
        let (mut name, mut value) = ("", Node::Null);
        while let Some(field) = self.field()? {
            match field {
                (1, Content::Bytes(bytes)) => name = text(bytes)?,
                (2, Content::Bytes(rest)) => value = Message { rest, depth: self.depth }.value()?,
                (1 | 2, _) => return Err(Malformed),
                _ => {}
            }
        }
        Ok((name, value))
    }

    /// Reads the message as a `Value`.
    fn value(mut self) -> Result<Node<'a>, Malformed> {
        let depth = self.depth + 1;
        let mut value = Node::Null;
        while let Some(field) = self.field()? {
            value = match field {
                (1, Content::Varint(_)) => Node::Null,
                (2, Content::Double(number)) => Node::Number(number),
                (3, Content::Bytes(bytes)) => Node::Text(text(bytes)?),
                (4, Content::Varint(truth)) => Node::Boolean(truth != 0),
                (5, Content::Bytes(rest)) if depth <= MAX_DEPTH => {
                    Node::Object(Fields(Message { rest, depth }))
                }
                (6, Content::Bytes(rest)) if depth <= MAX_DEPTH => {
                    Node::Array(Elements(Message { rest, depth }))
                }
                (1..=6, _) => return Err(Malformed),
                _ => value,
            };
        }
        Ok(value)
    }
}

fn text(bytes: &[u8]) -> Result<&str, Malformed> {
    std::str::from_utf8(bytes).map_err(|_| Malformed)
}

impl<'a> Fields<'a> {
    pub(super) fn of(encoded: &'a [u8]) -> Self {
        Fields(Message { rest: encoded, depth: 0 })
    }
}

impl<'a> Iterator for Fields<'a> {
    type Item = Result<(&'a str, Node<'a>), Malformed>;

    fn next(&mut self) -> Option<Self::Item> {
        self.0.item().transpose().map(|entry| entry?.entry())
    }
}

impl<'a> Iterator for Elements<'a> {
    type Item = Result<Node<'a>, Malformed>;

    fn next(&mut self) -> Option<Self::Item> {
        self.0.item().transpose().map(|element| element?.value())
    }
}
