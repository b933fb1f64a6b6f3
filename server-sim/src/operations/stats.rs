//! This node's counters and rates, by their protocol names.

use crate::auth::Right;
use crate::error::{Class, Result, ServerError};
use crate::io::ConnectorCounters;
use crate::node_state::access::Access;
use crate::node_state::resources::Resources;
use crate::query::QueryDetails;
use crate::stats::{Counter, MAX_INTERVAL, StreamStats, SubscriptionStats};
use hstreamdb_proto::api::{self as wire, stat_type::Stat};
use std::collections::HashMap;
use std::time::Duration;

/// Maximum distinct statistics per request, which is more than exist.
const MAX_KINDS: usize = 64;
/// Maximum intervals per request.
const MAX_INTERVALS: usize = 64;

/// Reads one counter of a connector.
pub(crate) type ConnectorCounter = fn(&ConnectorCounters) -> u64;

/// Connector counters by name.
pub(crate) const CONNECTOR_COUNTERS: &[(&str, ConnectorCounter)] = ConnectorCounters::COUNTERS;

/// Reads one counter of a query.
pub(crate) type QueryCounter = fn(&QueryDetails) -> u64;

/// Query counters by name.
pub(crate) const QUERY_COUNTERS: [(&str, QueryCounter); 3] = [
    ("total_input_records", |one| one.report.read),
    ("total_output_records", |one| one.report.written),
    ("total_execute_errors", |one| one.report.dropped.values().map(|dropped| dropped.rows).sum()),
];
/// The only counter of views: the number of answered reads.
pub(crate) const VIEW_READS: &str = "total_execute_queries";

pub(crate) async fn get(node: &Access, request: wire::GetStatsRequest) -> Result<wire::GetStatsResponse> {
    // Remove duplicates, which also bounds the response size.
    let mut wanted: Vec<Stat> = Vec::new();
    for stat in request.stats.into_iter().filter_map(|kind| kind.stat) {
        if wanted.contains(&stat) {
            continue;
        }
        if wanted.len() == MAX_KINDS {
            let text =
                format!("more than {MAX_KINDS} statistics are asked for, which is more than there are");
            return Err(ServerError::new(Class::InvalidStatsType, text));
        }
        wanted.push(stat);
    }
    if wanted.is_empty() {
        return Err(ServerError::new(Class::InvalidStatsType, "name at least one statistic"));
    }
    node.cluster()?;
    let mut response = wire::GetStatsResponse::default();
    for stat in wanted {
        let stat_type = Some(wire::StatType { stat: Some(stat) });
        match values(node, stat).await {
            Ok(values) => {
                let stat_values = values
                    .into_iter()
                    .map(|(name, value)| (name, i64::try_from(value).unwrap_or(i64::MAX)))
                    .collect();
                response.stats_values.push(wire::StatValue { stat_type, stat_values });
            }
            Err(message) => response.errors.push(wire::StatError { stat_type, message }),
        }
    }
    Ok(response)
}

/// Returns the value of a counter for every resource.
async fn values(node: &Access, stat: Stat) -> Result<Vec<(String, u64)>, String> {
    fn known<T>(number: i32, family: &str, known: Result<T, impl Sized>) -> Result<T, String> {
        known.map_err(|_| format!("there is no {family} statistic {number}"))
    }
    match stat {
        Stat::StreamStat(number) => {
            let stat = known(number, "stream", wire::StreamStats::try_from(number))?;
            let counter = counter(StreamStats::COUNTERS, stream_counter(stat));
            Ok(counter.map(|counter| of_streams(node, counter)).unwrap_or_default())
        }
        Stat::SubStat(number) => {
            let stat = known(number, "subscription", wire::SubscriptionStats::try_from(number))?;
            let counter = counter(SubscriptionStats::COUNTERS, subscription_counter(stat));
            Ok(counter.map(|counter| of_subscriptions(node, counter)).unwrap_or_default())
        }
        Stat::ConnStat(number) => {
            let stat = known(number, "connector", wire::ConnectorStats::try_from(number))?;
            let counter = connector_counter(match stat {
                wire::ConnectorStats::DeliveredInRecords => "delivered_in_records",
                wire::ConnectorStats::DeliveredInBytes => "delivered_in_bytes",
                wire::ConnectorStats::IsAlive => "is_alive",
            });
            Ok(counter.map(|counter| of_connectors(node, counter)).unwrap_or_default())
        }
        Stat::QueryStat(number) => {
            let [input, output, errors] = QUERY_COUNTERS;
            let (_, counter) = match known(number, "query", wire::QueryStats::try_from(number))? {
                wire::QueryStats::TotalInputRecords => input,
                wire::QueryStats::TotalOutputRecords => output,
                wire::QueryStats::TotalExecuteErrors => errors,
            };
            Ok(of_queries(node, counter).await)
        }
        Stat::ViewStat(number) => {
            known(number, "view", wire::ViewStats::try_from(number))?;
            Ok(of_views(node).await)
        }
        Stat::CacheStoreStat(number) => {
            known(number, "cache store", wire::CacheStoreStats::try_from(number)).map(|_| Vec::new())
        }
    }
}

