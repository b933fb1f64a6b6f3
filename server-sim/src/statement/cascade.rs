//! `DROP … CASCADE`: checks everything first, then drops the dependents one at a time, and the resource itself last.

use super::catalog::is_missing;
use super::outcome::Reply;
use crate::audit::{Change, Entry};
use crate::auth::Right;
use crate::cluster::ownership;
use crate::error::{Class, Code, Result, ServerError};
use crate::io::ConnectorKind;
use crate::node_state::access::Access;
use crate::node_state::dead_letter_users::DeadLetterUsers;
use crate::operations::query::queries;
use crate::operations::{stream, subscription_catalog};
use crate::query::{Definition, Dependency};
use crate::routing::call::Call;
use crate::routing::paths;
use crate::routing::placement::without_redirect;
use crate::stream::{Stream, check_name};
use futures::future::BoxFuture;
use hstream_query::engine::{Kind, quoted_name};
use hstreamdb_proto::api::{DeleteStreamRequest, DeleteSubscriptionRequest};
use serde_json::{Value, json};
use std::sync::Arc;

/// Runs a statement as the caller, on the node that owns its target and with a line in the audit log.
pub(super) type RunStep = for<'a> fn(&'a Access, String) -> BoxFuture<'a, Result<Reply>>;

/// What a statement names.
#[derive(Clone, Copy)]
pub(super) struct Target<'a> {
    pub kind: Kind,
    pub name: &'a str,
    /// Whether it says `TABLE`.
    pub names_table: bool,
    pub with_subscriptions: bool,
}

/// The resources that a statement drops.
struct Cascade {
    subscriptions: Vec<String>,
    /// The queries and views in the order of their removal. A view that the statement names is the last.
    queries: Vec<Arc<Definition>>,
    /// The stream that the statement names.
    stream: Option<Arc<Stream>>,
    warnings: Vec<String>,
}

/// Drops a stream or a view with its dependents. Returns a row that lists them, and warnings about what remains.
pub(super) async fn drop_cascade(
    node: &Access,
    target: Target<'_>,
    if_exists: bool,
    run_step: RunStep,
) -> Result<Reply> {
    let cascade = match Cascade::of(node, target).await {
        Err(error) if if_exists && is_missing(&error) => return Ok(Reply::default()),
        cascade => cascade?,
    };
    let mut dropped = Vec::new();
    let mut has_begun = false;
    for id in &cascade.subscriptions {
        delete_subscription(node, id).await.map_err(|error| interrupted(error, has_begun, &dropped))?;
        has_begun = true;
        dropped.push(("subscription", id));
    }
    for query in &cascade.queries {
        let (kind, name) = match query.is_view {
            true if query.is_table() => ("table", &query.result.name),
            true => ("view", &query.result.name),
            false => ("query", &query.id),
        };
        if !query.is_view && !query.terminated {
            terminate(node, query, run_step)
                .await
                .map_err(|error| interrupted(error, has_begun, &dropped))?;
            has_begun = true;
        }
        let step = format!("DROP {} {} IF EXISTS;", kind.to_uppercase(), quoted_name(name));
        run_step(node, step).await.map_err(|error| interrupted(error, has_begun, &dropped))?;
        has_begun = true;
        dropped.push((kind, name));
    }
    if let Some(stream) = &cascade.stream {
        drop_stream(node, stream).await.map_err(|error| interrupted(error, has_begun, &dropped))?;
        dropped.push(("stream", &stream.name));
    }
    let dropped: Value = dropped.iter().map(|(kind, name)| json!({"kind": kind, "name": name})).collect();
    Ok(Reply::row("dropped", dropped).with_warnings(cascade.warnings))
}

impl Cascade {
    async fn of(node: &Access, target: Target<'_>) -> Result<Cascade> {
        let Target { kind, name, names_table, with_subscriptions } = target;
        check_name(if kind == Kind::Stream { Class::InvalidStreamName } else { Class::InvalidViewId }, name)?;
        let streams = &node.stream(Right::Manage, name)?.streams;
        let queries = queries(node)?;
        let table = queries.table_with_stream(name).await?;
        if kind == Kind::Stream && table.is_some() {
            let text = format!(
                "stream {name} holds the changes of a table: use DROP TABLE {} CASCADE",
                quoted_name(name)
            );
            return Err(ServerError::new(Class::InvalidQuerySql, text));
        }
        let view = if kind == Kind::View { Some(queries.view(name).await?) } else { None };
        if view.is_some() && !names_table {
            queries.check_not_table(node.caller(), name)?;
        }
        let stream = match &view {
            None => {
                Some(streams.find(name).await?.ok_or_else(|| ServerError::new(Class::StreamNotFound, name))?)
            }
            Some(_) if table.is_some() => streams.find(name).await?,
            Some(_) => None,
        };
        let dependency =
            Dependency { view: view.as_deref(), stream: stream.as_ref().map(|stream| stream.id) };
        let mut all = queries.dependents(node.caller(), dependency).await?;
        all.extend(view);
        let mut cascade = Cascade { subscriptions: Vec::new(), queries: all, stream, warnings: Vec::new() };
        cascade.find_subscriptions(node, with_subscriptions).await?;
        cascade.check_other_users(node).await?;
        cascade.check_connectors(node).await?;
        for query in cascade.queries.iter().filter(|query| !query.is_view) {
            if query.result.name != name
                && streams.by_id(query.result.stream).is_some_and(|result| !result.archived)
            {
                let result = &query.result.name;
                let id = &query.id;
                cascade.warnings.push(format!(
                    "stream {result} keeps its records, and query {id} no longer writes to it"
                ));
            }
        }
        // A table drops its own stream.
        cascade.stream.take_if(|_| kind == Kind::View);
        Ok(cascade)
    }

