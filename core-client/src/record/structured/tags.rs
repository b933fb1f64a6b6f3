//! The protobuf tags of `Struct`, `ListValue` and `Value`.

/// The tag of an entry of a `Struct`, of an entry's name, and of an item of a `ListValue`.
pub(super) const FIRST_FIELD: u8 = 0x0a;
pub(super) const ENTRY_VALUE: u8 = 0x12;

pub(super) const NULL: u8 = 0x08;
pub(super) const NUMBER: u8 = 0x11;
pub(super) const TEXT: u8 = 0x1a;
pub(super) const BOOL: u8 = 0x20;
pub(super) const OBJECT: u8 = 0x2a;
pub(super) const LIST: u8 = 0x32;
