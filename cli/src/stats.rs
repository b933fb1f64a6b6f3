//! `hstream stats`: prints server statistics.

use crate::show::Show;
use crate::table::table;
use crate::text::plain;
use anstream::eprintln;
use anyhow::{Context as _, Result};
use clap::Args;
use hstreamdb::admin::{NodeFailure, Stat, StatRefusal, StatValues, StreamRate};
use hstreamdb::{Client, bindings::Value};
use std::collections::BTreeMap;
use std::process::ExitCode;
use std::time::Duration;

#[derive(Debug, Args)]
pub(crate) struct Stats {
    /// Kind of resource to show statistics for
    #[arg(default_value = "stream", value_parser = ["stream", "subscription", "connector", "query", "view", "cache-store"])]
    subject: String,
    /// Id of the node to ask [default: the sum over all nodes]
    #[arg(long, value_name = "ID", conflicts_with = "rate")]
    node: Option<u32>,
    /// For streams: show this rate per second instead of totals
    #[arg(long, value_name = "NAME", value_parser = ["append_in_records", "append_in_bytes", "append_in_requests", "append_failed_requests"])]
    rate: Option<String>,
    /// Periods to average the rate over, up to 10min
    #[arg(long, value_name = "TIME,...", value_delimiter = ',', default_value = "10s,1min,10min", value_parser = hstreamdb_proto::parse::duration::parse)]
    interval: Vec<Duration>,
}

impl Stats {
    pub(crate) async fn run(&self, client: &Client, show: Show) -> Result<ExitCode> {
        if let Some(rate) = self.rate.as_deref().and_then(StreamRate::from_name) {
            return self.rates(client, show, rate).await;
        }
        let subject = self.subject.replace('-', "_");
        let wanted: Vec<Stat> =
            Stat::ALL.iter().copied().filter(|stat| stat.subject().name() == subject).collect();
        let (json, values, refusals, failures) = match self.node {
            None => {
                let stats = client.get_stats_all_nodes(&wanted).await?;
                (Value::from(stats.clone()), stats.totals, stats.refusals, stats.failures)
            }
            Some(id) => {
                let nodes = client.describe_cluster().await?.nodes;
                let node = nodes.iter().find(|node| node.id == id);
                let node = node.with_context(|| format!("there is no node {id} in this cluster"))?;
                let stats = client.get_stats(&node.address, &wanted).await?;
                (Value::from(stats.clone()), stats.values, stats.refusals, Vec::new())
            }
        };
        show.either(json, || totals(&subject, &values))?;
        report_missing(&refusals, &failures);
        Ok(if failures.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
    }

    async fn rates(&self, client: &Client, show: Show, rate: StreamRate) -> Result<ExitCode> {
        let rates = client.stream_time_series_all_nodes(rate, &self.interval).await?;
        show.either(Value::from(rates.clone()), || {
            let spans = self.interval.iter().map(|span| humantime::format_duration(*span).to_string());
            let headers: Vec<String> = std::iter::once("stream".to_owned()).chain(spans).collect();
            let rows = rates.rates.iter().map(|(stream, rates)| {
                let rates = rates.iter().map(|rate| format!("{rate:.1}"));
                std::iter::once(plain(stream)).chain(rates).collect::<Vec<_>>()
            });
            table(headers, rows)
        })?;
        report_missing(&[], &rates.failures);
        Ok(if rates.failures.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
    }
}

/// Draws a table with one row per resource and one column per statistic.
fn totals(subject: &str, values: &[StatValues]) -> String {
    let mut rows: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for (at, values) in values.iter().enumerate() {
        for (name, number) in &values.values {
            let row = rows.entry(name).or_default();
            row.resize(at, String::new());
            row.push(number.to_string());
        }
    }
    let names = values.iter().map(|values| {
        let name = values.stat.name();
        name.split_once('.').map_or(name, |(_, name)| name).to_owned()
    });
    let headers: Vec<String> = std::iter::once(subject.to_owned()).chain(names).collect();
    let rows = rows.into_iter().map(|(name, mut cells)| {
        cells.resize(values.len(), String::new());
        cells.insert(0, plain(name));
        cells
    });
    table(headers, rows)
}

/// Reports statistics and nodes that are missing from the result.
fn report_missing(refusals: &[StatRefusal], failures: &[NodeFailure]) {
    for refusal in refusals {
        eprintln!(
            "hstream: {} does not report {}: {}",
            refusal.node,
            refusal.stat.name(),
            plain(&refusal.message)
        );
    }
    for failure in failures {
        eprintln!(
            "hstream: the statistics of {} are missing: {}",
            failure.node,
            plain(&failure.error.to_string())
        );
    }
}
