//! SQL values, and their encoding in records. The values themselves are in the protocol crate, because clients convert
//! them too.

pub(crate) mod decimal;
pub(crate) mod record;
pub(crate) mod struct_codec;
pub(crate) mod time;

pub(crate) use hstreamdb_proto::sql_value::{
    Type, Types, Value, change, checked_millis, column_type, conversion, declared, from_millis, interval,
    json, midnight, number, plausible_millis, quoted,
};
