//! Reads and writes the wire format of `google.protobuf.Struct` directly, without building the message.

mod decode;
mod encode;
mod exact;
mod from_json;
mod numbers;
mod scalars;
#[cfg(test)]
mod tests;
mod wire;

pub use crate::structure::wire::{Field, entries, entry, field, varint};
pub use decode::{label_name, read, read_into};
pub use encode::{write_field, write_plain_field};
pub use exact::{exact, write_exact_fields, write_exact_parts};
pub use from_json::{
    Refused, struct_of, write_object_of_text, write_plain_record, write_record, write_record_of_doubles,
    write_wanted,
};
pub use wire::{copy_member, member, members, nested, sized, text, write_varint};
