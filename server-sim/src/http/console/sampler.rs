//! Samples the statistics of all nodes in the background, for the charts.

use super::cluster::{ClusterStats, NodeReport};
use super::samples::{INTERVAL, NodeSample, Sample, Samples};
use crate::auth::{Principal, Rights};
use crate::http::context::HttpContext;
use crate::node_state::access::Access;
use crate::store::{background, now_ms};
use crate::subscription::Definition;
use hstreamdb_proto::internal::StreamFigures;
use parking_lot::{Mutex, MutexGuard};
use std::collections::HashSet;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use tokio::time::{Instant, MissedTickBehavior, interval_at};
use tokio_util::sync::{CancellationToken, DropGuard};

/// The samples, and the task that takes them.
#[derive(Debug)]
pub(super) struct Sampler {
    samples: Arc<Mutex<Samples>>,
    _runs: DropGuard,
}

impl Sampler {
    /// Takes samples until the node stops or the returned value is dropped.
    pub(super) fn start(context: &HttpContext) -> Sampler {
        let samples = Arc::<Mutex<Samples>>::default();
        let stop = CancellationToken::new();
        let taken = samples.clone();
        let started = context.node.clone();
        let run = async move {
            let node = Arc::downgrade(started.wait().await);
            drop(started);
            let mut ticks = interval_at(Instant::now() + INTERVAL, INTERVAL);
            ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            loop {
                ticks.tick().await;
                let Some(node) = node.upgrade() else { return };
                let node = node.for_caller(Principal::new("console", Rights::ALL));
                let Some(seen) = node.stop.run_until_cancelled(ClusterStats::fetch(&node)).await else {
                    return;
                };
                let sample = sample(&node, &seen);
                taken.lock().push(sample);
            }
        };
        background::spawn(stop.clone().run_until_cancelled_owned(run));
        Sampler { samples, _runs: stop.drop_guard() }
    }

    pub(super) fn samples(&self) -> MutexGuard<'_, Samples> {
        self.samples.lock()
    }
}

/// Returns a subscription's key in a sample. A recreated subscription gets another key.
pub(super) fn subscription_key(definition: &Definition) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one((&definition.id, definition.created_ms))
}

fn sample(node: &Access, seen: &ClusterStats) -> Sample {
    let streams: HashSet<u64> = node.visible_streams("").iter().map(|stream| stream.id.0).collect();
    let rates = |of: &StreamFigures| [of.records_in, of.records_out, of.bytes_in, of.bytes_out];
    let active = seen.streams.values().filter(|stream| streams.contains(&stream.id));
    let subscriptions = node.visible_subscriptions("").into_iter().map(|definition| {
        let report = seen.subscriptions.get(&definition.id);
        let values = report.map(|(_, of)| [of.records_behind as f64, of.records_out, of.acks]);
        (subscription_key(&definition), values.unwrap_or([f64::NAN; 3]))
    });
    let nodes = seen.nodes.iter().filter_map(|(id, report)| match report {
        NodeReport::Statistics(summary) => {
            Some((*id, NodeSample { up_ms: summary.up_ms, usage: summary.usage?, cpu_percent: None }))
        }
        NodeReport::Unavailable(_) => None,
    });
    Sample {
        time_ms: now_ms(),
        total: rates(&seen.traffic(|id| streams.contains(&id))),
        streams: active.map(|stream| (stream.id, rates(stream))).collect(),
        subscriptions: subscriptions.collect(),
        nodes: nodes.collect(),
    }
}