fn stream_counter(stat: wire::StreamStats) -> &'static str {
    match stat {
        wire::StreamStats::AppendInBytes => "append_in_bytes",
        wire::StreamStats::AppendInRecords => "append_in_records",
        wire::StreamStats::AppendTotal => "append_total",
        wire::StreamStats::AppendFailed => "append_failed",
        wire::StreamStats::ReadInBytes => "read_in_bytes",
        wire::StreamStats::ReadInBatches => "read_in_batches",
    }
}

fn subscription_counter(stat: wire::SubscriptionStats) -> &'static str {
    match stat {
        wire::SubscriptionStats::SendOutBytes => "send_out_bytes",
        wire::SubscriptionStats::SendOutRecords => "send_out_records",
        wire::SubscriptionStats::SendOutRecordsFailed => "send_out_records_failed",
        wire::SubscriptionStats::ResendRecords => "resend_records",
        wire::SubscriptionStats::ResendRecordsFailed => "resend_records_failed",
        wire::SubscriptionStats::ReceivedAcks => "received_acks",
        wire::SubscriptionStats::RequestMessages => "request_messages",
        wire::SubscriptionStats::ResponseMessages => "response_messages",
        wire::SubscriptionStats::ChecklistSize => "checklist_size",
    }
}

/// Finds a counter by name.
pub(crate) fn counter<T>(counters: &[(&str, Counter<T>)], name: &str) -> Option<Counter<T>> {
    counters.iter().find(|(known, _)| *known == name).map(|(_, counter)| *counter)
}

/// Finds a connector counter by name.
pub(crate) fn connector_counter(name: &str) -> Option<ConnectorCounter> {
    CONNECTOR_COUNTERS.iter().find(|(known, _)| *known == name).map(|(_, counter)| *counter)
}

/// Returns a counter for every connector that this node runs.
pub(crate) fn of_connectors(node: &Access, counter: ConnectorCounter) -> Vec<(String, u64)> {
    // Only operators see these counters: filtering by a caller's rights would need a store read.
    let counted = node.everything(Right::Manage).map(|resources| resources.connectors.counted());
    counted.unwrap_or_default().into_iter().map(|counted| (counted.name.clone(), counter(&counted))).collect()
}

/// Lists the queries that this node serves. Clients add up the counters of all nodes.
async fn own_queries(node: &Access) -> impl Iterator<Item = QueryDetails> {
    let me = node.me();
    node.visible_queries().await.into_iter().filter(move |query| query.node == Some(me))
}

/// Returns a counter for every query that this node serves.
pub(crate) async fn of_queries(node: &Access, counter: QueryCounter) -> Vec<(String, u64)> {
    own_queries(node).await.map(|query| (query.definition.id.clone(), counter(&query))).collect()
}

/// Returns the number of reads of every view that this node serves.
pub(crate) async fn of_views(node: &Access) -> Vec<(String, u64)> {
    let views = own_queries(node).await.map(|query| query.definition).filter(|query| query.is_view);
    views.map(|view| (view.result.name.clone(), node.as_server().queries.view_reads(&view.id))).collect()
}

/// Finds a time series by name or alias.
pub(crate) fn series(series: &[(&str, usize)], name: &str) -> Option<usize> {
    series.iter().find(|(known, _)| *known == name).map(|(_, series)| *series)
}

/// Returns a counter for every stream, with 0 for streams that have no statistics.
pub(crate) fn of_streams(node: &Access, counter: Counter<StreamStats>) -> Vec<(String, u64)> {
    let streams = node.visible_streams("").into_iter();
    let value = |id| node.stats.find_stream(id).map_or(0, |stats| counter(&stats));
    streams.map(|stream| (stream.name.clone(), value(stream.id))).collect()
}

