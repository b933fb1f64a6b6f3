//! Applies the user's cursor fields. Database sources leave this choice to the user.

use crate::airbyte::{ConfiguredCatalog, SyncMode};
use crate::settings::Cursor;
use crate::suggestions::list;
use std::collections::BTreeMap;

/// Makes streams incremental on the user's cursor, where the source allows that. Returns the
/// applied cursors by the source's stream name.
///
/// # Errors
/// A cursor is set for a stream that is not read.
pub(super) fn set(
    catalog: &mut ConfiguredCatalog,
    cursor: &Cursor,
) -> Result<BTreeMap<String, String>, String> {
    let streams = || catalog.streams.iter().map(|stream| &stream.stream.name);
    if let Cursor::Each(each) = cursor
        && let Some(unknown) =
            each.keys().find(|key| !streams().any(|name| name.name == **key || name.to_string() == **key))
    {
        let there = list(streams().map(ToString::to_string));
        return Err(format!("\"cursor\" names the stream {unknown:?}, which is not read; there are {there}"));
    }
    let mut set = BTreeMap::new();
    for configured in &mut catalog.streams {
        let stream = &mut configured.stream;
        let name = stream.name.to_string();
        let member = match cursor {
            Cursor::OfSource => None,
            Cursor::All(member) => Some(member),
            Cursor::Each(each) => each.get(&name).or_else(|| each.get(&stream.name.name)),
        };
        if let Some(member) = member.filter(|_| stream.incremental && !stream.source_defined_cursor) {
            stream.default_cursor_field = vec![member.clone()];
            configured.sync_mode = SyncMode::Incremental;
            set.insert(name, member.clone());
        }
    }
    Ok(set)
}
