//! The names of the Arrow extension types that have a stored form.

pub const UUID: &str = "arrow.uuid";
pub const JSON: &str = "arrow.json";