/// Returns a counter for every subscription.
pub(crate) fn of_subscriptions(node: &Access, counter: Counter<SubscriptionStats>) -> Vec<(String, u64)> {
    node.visible_subscription_stats().map(|(id, stats)| (id, counter(&stats))).collect()
}

pub(crate) async fn time_series(
    node: &Access,
    request: wire::PerStreamTimeSeriesStatsRequest,
) -> Result<wire::PerStreamTimeSeriesStatsResponse> {
    let Resources { streams, .. } = node.stream(Right::Describe, &request.stream_name)?;
    let series = method(&request.method)?;
    let Some(intervals) = intervals(request.intervals)? else {
        return Ok(wire::PerStreamTimeSeriesStatsResponse { stats: None });
    };
    let stream = streams.by_name(&request.stream_name);
    let counted = stream.and_then(|stream| node.stats.find_stream(stream.id));
    let stats = counted
        .filter(|stats| stats.has_appends())
        .map(|stats| wire::StatsDoubleVals { vals: stats.rates(series, &intervals) });
    Ok(wire::PerStreamTimeSeriesStatsResponse { stats })
}

pub(crate) async fn time_series_of_all(
    node: &Access,
    request: wire::PerStreamTimeSeriesStatsAllRequest,
) -> Result<wire::PerStreamTimeSeriesStatsAllResponse> {
    let series = method(&request.method)?;
    node.cluster()?;
    let mut stats = HashMap::new();
    if let Some(intervals) = intervals(request.intervals)? {
        for stream in node.visible_streams("") {
            let counted = node.stats.find_stream(stream.id).filter(|stats| stats.has_appends());
            if let Some(counted) = counted {
                let vals = counted.rates(series, &intervals);
                stats.insert(stream.name.clone(), wire::StatsDoubleVals { vals });
            }
        }
    }
    Ok(wire::PerStreamTimeSeriesStatsAllResponse { stats })
}

fn method(name: &str) -> Result<usize> {
    series(StreamStats::SERIES, name).ok_or_else(|| {
        let text = format!(
            "there is no time series {}; there are {}",
            quote(name),
            names(StreamStats::SERIES.iter().map(|(name, _)| *name))
        );
        ServerError::new(Class::InvalidStatsInterval, text)
    })
}

fn intervals(intervals: Option<wire::StatsIntervalVals>) -> Result<Option<Vec<Duration>>> {
    let Some(wire::StatsIntervalVals { intervals }) = intervals else { return Ok(None) };
    let millis = |ms: i32| {
        let ms = u64::try_from(ms).map_err(|_| invalid_interval(format!("{ms} ms")))?;
        Ok(Duration::from_millis(ms))
    };
    let intervals = intervals.into_iter().take(MAX_INTERVALS + 1).map(millis).collect::<Result<Vec<_>>>()?;
    check_intervals(&intervals)?;
    Ok(Some(intervals))
}

/// Rejects intervals that the recorded time series do not cover.
///
/// # Errors
/// [`Class::InvalidStatsInterval`].
pub(crate) fn check_intervals(intervals: &[Duration]) -> Result<()> {
    if intervals.len() > MAX_INTERVALS {
        let text = format!("at most {MAX_INTERVALS} intervals can be asked for at once");
        return Err(ServerError::new(Class::InvalidStatsInterval, text));
    }
    let possible = |interval: &Duration| !interval.is_zero() && *interval <= MAX_INTERVAL;
    match intervals.iter().find(|interval| !possible(interval)) {
        Some(bad) => Err(invalid_interval(format!("{} ms", bad.as_millis()))),
        None => Ok(()),
    }
}

fn invalid_interval(interval: String) -> ServerError {
    let text =
        format!("an interval of {interval} is not possible: it must be 1 to {} ms", MAX_INTERVAL.as_millis());
    ServerError::new(Class::InvalidStatsInterval, text)
}

/// Quotes and truncates client input for an error message.
pub(crate) fn quote(text: &str) -> String {
    format!("{:?}", text.chars().take(80).collect::<String>())
}

/// Joins names with commas.
pub(crate) fn names<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    names.into_iter().collect::<Vec<_>>().join(", ")
}
