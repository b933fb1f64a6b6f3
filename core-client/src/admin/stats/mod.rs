//! Server statistics, per node and summed over the cluster.

mod kinds;
mod rates;

pub use kinds::{Stat, StatSubject, StatUnit};
pub use rates::{ClusterRates, StreamRate};

use crate::{
    client::Client,
    cluster::{ForNode, NodeAddress, NodeState, Target, unary},
    error::{Error, ErrorKind, Result},
    retry::Operation,
    value::{IntoValue, Shape, Value, described},
};
use futures::{StreamExt as _, stream};
use hstreamdb_proto::api;
use std::collections::BTreeMap;

/// Maximum number of nodes that are queried concurrently.
const MAX_CONCURRENT_NODES: usize = 16;

/// The values of one statistic, per resource.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StatValues {
    /// The statistic.
    pub stat: Stat,
    /// The values, keyed by the name of the stream, subscription, connector, query, view or node.
    pub values: BTreeMap<String, i64>,
}

impl IntoValue for Stat {
    const SHAPE: Shape = Shape::Text;

    fn into_value(self) -> Value {
        Value::Text(self.name().to_owned())
    }
}

/// The form that bindings expose: a map from statistic to resource name to value.
struct ByStat(Vec<StatValues>);

impl From<Vec<StatValues>> for ByStat {
    fn from(values: Vec<StatValues>) -> Self {
        ByStat(values)
    }
}

impl IntoValue for ByStat {
    const SHAPE: Shape = Shape::Map(&Stat::SHAPE, &<BTreeMap<String, i64>>::SHAPE);

    fn into_value(self) -> Value {
        let pair = |StatValues { stat, values }| (stat.into_value(), values.into_value());
        Value::Map(self.0.into_iter().map(pair).collect())
    }
}

described! {
    /// A statistic that a node did not report.
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub struct StatRefusal {
        /// The node, as `host:port`.
        pub node: NodeAddress,
        /// The statistic.
        pub stat: Stat,
        /// The node's error message.
        pub message: String,
    }
}

described! {
    /// A node that did not respond.
    #[derive(Debug, Clone)]
    pub struct NodeFailure {
        /// The node, as `host:port`.
        pub node: NodeAddress,
        /// The error.
        pub error: Error,
    }
}

described! {
    /// The statistics of one node.
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub struct NodeStats {
        /// The node, as `host:port`.
        pub node: NodeAddress,
        /// The values, by statistic and then by resource name.
        pub values: Vec<StatValues> as ByStat,
        /// The requested statistics that the node did not report.
        pub refusals: Vec<StatRefusal>,
    }
}

described! {
    /// Statistics summed over all nodes.
    #[derive(Debug, Clone)]
    pub struct ClusterStats {
        /// The sums over the nodes that responded, by statistic and then by resource name.
        pub totals: Vec<StatValues> as ByStat,
        /// The nodes that responded.
        pub nodes: Vec<NodeAddress>,
        /// Statistics that a responding node did not report. They are missing from `totals`.
        pub refusals: Vec<StatRefusal>,
        /// The nodes that did not respond. Their values are missing from `totals`.
        pub failures: Vec<NodeFailure>,
    }
}

impl ClusterStats {
    /// Returns whether every node reported every statistic.
    pub fn is_complete(&self) -> bool {
        self.failures.is_empty() && self.refusals.is_empty()
    }
}

impl Client {
    /// Returns statistics of one node.
    ///
    /// A node counts only the calls that it serves, and the appends to one stream may be spread over all nodes. For
    /// cluster totals, use [`get_stats_all_nodes`](Self::get_stats_all_nodes).
    ///
    /// # Errors
    /// `InvalidArgument` if `stats` is empty, `Unavailable`, `Timeout`, `Closed`. Errors for individual statistics
    /// are part of the result.
    pub async fn get_stats(&self, node: &NodeAddress, stats: &[Stat]) -> Result<NodeStats> {
        self.stats_of(node, None, stats).await
    }

    async fn stats_of(&self, node: &NodeAddress, id: Option<u32>, stats: &[Stat]) -> Result<NodeStats> {
        let request =
            ForNode(id, api::GetStatsRequest { stats: stats.iter().map(|stat| stat.to_wire()).collect() });
        let target = Target::Node(node.clone());
        let answer =
            unary!(self.cluster, get_stats(request), Operation::read("get statistics"), None, target).await?;
        Ok(sort(node, stats, answer))
    }

    /// Returns statistics summed over all nodes.
    ///
    /// The client fetches the node list first. The result lists the nodes that are not running or did not respond;
    /// the totals exclude them.
    ///
    /// # Errors
    /// `InvalidArgument` if `stats` is empty, `Unavailable` or `Timeout` if no node responds, `Closed`.
    pub async fn get_stats_all_nodes(&self, stats: &[Stat]) -> Result<ClusterStats> {
        let (answers, failures) =
            self.on_all_nodes("get statistics", |node, id| async move {
                self.stats_of(&node, Some(id), stats).await
            })
            .await?;
        let mut sums: BTreeMap<Stat, BTreeMap<String, i64>> = BTreeMap::new();
        let mut all = ClusterStats { totals: Vec::new(), nodes: Vec::new(), refusals: Vec::new(), failures };
        for (node, answer) in answers {
            all.nodes.push(node);
            all.refusals.extend(answer.refusals);
            for StatValues { stat, values } in answer.values {
                let sums = sums.entry(stat).or_default();
                for (name, value) in values {
                    let sum = sums.entry(name).or_default();
                    *sum = sum.saturating_add(value);
                }
            }
        }
        all.totals = deduplicate(stats)
            .into_iter()
            .filter_map(|stat| Some(StatValues { stat, values: sums.remove(&stat)? }))
            .collect();
        Ok(all)
    }

