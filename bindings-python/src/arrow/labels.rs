//! The names of the type labels of records, and of the Arrow extension types that have a stored form.

pub const INTEGER: &str = "$numberLong";
pub const FLOAT: &str = "$numberDouble";
pub const DECIMAL: &str = "$numberDecimal";
pub const DATE: &str = "$date";
pub const TIME: &str = "$time";
pub const TIMESTAMP: &str = "$timestamp";
pub const INTERVAL: &str = "$interval";
pub const BINARY: &str = "$binary";
/// The field of a `$binary` label that has the content.
pub const BASE64: &str = "base64";

pub const UUID_EXTENSION: &str = "arrow.uuid";
pub const JSON_EXTENSION: &str = "arrow.json";
