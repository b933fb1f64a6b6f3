//! REST endpoints for the cluster: nodes, lookups and statistics.

use super::calls::{Calls, Client};
use super::input::{QueryParams, bad_request};
use super::table::{Rows, Table};
use crate::cluster::NodeId;
use crate::http::context::HttpContext;
use crate::http::problem::Problem;
use axum::Json;
use axum::http::StatusCode;
use futures::StreamExt as _;
use hstreamdb_proto::api::{AdminCommandRequest, LookupResourceRequest, NodeState, ResourceType, ServerNode};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

/// Maximum nodes called concurrently.
const MAX_CONCURRENT_NODE_CALLS: usize = 16;

pub(super) fn routes() -> OpenApiRouter<HttpContext> {
    OpenApiRouter::new()
        .routes(routes!(describe_cluster))
        .routes(routes!(cluster_status))
        .routes(routes!(get_stats))
        .routes(routes!(lookup_resource))
}

/// A node with its gRPC address.
#[derive(Debug, Serialize, ToSchema)]
struct NodeInfo {
    id: u32,
    host: String,
    port: u32,
    version: String,
    /// Omitted in lookups.
    #[serde(skip_serializing_if = "Option::is_none")]
    state: Option<State>,
}

#[derive(Debug, Clone, Copy, Serialize, ToSchema)]
#[serde(rename_all = "UPPERCASE")]
enum State {
    Starting,
    Running,
    Unavailable,
    Dead,
}

impl NodeInfo {
    fn new(node: ServerNode, state: Option<NodeState>) -> Self {
        let state = state.map(|state| match state {
            NodeState::Starting => State::Starting,
            NodeState::Running => State::Running,
            NodeState::Unavailable => State::Unavailable,
            NodeState::Dead => State::Dead,
        });
        let ServerNode { id, host, port, version } = node;
        NodeInfo { id, host, port, version: version.unwrap_or_default().version, state }
    }
}

/// The cluster.
#[derive(Debug, Serialize, ToSchema)]
struct ClusterInfo {
    /// The responding node is first.
    nodes: Vec<NodeInfo>,
    up_time_seconds: u64,
}

/// Lists the nodes of the cluster.
#[utoipa::path(get, path = "/v1/cluster", tag = "Cluster", responses((status = OK, body = ClusterInfo)))]
async fn describe_cluster(calls: Calls) -> Result<Json<ClusterInfo>, Problem> {
    let reply =
        calls.here((), |mut client, request| async move { client.describe_cluster(request).await }).await?;
    let nodes = reply.server_nodes_status.into_iter().map(|status| {
        let state = status.state();
        NodeInfo::new(status.node.unwrap_or_default(), Some(state))
    });
    Ok(Json(ClusterInfo { nodes: nodes.collect(), up_time_seconds: reply.cluster_up_time }))
}

/// Returns the state of every node as a table.
#[utoipa::path(get, path = "/v1/cluster/status", tag = "Cluster", responses((status = OK, body = Table)))]
async fn cluster_status(calls: Calls) -> Result<Json<Table>, Problem> {
    let message = AdminCommandRequest { command: "server status".to_owned() };
    let reply =
        calls.here(message, |mut client, request| async move { client.send_admin_command(request).await });
    Ok(Json(Rows::read(&reply.await?.result)?.into_table()))
}

/// Documents the parameters of `/v1/cluster/stats`. The handler parses them itself, because `interval` may be
/// repeated.
#[derive(Debug, IntoParams)]
#[into_params(parameter_in = Query)]
#[allow(dead_code, reason = "it is there for the document")]
struct Statistic {
    #[param(inline)]
    category: Category,
    /// Name of the counter, rate or histogram, such as `append_in_bytes` in `stream_counter`. The error for
    /// an unknown name lists the valid names.
    metrics: String,
    /// Intervals over which rates are averaged, such as `10s` or `1min`, up to `10min`. Default: 1, 5 and 10
    /// minutes.
    #[param(required = false)]
    interval: Vec<Interval>,
}

#[derive(Debug, ToSchema)]
#[schema(value_type = String, pattern = "^([1-9][0-9]{0,4}ms|[1-9][0-9]?s|[1-9]min|10min)$")]
#[allow(dead_code, reason = "it is there for the document")]
pub(super) struct Interval(String);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum Category {
    StreamCounter,
    Stream,
    SubscriptionCounter,
    Subscription,
    ConnectorCounter,
    Handle,
    QueryCounter,
    ViewCounter,
    ServerHistogram,
}

const CATEGORIES: [(&str, Category); 9] = [
    ("stream_counter", Category::StreamCounter),
    ("stream", Category::Stream),
    ("subscription_counter", Category::SubscriptionCounter),
    ("subscription", Category::Subscription),
    ("connector_counter", Category::ConnectorCounter),
    ("handle", Category::Handle),
    ("query_counter", Category::QueryCounter),
    ("view_counter", Category::ViewCounter),
    ("server_histogram", Category::ServerHistogram),
];

