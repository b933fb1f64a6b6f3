//! Console endpoints for charts: the last hour of the cluster, a stream or a subscription.

use super::error::problem;
use super::sampler::subscription_key;
use super::samples::{INTERVAL, NodeSample, Sample};
use super::view::Viewer;
use crate::auth::Right;
use crate::http::problem::Problem;
use crate::store::now_ms;
use axum::Json;
use axum::extract::Path;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet, HashSet};

const TRAFFIC: [&str; 4] = ["records_in", "records_out", "bytes_in", "bytes_out"];

/// Series with one value for each time. Unknown values are `null`.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(super) struct Charts {
    now_ms: u64,
    interval_ms: u128,
    times_ms: Vec<u64>,
    // NaN is serialised as `null`.
    #[cfg_attr(test, ts(as = "BTreeMap<String, Vec<Option<f64>>>"))]
    series: BTreeMap<&'static str, Vec<f64>>,
    nodes: Vec<NodeSeries>,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
struct NodeSeries {
    id: u32,
    cpu_percent: Vec<Option<f64>>,
    resident_bytes: Vec<Option<u64>>,
}

impl Charts {
    fn of<'a, const N: usize>(
        samples: impl Iterator<Item = &'a Sample>,
        names: [&'static str; N],
        values: impl Fn(&Sample) -> [f64; N],
    ) -> Charts {
        let mut times_ms = Vec::new();
        let mut series = names.map(|name| (name, Vec::new()));
        for sample in samples {
            times_ms.push(sample.time_ms);
            series.iter_mut().zip(values(sample)).for_each(|((_, all), value)| all.push(rounded(value)));
        }
        let interval_ms = INTERVAL.as_millis();
        Charts { now_ms: now_ms(), interval_ms, times_ms, series: series.into(), nodes: Vec::new() }
    }
}

/// Keeps two decimals, which shortens the response.
fn rounded(value: f64) -> f64 {
    (value * 100.0).round() / 100.0
}

pub(super) async fn cluster(Viewer { node, console, .. }: Viewer) -> Result<Json<Charts>, Problem> {
    node.cluster().map_err(|error| problem(&error))?;
    let visible: Option<HashSet<u64>> = (!node.caller().rights().allow_everywhere(Right::Describe))
        .then(|| node.visible_streams("").iter().map(|stream| stream.id.0).collect());
    let samples = console.sampler.samples();
    let traffic = Charts::of(samples.iter(), TRAFFIC, |sample| match &visible {
        Some(visible) => sample.streams.sum(|id| visible.contains(&id)),
        None => sample.total,
    });
    let ids: BTreeSet<_> = samples.iter().flat_map(|sample| sample.nodes.keys()).collect();
    let nodes = ids.into_iter().map(|id| {
        let values: Vec<Option<&NodeSample>> = samples.iter().map(|sample| sample.nodes.get(id)).collect();
        NodeSeries {
            id: id.0,
            cpu_percent: values.iter().map(|node| (*node)?.cpu_percent.map(rounded)).collect(),
            resident_bytes: values.iter().map(|node| Some((*node)?.usage.resident_bytes)).collect(),
        }
    });
    Ok(Json(Charts { nodes: nodes.collect(), ..traffic }))
}

pub(super) async fn stream(viewer: Viewer, Path(name): Path<String>) -> Result<Json<Charts>, Problem> {
    let stream = viewer.stream(Right::Describe, &name).await?;
    let samples = viewer.console.sampler.samples();
    let since_creation = samples.iter().filter(|sample| sample.time_ms >= stream.created_ms);
    Ok(Json(Charts::of(since_creation, TRAFFIC, |sample| sample.streams.get(stream.id.0))))
}

pub(super) async fn subscription(viewer: Viewer, Path(id): Path<String>) -> Result<Json<Charts>, Problem> {
    let definition = viewer.subscription(Right::Describe, &id)?;
    let (key, samples) = (subscription_key(&definition), viewer.console.sampler.samples());
    let since_creation = samples.iter().filter(|sample| sample.time_ms >= definition.created_ms);
    let names = ["records_behind", "records_out", "acks"];
    Ok(Json(Charts::of(since_creation, names, |sample| sample.subscriptions.get(key))))
}
