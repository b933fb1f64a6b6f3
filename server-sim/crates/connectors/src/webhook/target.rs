//! The stream and the counter of a webhook.

use super::config::Config;
use super::description::is_webhook;
use super::traffic::Counter;
use crate::connector::{failed, refused};
use crate::context::ConnectorContext;
use crate::definition::Definition;
use crate::source::open_stream;
use hstream_streams::error::Result;
use std::sync::Arc;

/// Creates the stream of a webhook, so that queries can name it before the first request. Does nothing for other
/// connectors.
///
/// # Errors
/// The stream cannot be created.
pub(crate) async fn prepare(context: &ConnectorContext, definition: &Definition) -> Result<()> {
    if !is_webhook(definition) {
        return Ok(());
    }
    let Config { stream, settings, .. } = Config::of(definition).map_err(refused)?;
    open_stream(&context.streams, &settings, &stream).await.map(drop).map_err(|failure| failed(failure.why))
}

/// Returns the stream of a webhook, or `None` for another connector.
pub(crate) fn stream(definition: &Definition) -> Option<String> {
    is_webhook(definition).then(|| Config::of(definition).ok())?.map(|config| config.stream)
}

/// Returns this node's counter for a webhook.
pub(super) fn counter(context: &ConnectorContext, definition: &Definition) -> Arc<Counter> {
    let exists = |task: &str| context.catalog.read().definitions().any(|one| one.task == task);
    context.webhook_traffic.of(&definition.task, exists)
}
