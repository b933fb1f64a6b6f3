//! Removes the fields that a query's copy of a view does not need from the rows that the copy begins with.

use crate::values::record::HIDDEN;
use crate::values::struct_codec;

/// Returns the fields that are hidden or named in `kept`, or `None` if that is all of them.
pub(crate) fn narrowed(fields: &[u8], kept: &[String]) -> Option<Vec<u8>> {
    let is_kept = |name: &[u8]| {
        name.first() == Some(&(HIDDEN as u8)) || kept.iter().any(|kept| kept.as_bytes() == name)
    };
    let mut out = Vec::new();
    for entry in struct_codec::entries(fields) {
        let (name, value) = entry?;
        if is_kept(name) {
            struct_codec::copy_member(&mut out, name, value);
        }
    }
    (out.len() < fields.len()).then_some(out)
}
