//! The wire format of `google.protobuf.Struct`, with the lookups that find a query's fields in it.

mod field_index;
mod field_order;

pub(crate) use field_index::{FieldIndex, Name};
pub(crate) use field_order::FieldOrder;
pub(crate) use hstreamdb_proto::sql_value::struct_codec::*;