    /// Sends the same request to every node. Returns the responses and the failures in node order.
    ///
    /// # Errors
    /// Fails if the node list cannot be fetched. If no node responds, returns the first failure.
    async fn on_all_nodes<T, F, Fut>(
        &self,
        operation: &'static str,
        ask: F,
    ) -> Result<(Vec<(NodeAddress, T)>, Vec<NodeFailure>)>
    where
        F: Fn(NodeAddress, u32) -> Fut,
        Fut: Future<Output = Result<T>>,
    {
        let cluster = self.describe_cluster().await.map_err(|error| error.with_operation(operation))?;
        let ask = &ask;
        let asked = cluster.nodes.into_iter().map(|node| async move {
            let answer = match node.state {
                NodeState::Running => ask(node.address.clone(), node.id).await,
                state => Err(not_running(operation, &node.address, state)),
            };
            (node.address, answer)
        });
        let mut answers = Vec::new();
        let mut failures = Vec::new();
        let mut results = stream::iter(asked).buffered(MAX_CONCURRENT_NODES);
        while let Some((node, result)) = results.next().await {
            match result {
                Ok(answer) => answers.push((node, answer)),
                // The request is at fault, not the node.
                Err(error) if error.kind() == ErrorKind::InvalidArgument => return Err(error),
                Err(error) => failures.push(NodeFailure { node, error }),
            }
        }
        match failures.into_iter() {
            mut failures if answers.is_empty() => Err(failures.next().map_or_else(
                || Error::new(ErrorKind::Unavailable, operation).with_message("the cluster reports no nodes"),
                |failure| failure.error,
            )),
            failures => Ok((answers, failures.collect())),
        }
    }
}

fn not_running(operation: &'static str, node: &NodeAddress, state: NodeState) -> Error {
    Error::new(ErrorKind::Unavailable, operation)
        .with_node(node)
        .with_message(format!("the node is not running; the cluster reports it as {}", state.name()))
        .with_may_have_been_applied(false)
}

/// Removes duplicates and keeps the order.
fn deduplicate(stats: &[Stat]) -> Vec<Stat> {
    let mut each = Vec::new();
    for stat in stats {
        if !each.contains(stat) {
            each.push(*stat);
        }
    }
    each
}

/// Orders a response like the request. A statistic that is missing from the response becomes a refusal.
fn sort(node: &NodeAddress, asked: &[Stat], answer: api::GetStatsResponse) -> NodeStats {
    let mut values: BTreeMap<Stat, BTreeMap<String, i64>> = BTreeMap::new();
    for value in answer.stats_values {
        if let Some(stat) = Stat::from_wire(value.stat_type.as_ref()) {
            values.entry(stat).or_default().extend(value.stat_values);
        }
    }
    let mut errors: BTreeMap<Stat, String> = BTreeMap::new();
    for error in answer.errors {
        if let Some(stat) = Stat::from_wire(error.stat_type.as_ref()) {
            errors.entry(stat).or_insert(error.message);
        }
    }
    let mut sorted = NodeStats { node: node.clone(), values: Vec::new(), refusals: Vec::new() };
    for stat in deduplicate(asked) {
        match values.remove(&stat) {
            Some(values) => sorted.values.push(StatValues { stat, values }),
            None => sorted.refusals.push(StatRefusal {
                node: node.clone(),
                stat,
                message: errors
                    .remove(&stat)
                    .unwrap_or_else(|| "the node did not report this statistic".to_owned()),
            }),
        }
    }
    sorted
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stats_follow_request_order_and_missing_ones_are_refusals() {
        use Stat::{StreamAppendTotal, StreamReadInBytes, ViewTotalExecuteQueries};
        let value = |stat: Stat, number| api::StatValue {
            stat_type: Some(stat.to_wire()),
            stat_values: [("s".to_owned(), number)].into(),
        };
        let answer = api::GetStatsResponse {
            stats_values: vec![
                value(StreamReadInBytes, 2),
                // This statistic was not requested, and the next entry is invalid.
                value(Stat::StreamAppendFailed, 9),
                api::StatValue { stat_type: None, ..Default::default() },
                value(StreamAppendTotal, 1),
            ],
            errors: vec![api::StatError { stat_type: None, message: "lost".into() }],
        };
        let node = NodeAddress::new("n", 1);
        let asked = [StreamAppendTotal, ViewTotalExecuteQueries, StreamReadInBytes, StreamAppendTotal];
        let sorted = sort(&node, &asked, answer);
        let order: Vec<_> = sorted.values.iter().map(|values| (values.stat, values.values["s"])).collect();
        assert_eq!(order, [(StreamAppendTotal, 1), (StreamReadInBytes, 2)]);
        assert_eq!(sorted.refusals.len(), 1);
        assert_eq!(sorted.refusals[0].stat, ViewTotalExecuteQueries);
    }
}
