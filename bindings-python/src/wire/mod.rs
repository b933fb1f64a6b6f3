//! Writes and reads `google.protobuf.Struct`, the payload of a structured record, without a tree of values.

mod decoder;
mod encoder;

pub use decoder::{StructDecoder, Token};
pub use encoder::StructEncoder;

/// The tag of an entry of a `Struct`, of an entry's name, and of an item of a `ListValue`.
const FIRST_FIELD: u8 = 0x0a;
const ENTRY_VALUE: u8 = 0x12;

// The tags of `Value`.
const NULL: u8 = 0x08;
const NUMBER: u8 = 0x11;
const TEXT: u8 = 0x1a;
const BOOL: u8 = 0x20;
const OBJECT: u8 = 0x2a;
const LIST: u8 = 0x32;