/// Returns a statistic summed over all nodes, or one row per node for a histogram.
#[utoipa::path(get, path = "/v1/cluster/stats", tag = "Cluster", params(Statistic), responses((status = OK, body = Table)))]
async fn get_stats(
    calls: Calls,
    QueryParams(pairs): QueryParams<Vec<(String, String)>>,
) -> Result<Json<Table>, Problem> {
    let (category, command) = command(&pairs)?;
    let reply =
        calls.here((), |mut client, request| async move { client.describe_cluster(request).await }).await?;
    let nodes = reply.server_nodes_status.into_iter().filter(|status| status.state() != NodeState::Dead);
    let nodes: Vec<ServerNode> = nodes.filter_map(|status| status.node).collect();
    let calls = &calls;
    let command = &command;
    let ask = |node: ServerNode| async move {
        let message = AdminCommandRequest { command: command.clone() };
        let call = |mut client: Client, request| async move { client.send_admin_command(request).await };
        let reply =
            calls.at_node(NodeId(node.id), message, call).await.map_err(|problem| match problem.status {
                // Admin commands report usage errors as INTERNAL, followed by the usage text.
                StatusCode::INTERNAL_SERVER_ERROR => bad_request(
                    problem.message.lines().next().unwrap_or_default().trim_start_matches("error: "),
                ),
                _ => problem,
            })?;
        Ok((format!("{}:{}", node.host, node.port), Rows::read(&reply.result)?))
    };
    let asked = futures::stream::iter(nodes).map(ask).buffered(MAX_CONCURRENT_NODE_CALLS);
    let tables = asked.collect::<Vec<_>>().await.into_iter().collect::<Result<Vec<_>, Problem>>()?;
    Ok(Json(match category {
        Category::ServerHistogram => Rows::concat_nodes(tables),
        _ => Rows::sum(tables.into_iter().map(|(_, table)| table)),
    }))
}

/// Builds the admin command for the query parameters.
fn command(pairs: &[(String, String)]) -> Result<(Category, String), Problem> {
    let names = || CATEGORIES.map(|(name, _)| name).join(", ");
    let mut category = None;
    let mut metrics = None;
    let mut intervals = Vec::new();
    for (name, value) in pairs {
        match name.as_str() {
            "category" => {
                let known = CATEGORIES.iter().find(|(known, _)| known == value);
                let known = known
                    .ok_or_else(|| bad_request(&format!("category: {value:?} is not one of {}", names())))?;
                category = Some(*known);
            }
            "metrics" => metrics = Some(value),
            "interval" => intervals.push(value),
            _ => {
                return Err(bad_request(&format!(
                    "{name:?} is not a parameter; there are category, metrics and interval"
                )));
            }
        }
    }
    let (name, category) =
        category.ok_or_else(|| bad_request(&format!("category is missing: one of {}", names())))?;
    let metrics = metrics.ok_or_else(|| bad_request("metrics is missing: the name of a statistic"))?;
    let quoted = |word: &str| match shlex::try_quote(word) {
        // A word that begins with a dash would be an option.
        Ok(quoted) if !word.starts_with('-') => Ok(quoted.into_owned()),
        _ => Err(Problem::not_found(&format!("there is no statistic or interval {word:?}"))),
    };
    let mut command = format!("server stats {name} {}", quoted(metrics)?);
    for interval in intervals {
        command.push_str(" -i ");
        command.push_str(&quoted(interval)?);
    }
    Ok((category, command))
}

#[derive(Debug, Clone, Copy, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum Kind {
    Stream,
    Shard,
    Subscription,
    Connector,
    Query,
    ShardReader,
}

#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct Resource {
    #[param(inline)]
    kind: Kind,
    /// The name or id of the resource.
    #[param(min_length = 1, max_length = 255)]
    id: String,
}

/// Returns the node that serves a resource, or would serve it.
#[utoipa::path(get, path = "/v1/cluster/lookup", tag = "Cluster", params(Resource), responses((status = OK, body = NodeInfo)))]
async fn lookup_resource(
    calls: Calls,
    QueryParams(Resource { kind, id }): QueryParams<Resource>,
) -> Result<Json<NodeInfo>, Problem> {
    let kind = match kind {
        Kind::Stream => ResourceType::ResStream,
        Kind::Shard => ResourceType::ResShard,
        Kind::Subscription => ResourceType::ResSubscription,
        Kind::Connector => ResourceType::ResConnector,
        Kind::Query => ResourceType::ResQuery,
        Kind::ShardReader => ResourceType::ResShardReader,
    };
    let message = LookupResourceRequest { res_type: kind as i32, res_id: id };
    let found =
        calls.here(message, |mut client, request| async move { client.lookup_resource(request).await });
    Ok(Json(NodeInfo::new(found.await?, None)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn query_parameters_are_quoted_into_a_single_command() {
        let asked = |pairs: &[(&str, &str)]| {
            let pairs: Vec<_> =
                pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
            command(&pairs).map(|(_, command)| command).map_err(|problem| problem.message)
        };
        let all = [("category", "stream"), ("metrics", "appends"), ("interval", "1min"), ("interval", "5s")];
        assert_eq!(asked(&all).unwrap(), "server stats stream appends -i 1min -i 5s");
        assert_eq!(
            asked(&[("category", "stream"), ("metrics", "a b; server reset-stats")]).unwrap(),
            "server stats stream 'a b; server reset-stats'"
        );
        for (pairs, expected_text) in [
            (&[("category", "streams"), ("metrics", "a")][..], "not one of stream_counter, stream,"),
            (&[("metrics", "a")], "category is missing"),
            (&[("category", "stream")], "metrics is missing"),
            (&[("category", "stream"), ("metrics", "-p")], "\"-p\""),
            (&[("catgory", "stream")], "\"catgory\""),
        ] {
            assert!(asked(pairs).unwrap_err().contains(expected_text), "{pairs:?}");
        }
    }
}
