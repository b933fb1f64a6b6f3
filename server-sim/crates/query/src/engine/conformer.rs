//! The conversion of records to declared columns, for readers outside SQL.

/// Takes an encoded `HStreamRecord`, and appends one that has exactly the declared columns, with values of their types.
///
/// The error says why the record does not fit. The output is then unusable.
pub type Conformer = Box<dyn Fn(&bytes::Bytes, &mut Vec<u8>) -> Result<(), String> + Send + Sync>;
