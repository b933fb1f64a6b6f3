//! Checks a configuration against its program, and reports the program's rejection.

use super::config::{self, Settings};
use super::systems::is_included_source;
use crate::text::plain;
use anyhow::{Result, anyhow};
use hstreamdb::admin::ConnectorKind;
use hstreamdb::{Client, Error};

/// The server's error code when a program rejects its configuration.
const CHECK_FAILED: i32 = 604;

/// Rejects server settings inside the program's configuration. The schema is fetched only if there are candidates.
pub(super) async fn check_fields(
    client: &Client,
    kind: &ConnectorKind,
    target: &str,
    settings: &Settings,
    config: Option<&str>,
) -> Result<()> {
    let misplaced = settings.misplaced(kind, config.unwrap_or("{}"))?;
    if misplaced.is_empty() {
        return Ok(());
    }
    config::check_fields(&misplaced, &client.connector_spec(kind.clone(), target).await?)
}

/// Wraps the program's configuration in the settings. For an included source, `stream` names the target stream.
pub(super) async fn wrapped(
    client: &Client,
    kind: &ConnectorKind,
    target: &str,
    settings: &Settings,
    config: Option<String>,
) -> Result<String> {
    match *kind == ConnectorKind::Source && is_included_source(client, target).await? {
        true => settings.around_included_source(config),
        false => settings.around(kind, config),
    }
}

/// Presents a program's rejection of its configuration as the error message.
pub(super) fn refusal(error: Error) -> anyhow::Error {
    let said = error
        .extra()
        .filter(|_| error.code() == Some(CHECK_FAILED))
        .and_then(|said| said.get("message")?.as_str());
    match said {
        Some(said) => anyhow!("{}", plain(said)),
        None => error.into(),
    }
}