    /// Lists the subscriptions of the stream, or refuses them unless the statement `may_delete` them.
    async fn find_subscriptions(&mut self, node: &Access, may_delete: bool) -> Result<()> {
        let Some(stream) = &self.stream else { return Ok(()) };
        let subscriptions = &node.as_server().subscriptions;
        if !subscriptions.is_read(stream.id).await? {
            return Ok(());
        }
        if !may_delete {
            let text = "CASCADE does not delete subscriptions, and nothing was dropped; delete them first, or add \
                        WITH (SUBSCRIPTIONS = TRUE)";
            return Err(ServerError::new(Class::FoundSubscription, text));
        }
        for subscription in subscriptions.with_prefix("").iter().filter(|one| one.stream == stream.id) {
            node.subscription(Right::Read, &subscription.id)?;
            self.subscriptions.push(subscription.id.clone());
        }
        Ok(())
    }

    /// Refuses a stream that takes the dead letters of something that remains.
    async fn check_other_users(&self, node: &Access) -> Result<()> {
        let Some(stream) = &self.stream else { return Ok(()) };
        let resources = node.as_server();
        let writers = resources.queries.context().catalog.read().with_dead_letter_stream(stream.id);
        let remains = |writer: &Arc<Definition>| self.queries.iter().all(|query| query.id != writer.id);
        if writers.iter().any(remains)
            || !resources.subscriptions.with_dead_letter_stream(&stream.name).is_empty()
        {
            DeadLetterUsers::check_none(node, &stream.name, stream.id).await?;
        }
        Ok(())
    }

    /// Connectors are never dropped, because their secrets could not be restored. The sink of a view cannot outlive it.
    async fn check_connectors(&mut self, node: &Access) -> Result<()> {
        for connector in node.as_server().connectors.list().await? {
            let definition = &connector.definition;
            let (Ok(settings), ConnectorKind::Sink) = (definition.settings(), definition.kind) else {
                continue;
            };
            let shown = match definition.check_rights(node.caller()) {
                Ok(()) => format!("connector {}", definition.name),
                Err(_) => "a connector that this token cannot list".to_owned(),
            };
            if let Some(view) = settings.view.as_ref() {
                if self.queries.iter().any(|query| settings.streams.contains(&query.id)) {
                    let text = format!(
                        "{shown} exports view {view}; CASCADE drops no connector, and nothing was dropped; run DROP CONNECTOR first"
                    );
                    return Err(ServerError::plain(Code::FailedPrecondition, text));
                }
            } else if let Some(stream) =
                self.stream.as_ref().filter(|stream| settings.streams.contains(&stream.name))
            {
                self.warnings.push(format!("{shown} remains, and can no longer read stream {}", stream.name));
            }
        }
        Ok(())
    }
}

async fn terminate(node: &Access, query: &Definition, run_step: RunStep) -> Result<()> {
    match run_step(node, format!("TERMINATE QUERY {};", quoted_name(&query.id))).await {
        // Another statement has terminated or dropped it.
        Err(error) if matches!(error.code(), Code::Aborted | Code::NotFound) => Ok(()),
        terminated => terminated.map(drop),
    }
}

/// Deletes a subscription on its owner, and ends its consumers.
async fn delete_subscription(node: &Access, id: &str) -> Result<()> {
    let call = Call::default();
    let entry = Entry::begin(node, Some(Change::new("delete_subscription", id)));
    let request = DeleteSubscriptionRequest { subscription_id: id.to_owned(), force: true };
    let deleted = async {
        match call.other_owner(node, ownership::Kind::Subscription, id).await? {
            Some(owner) => call.forward(node, owner, paths::DELETE_SUBSCRIPTION, request).await,
            None => subscription_catalog::delete(node, request).await,
        }
    };
    let deleted = deleted.await;
    entry.finish(&call, &deleted);
    match deleted {
        // Another call has deleted it.
        Err(error) if error.code() == Code::NotFound => Ok(()),
        deleted => deleted,
    }
}

async fn drop_stream(node: &Access, stream: &Stream) -> Result<()> {
    let catalog = &queries(node)?.context().catalog;
    catalog.catch_up().await?;
    // Push queries end after they have read the rest. A stored query that is new since the check must prevent the
    // deletion.
    let readers: Vec<bool> = catalog.read().readers_of(stream.id).map(|reader| reader.is_push()).collect();
    let force = !readers.is_empty() && readers.iter().all(|is_push| *is_push);
    stream::delete(
        node,
        DeleteStreamRequest { stream_name: stream.name.clone(), ignore_non_exist: true, force },
    )
    .await
}

/// Adds the progress to an error. After the first step, the result has no JSON body, because a body tells clients that
/// nothing was applied.
fn interrupted(error: ServerError, has_begun: bool, dropped: &[(&str, &String)]) -> ServerError {
    if !has_begun && error.class().is_some() {
        return error;
    }
    let error = without_redirect(error);
    let dropped: Vec<String> = dropped.iter().map(|(kind, name)| format!("{kind} {name}")).collect();
    let text = format!(
        "the statement is incomplete; repeat it to drop the rest: {error}; dropped so far: {}",
        if dropped.is_empty() { "nothing".to_owned() } else { dropped.join(", ") }
    );
    ServerError::plain(error.code(), text)
}
