//! The Arrow extension types that have their own stored form, and those that have none.

use arrow_schema::{DataType, Field};

pub const UUID: &str = "arrow.uuid";
pub const JSON: &str = "arrow.json";
pub const BOOL8: &str = "arrow.bool8";
pub const PERIOD: &str = "pandas.period";

/// Returns whether a field has an extension type whose `storage` is an encoding that only its own library understands.
///
/// The other extension types are stored as their storage: strings, floats, times, lists and structs have a meaning
/// without the type, and so has a geometry in the standard binary format.
pub fn is_opaque(field: &Field, storage: &DataType) -> bool {
    let Some(name) = field.extension_type_name() else { return false };
    match (name, storage) {
        (UUID, DataType::FixedSizeBinary(16))
        | (BOOL8, DataType::Int8)
        | (PERIOD, DataType::Int64)
        | ("geoarrow.wkb" | "ogc.wkb", _) => false,
        ("arrow.parquet.variant", _)
        | (
            _,
            DataType::Binary | DataType::LargeBinary | DataType::BinaryView | DataType::FixedSizeBinary(_),
        ) => true,
        _ => storage.is_integer(),
    }
}
