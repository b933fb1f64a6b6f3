//! The `stats` and `reset-stats` admin commands.

use super::interval::Interval;
use super::output::CommandOutput;
use crate::auth::Right;
use crate::error::Result;
use crate::node_state::access::Access;
use crate::node_state::resources::Resources;
use crate::operations::stats::{
    CONNECTOR_COUNTERS, QUERY_COUNTERS, VIEW_READS, check_intervals, connector_counter, counter, names,
    of_connectors, of_queries, of_streams, of_subscriptions, of_views, quote, series,
};
use crate::stats::{HANDLER_SERIES, HISTOGRAMS, StreamStats, SubscriptionStats};
use clap::{Args, ValueEnum};
use std::time::Duration;

#[derive(Debug, Args)]
pub(super) struct Stats {
    /// Category of the statistic
    #[arg(ignore_case = true)]
    category: Category,
    /// Name of the counter, time series or histogram
    name: String,
    /// Interval over which a rate is averaged, such as 500ms, 10s or 1min, at most 10min; repeatable
    /// [default: 1min 5min 10min]
    #[arg(short, long, value_name = "INTERVAL")]
    intervals: Vec<Interval>,
    /// Quantile of a histogram, from 0 to 1; repeatable [default: 0.5 0.75 0.95 0.99]
    #[arg(short, long, value_name = "PART", value_parser = parse_part)]
    percentiles: Vec<f64>,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
#[value(rename_all = "snake_case")]
enum Category {
    StreamCounter,
    Stream,
    SubscriptionCounter,
    Subscription,
    Handle,
    ConnectorCounter,
    QueryCounter,
    ViewCounter,
    ServerHistogram,
}

fn parse_part(text: &str) -> Result<f64, String> {
    let part = text.parse().ok().filter(|part| (0.0..=1.0).contains(part));
    part.ok_or_else(|| "write a number from 0 to 1, as 0.99".to_owned())
}

impl Stats {
    pub(super) async fn run(self, node: &Access) -> Result<CommandOutput> {
        let name = self.name.as_str();
        Ok(match self.category {
            Category::StreamCounter => match counter(StreamStats::COUNTERS, name) {
                Some(counter) => counters("stream_name", name, of_streams(node, counter)),
                None => unknown(name, first(StreamStats::COUNTERS)),
            },
            Category::SubscriptionCounter => match counter(SubscriptionStats::COUNTERS, name) {
                Some(counter) => counters("subscription_id", name, of_subscriptions(node, counter)),
                None => unknown(name, first(SubscriptionStats::COUNTERS)),
            },
            Category::ConnectorCounter => match connector_counter(name) {
                Some(counter) => counters("task_name", name, of_connectors(node, counter)),
                None => unknown(name, CONNECTOR_COUNTERS.iter().map(|(name, _)| *name)),
            },
            Category::QueryCounter => match QUERY_COUNTERS.into_iter().find(|(known, _)| *known == name) {
                Some((_, counter)) => counters("query_name", name, of_queries(node, counter).await),
                None => unknown(name, first(&QUERY_COUNTERS)),
            },
            Category::ViewCounter if name == VIEW_READS => counters("view_name", name, of_views(node).await),
            Category::ViewCounter => unknown(name, [VIEW_READS]),
            Category::Stream => match series(StreamStats::SERIES, name) {
                Some(series) => {
                    let streams = node.visible_streams("").into_iter();
                    self.rates("stream_name", |intervals| {
                        let rates = |id| match node.stats.find_stream(id) {
                            Some(stats) => stats.rates(series, intervals),
                            None => vec![0.0; intervals.len()],
                        };
                        streams.map(|stream| (stream.name.clone(), rates(stream.id))).collect()
                    })?
                }
                None => unknown(name, first(StreamStats::SERIES)),
            },
            Category::Subscription => match series(SubscriptionStats::SERIES, name) {
                Some(series) => self.rates("subscription_id", |intervals| {
                    let stats = node.visible_subscription_stats();
                    stats.map(|(id, stats)| (id, stats.rates(series, intervals))).collect()
                })?,
                None => unknown(name, first(SubscriptionStats::SERIES)),
            },
            Category::Handle => match series(HANDLER_SERIES, name) {
                Some(series) => self.rates("handle_name", |intervals| {
                    vec![("append".to_owned(), node.stats.append_calls().rates(series, intervals))]
                })?,
                None => unknown(name, first(HANDLER_SERIES)),
            },
            Category::ServerHistogram => match node.stats.histogram(name) {
                Some(histogram) => {
                    let parts = match &self.percentiles[..] {
                        [] => &[0.5, 0.75, 0.95, 0.99],
                        asked => asked,
                    };
                    CommandOutput::Table {
                        headers: parts.iter().map(|part| percent(*part)).collect(),
                        rows: vec![
                            parts.iter().map(|part| histogram.percentile(*part).to_string()).collect(),
                        ],
                    }
                }
                None => unknown(name, HISTOGRAMS.iter().copied()),
            },
        })
    }

    /// Builds a table with one column per interval.
    fn rates(
        &self,
        of: &str,
        read: impl FnOnce(&[Duration]) -> Vec<(String, Vec<f64>)>,
    ) -> Result<CommandOutput> {
        let intervals = match &self.intervals[..] {
            [] => ["1min", "5min", "10min"].iter().filter_map(|text| text.parse().ok()).collect(),
            asked => asked.to_vec(),
        };
        let durations: Vec<Duration> = intervals.iter().map(|interval| interval.duration).collect();
        check_intervals(&durations)?;
        let columns = intervals.iter().map(|interval| format!("{}_{interval}", self.name));
        let row = |(object, rates): (String, Vec<f64>)| {
            // Round down, as upstream servers do.
            std::iter::once(object).chain(rates.iter().map(|rate| (*rate as u64).to_string())).collect()
        };
        Ok(CommandOutput::Table {
            headers: std::iter::once(of.to_owned()).chain(columns).collect(),
            rows: read(&durations).into_iter().map(row).collect(),
        })
    }
}

pub(super) fn reset(node: &Access) -> Result<CommandOutput> {
    let Resources { connectors, subscriptions, queries, .. } = node.everything(Right::Manage)?;
    node.stats.reset();
    connectors.reset_counters();
    queries.reset_view_reads();
    for (_, stats) in subscriptions.stats() {
        stats.reset();
    }
    Ok(CommandOutput::ok())
}

fn counters(of: &str, name: &str, values: Vec<(String, u64)>) -> CommandOutput {
    CommandOutput::table([of, name], values.into_iter().map(|(object, value)| [object, value.to_string()]))
}

fn first<'a, T>(table: &'a [(&'a str, T)]) -> impl Iterator<Item = &'a str> {
    table.iter().map(|(name, _)| *name)
}

fn unknown<'a>(name: &str, known: impl IntoIterator<Item = &'a str>) -> CommandOutput {
    CommandOutput::Error(format!("there is no statistic {}; there are {}", quote(name), names(known)))
}

/// Formats a quantile as `p99` or `p99.9`.
fn percent(part: f64) -> String {
    format!("p{}", (part * 1e8).round() / 1e6)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_named_in_percent() {
        for (part, name) in
            [(0.5, "p50"), (0.99, "p99"), (0.999, "p99.9"), (0.07, "p7"), (0.0, "p0"), (1.0, "p100")]
        {
            assert_eq!(percent(part), name);
        }
    }
}
