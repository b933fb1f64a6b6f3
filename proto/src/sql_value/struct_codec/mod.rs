//! Reads and writes the wire format of `google.protobuf.Struct` directly, without building the message.

mod decode;
mod encode;
mod exact;
mod json_scanner;
#[cfg(test)]
mod tests;
mod wire;

pub use crate::structure::wire::{Field, entries, entry, field, varint};
pub use decode::{read, read_into};
pub use encode::{write_field, write_object_of_text, write_plain_field, write_wanted};
pub use exact::{exact, write_exact_fields, write_exact_parts};
pub use wire::{copy_member, member, members, nested, sized, text, write_varint};
