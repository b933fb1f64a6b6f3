//! Validates and looks up the streams in a sink's settings.

use crate::run::Failure;
use crate::settings::Settings;
use crate::suggestions::{nearest, similarity};
use hstream_streams::error::Result;
use hstream_streams::stream::{Stream, Streams};
use std::sync::Arc;

/// Maximum number of streams per sink. Each needs a process of 100 MB.
pub const MAX_STREAMS: usize = 8;

/// Returns the reason to reject a sink's settings: too many streams, or one that does not exist.
///
/// Streams in `before` are not checked, because an existing sink waits for its streams. The message
/// suggests only streams that are `visible`.
///
/// # Errors
/// An error of the store.
pub async fn objection(
    streams: &Streams,
    settings: &Settings,
    before: &[String],
    visible: impl Fn(&str) -> bool,
) -> Result<Option<String>> {
    if settings.streams.len() > MAX_STREAMS {
        return Ok(Some(too_many()));
    }
    for name in settings.streams.iter().filter(|name| !before.contains(name)) {
        if streams.find(name).await?.is_none() {
            return Ok(Some(missing(streams, name, visible)));
        }
    }
    Ok(None)
}

pub(super) fn too_many() -> String {
    format!("a connector takes at most {MAX_STREAMS} streams; create another one for the rest")
}

/// Looks up a stream.
///
/// # Errors
/// The stream does not exist, or the store fails.
pub(super) async fn find(streams: &Streams, name: &str) -> std::result::Result<Arc<Stream>, Failure> {
    let found = streams.find(name).await.map_err(|error| Failure::passing(error.to_string()))?;
    found.ok_or_else(|| Failure::passing(missing(streams, name, |_| true)))
}

fn missing(streams: &Streams, name: &str, visible: impl Fn(&str) -> bool) -> String {
    let all = streams.with_prefix("").into_iter().filter(|stream| visible(&stream.name));
    let near = all.filter_map(|stream| Some((similarity(name, &stream.name)?, stream.name.clone())));
    let near = nearest(near.collect()).map(|near| format!("; similar names: {near}")).unwrap_or_default();
    format!("there is no stream {name:?}; create it{near}")
}
