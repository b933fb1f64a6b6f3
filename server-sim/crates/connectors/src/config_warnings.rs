//! Stores the warnings of a connector's last check, because upstream's responses have no field for them.

use super::definition::Definition;
use super::manager::Connectors;
use hstream_cluster::ownership::Claim;
use hstream_streams::error::Result;
use hstream_task::checkpoint;

/// Checkpoint key of the warnings, a JSON array.
const KEY: &str = "warnings-of-check";

impl Connectors {
    /// Returns the warnings from the creation or the last change of a connector. Works on any node.
    ///
    /// # Errors
    /// An error of the store.
    pub async fn config_warnings(&self, connector: &Definition) -> Result<Vec<String>> {
        let stored = checkpoint::list(&*self.context.meta, &connector.saved(), KEY).await?;
        Ok(stored.first().and_then(|(_, value)| serde_json::from_slice(value).ok()).unwrap_or_default())
    }

    /// Replaces the warnings. The configuration is already stored, so a failure is only logged.
    pub(super) async fn keep_config_warnings(
        &self,
        claim: &Claim,
        connector: &Definition,
        warnings: Vec<String>,
    ) {
        if self.config_warnings(connector).await.is_ok_and(|stored| stored == warnings) {
            return;
        }
        let value = serde_json::json!(warnings).to_string();
        if let Err(error) =
            self.context.saved(claim, connector).put(vec![(KEY.to_owned(), value.into())]).await
        {
            tracing::warn!(connector = connector.name, %error, ?warnings, "cannot store the warnings of a check");
        }
    }
}
