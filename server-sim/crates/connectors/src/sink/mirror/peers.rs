//! Tells a destination which mirrors exist, so that it can take over the tables of a dropped one.

use crate::airbyte::{ConfiguredCatalog, ConfiguredStream};
use crate::context::ConnectorContext;
use crate::run::Failure;
use hstream_store::{StoreId, now_ms};
use serde_json::json;

/// Returns the text of a catalog with the field `hstream_mirrors`.
///
/// # Errors
/// The store fails.
pub(super) async fn catalog(
    context: &ConnectorContext,
    streams: Vec<ConfiguredStream>,
) -> Result<String, Failure> {
    let time_ms = now_ms();
    let cluster = StoreId::of(&*context.meta).await?;
    context.catalog.catch_up().await?;
    let known = context.catalog.read();
    // A mirror that is being deleted may still write.
    let ids = Vec::from_iter(known.definitions().filter(|one| one.source().is_some()).map(|one| &one.task));
    let peers = json!({"cluster": cluster.to_string(), "ids": ids, "time_ms": time_ms});
    let mut catalog = ConfiguredCatalog { streams }.file();
    catalog.insert_str(1, &format!(r#""hstream_mirrors":{peers},"#));
    Ok(catalog)
}
