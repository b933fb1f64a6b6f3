//! The cursors that the user of a connector names. Sources of databases leave that choice to their users.

use crate::airbyte::{ConfiguredCatalog, SyncMode};
use crate::settings::Cursor;
use crate::suggestions::list;
use std::collections::BTreeMap;

/// Has streams read on from their cursor, where the source lets the user choose one. Returns these by the source's names.
///
/// # Errors
/// One sentence, if a cursor is named for a stream that is not read.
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
