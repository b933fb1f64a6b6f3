//! Reads and writes the wire format of `google.protobuf.Struct` directly, without building the message.

mod decode;
mod encode;
mod exact;
mod field_index;
mod field_order;
mod json_scanner;
#[cfg(test)]
mod tests;
mod wire;

pub(crate) use decode::{read, read_into};
pub(crate) use encode::{write_field, write_object_of_text, write_wanted};
pub(crate) use exact::{write_exact_fields, write_exact_parts};
pub(crate) use field_index::{FieldIndex, Name};
pub(crate) use field_order::FieldOrder;
pub(crate) use hstreamdb_proto::structure::wire::{Field, entries, entry, field, varint};
pub(crate) use wire::{copy_member, member, members, nested, sized, text, write_varint};
