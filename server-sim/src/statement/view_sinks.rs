//! Resets the sinks of the views and tables that a statement with `CASCADE` has changed.

use crate::audit::{Change, Entry};
use crate::cluster::ownership::Kind;
use crate::error::{Class, Result, ServerError};
use crate::node_state::access::Access;
use crate::operations::connector;
use crate::operations::query::queries;
use crate::query::DryRun;
use crate::routing::call::Call;
use crate::task::DesiredState;
use hstream_query::engine::StatePolicy;
use hstreamdb_proto::extension::{RESET_CONNECTOR_STREAM, ResetConnectorStreamRequest};
use std::sync::Arc;

/// A sink that exports a view or a table.
pub(super) struct ViewSink {
    pub name: String,
    /// The query that writes the changes for it.
    pub feed: String,
    pub keeps_position: bool,
    pub key: Vec<String>,
    view: String,
    definition: Arc<hstream_connectors::Definition>,
}

impl ViewSink {
    /// Lists the sinks of these views, and checks that the caller may reset them.
    pub(super) async fn of(node: &Access, views: &[&str]) -> Result<Vec<ViewSink>> {
        let mut sinks = Vec::new();
        for connector in node.as_server().connectors.list().await? {
            let definition = &connector.definition;
            let Ok(settings) = definition.settings() else { continue };
            let is_affected = settings.view.as_deref().is_some_and(|view| views.contains(&view));
            let Some(feed) = settings.streams.first().filter(|_| is_affected).cloned() else { continue };
            if definition.check_rights(node.caller()).is_err() {
                let text = "CASCADE would reset a connector that this token cannot list; nothing was changed";
                return Err(ServerError::new(Class::PermissionDenied, text));
            }
            sinks.push(ViewSink {
                name: definition.name.clone(),
                feed,
                keeps_position: settings.keep_position,
                key: settings.primary_key.clone(),
                view: settings.view.clone().unwrap_or_default(),
                definition: definition.clone(),
            });
        }
        Ok(sinks)
    }

    /// Resets the sink if it is outdated. Returns a warning if it stays so.
    pub(super) async fn refresh(&self, node: &Access, state: Option<StatePolicy>) -> Result<Option<String>> {
        let is_outdated = queries(node)?.is_outdated(&self.feed).await?;
        let is_stopped = match queries(node)?.named(&self.feed).await {
            Ok(_) if !is_outdated => return Ok(None),
            Ok(feed) => feed.intent.wanted != DesiredState::Running,
            // An earlier reset is replacing the feed.
            Err(error) if error.class() == Some(Class::QueryNotFound) => false,
            Err(error) => return Err(error),
        };
        let Some(obstacle) = self.obstacle(is_stopped, state) else {
            return self.reset(node).await.map(|()| None).map_err(in_words);
        };
        Ok(Some(format!(
            "connector {} exports the previous definition until you reset it, because {obstacle}",
            self.name
        )))
    }

    /// Fails if [`ViewSink::refresh`] would refuse the planned key of the view.
    pub(super) async fn check(
        &self,
        node: &Access,
        dry_run: &DryRun<'_>,
        state: Option<StatePolicy>,
    ) -> Result<()> {
        let feed = match queries(node)?.named(&self.feed).await {
            Err(error) if error.class() == Some(Class::QueryNotFound) => return Ok(()),
            found => found?,
        };
        let is_stopped = feed.intent.wanted != DesiredState::Running;
        if !dry_run.outdates(&feed) || self.obstacle(is_stopped, state).is_some() {
            return Ok(());
        }
        let key = dry_run.feed_key(&self.view).await?;
        self.definition.check_new_view_key(key).map_err(in_words)
    }

    /// Returns the reason why an outdated sink is not reset.
    fn obstacle(&self, is_stopped: bool, state: Option<StatePolicy>) -> Option<&'static str> {
        match state {
            _ if is_stopped => Some("its query is stopped"),
            _ if self.key.is_empty() => Some("it has no key, and would append all rows again"),
            Some(StatePolicy::Keep) => Some("the statement has STATE = KEEP"),
            _ => None,
        }
    }

    async fn reset(&self, node: &Access) -> Result<()> {
        let call = Call::default();
        let owner = call.other_owner(node, Kind::Connector, &self.name).await?;
        let entry = Entry::begin(node, Some(Change::new("reset_connector_stream", &self.name)));
        let request = ResetConnectorStreamRequest { name: self.name.clone(), stream: String::new() };
        let outcome = match owner {
            Some(owner) => call.forward(node, owner, RESET_CONNECTOR_STREAM, request).await,
            None => connector::reset_stream(node, request).await,
        };
        entry.finish(&call, &outcome);
        outcome
    }
}

/// Replaces the JSON object of a failed check with its message.
fn in_words(error: ServerError) -> ServerError {
    if let ServerError::Classified { class: Class::ConnectorCheckFailed, extra } = &error
        && let Some(message) = extra.get("message").and_then(serde_json::Value::as_str)
    {
        return ServerError::new(Class::ConnectorCheckFailed, message);
    }
    error
}
