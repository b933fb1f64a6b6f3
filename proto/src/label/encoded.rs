//! Reads an encoded `google.protobuf.Struct` in place. Unlike the generated decoder, it keeps the order of the fields.

use crate::structure::wire::number::{BOOL, ENTRY_VALUE, FIRST_FIELD, LIST, NULL, NUMBER, OBJECT, TEXT};
use crate::structure::wire::{self, Field};

/// Maximum nesting of objects and arrays. It bounds the recursion, and is above the limit of the generated decoder.
const MAX_DEPTH: usize = 64;
/// The largest field number that protobuf allows.
const MAX_FIELD_NUMBER: u64 = (1 << 29) - 1;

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

impl<'a> Message<'a> {
    /// Reads the next field, with its number.
    #[inline(always)]
    fn field(&mut self) -> Result<Option<(u64, Field<'a>)>, Malformed> {
        if self.rest.is_empty() {
            return Ok(None);
        }
        // After an error the message is empty, so that an iterator ends.
        let mut rest = std::mem::take(&mut self.rest);
        let field = wire::field(&mut rest).filter(|(number, _)| (1..=MAX_FIELD_NUMBER).contains(number));
        let field = field.ok_or(Malformed)?;
        self.rest = rest;
        Ok(Some(field))
    }

    /// Reads the next message in the repeated field 1.
    fn item(&mut self) -> Result<Option<Message<'a>>, Malformed> {
        while let Some(field) = self.field()? {
            match field {
                (FIRST_FIELD, Field::Bytes(rest)) => return Ok(Some(Message { rest, depth: self.depth })),
                (FIRST_FIELD, _) => return Err(Malformed),
                _ => {}
            }
        }
        Ok(None)
    }

    /// Reads the message as a map entry.
    fn entry(mut self) -> Result<(&'a str, Node<'a>), Malformed> {
        let mut name = "";
        let mut value = Node::Null;
        while let Some(field) = self.field()? {
            match field {
                (FIRST_FIELD, Field::Bytes(bytes)) => name = text(bytes)?,
                (ENTRY_VALUE, Field::Bytes(rest)) => value = Message { rest, depth: self.depth }.value()?,
                (FIRST_FIELD | ENTRY_VALUE, _) => return Err(Malformed),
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
                (NULL, Field::Number(_)) => Node::Null,
                (NUMBER, Field::Double(number)) => Node::Number(number),
                (TEXT, Field::Bytes(bytes)) => Node::Text(text(bytes)?),
                (BOOL, Field::Number(truth)) => Node::Boolean(truth != 0),
                (OBJECT, Field::Bytes(rest)) if depth <= MAX_DEPTH => {
                    Node::Object(Fields(Message { rest, depth }))
                }
                (LIST, Field::Bytes(rest)) if depth <= MAX_DEPTH => {
                    Node::Array(Elements(Message { rest, depth }))
                }
                (NULL..=LIST, _) => return Err(Malformed),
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
