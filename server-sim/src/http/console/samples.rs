//! The last hour of the cluster's statistics, in bounded memory.

use crate::cluster::NodeId;
use hstreamdb_proto::internal::ProcessUsage;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// Interval between samples. It equals the interval of the rates, so the samples cover all traffic.
pub(super) const INTERVAL: Duration = Duration::from_secs(10);
/// Maximum number of samples: one hour.
pub(super) const MAX_SAMPLES: usize = 360;
/// Maximum streams, and maximum subscriptions, in one sample.
const MAX_ROWS: usize = 256;

/// The statistics of the cluster at one time. NaN stands for an unknown value.
#[derive(Debug, Default)]
pub(super) struct Sample {
    pub(super) time_ms: u64,
    /// The sum of all streams.
    pub(super) total: [f64; 4],
    /// Records in, records out, bytes in and bytes out per second.
    pub(super) streams: Table<4>,
    /// Lag in records, and records delivered and acknowledged per second.
    pub(super) subscriptions: Table<3>,
    pub(super) nodes: BTreeMap<NodeId, NodeSample>,
}

/// The process of one node at the time of a sample.
#[derive(Debug, Clone, Copy)]
pub(super) struct NodeSample {
    pub(super) up_ms: u64,
    pub(super) usage: ProcessUsage,
    /// CPU use since the previous sample, where 100 is one core. Set by [`Samples::push`].
    pub(super) cpu_percent: Option<f64>,
}

/// The values of the [`MAX_ROWS`] most active resources, by key.
#[derive(Debug, Default)]
pub(super) struct Table<const N: usize> {
    /// Sorted by key. Rows of zeros are omitted.
    rows: Vec<(u64, [f64; N])>,
    is_truncated: bool,
}

impl<const N: usize> FromIterator<(u64, [f64; N])> for Table<N> {
    fn from_iter<I: IntoIterator<Item = (u64, [f64; N])>>(rows: I) -> Self {
        let mut rows: Vec<_> = rows.into_iter().filter(|(_, values)| *values != [0.0; N]).collect();
        let is_truncated = rows.len() > MAX_ROWS;
        // Unknown rows go first: a truncated table reports omitted rows as unknown anyway.
        let activity = |values: &[f64; N]| values.iter().sum::<f64>().max(0.0);
        rows.sort_unstable_by(|(_, one), (_, other)| activity(other).total_cmp(&activity(one)));
        rows.truncate(MAX_ROWS);
        rows.shrink_to_fit();
        rows.sort_unstable_by_key(|(key, _)| *key);
        Table { rows, is_truncated }
    }
}

impl<const N: usize> Table<N> {
    /// Returns the values of one resource.
    pub(super) fn get(&self, key: u64) -> [f64; N] {
        let found = self.rows.binary_search_by_key(&key, |(key, _)| *key).ok();
        let omitted = if self.is_truncated { f64::NAN } else { 0.0 };
        found.and_then(|index| self.rows.get(index)).map_or([omitted; N], |(_, values)| *values)
    }

    /// Sums the stored rows whose key passes `is_included`.
    pub(super) fn sum(&self, is_included: impl Fn(u64) -> bool) -> [f64; N] {
        let mut sum = [0.0; N];
        for (_, values) in self.rows.iter().filter(|(key, _)| is_included(*key)) {
            sum.iter_mut().zip(values).for_each(|(sum, value)| *sum += value);
        }
        sum
    }
}

/// The newest [`MAX_SAMPLES`] samples, oldest first.
#[derive(Debug, Default)]
pub(super) struct Samples(VecDeque<Sample>);

impl Samples {
    /// Adds a sample, and computes the CPU use of its nodes.
    pub(super) fn push(&mut self, mut sample: Sample) {
        // Times must ascend, also after the clock was set back.
        self.0.retain(|earlier| earlier.time_ms < sample.time_ms);
        for (id, node) in &mut sample.nodes {
            node.cpu_percent = cpu_percent(self.0.back().and_then(|last| last.nodes.get(id)), node);
        }
        if self.0.len() >= MAX_SAMPLES {
            self.0.pop_front();
        }
        self.0.push_back(sample);
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Sample> + Clone {
        self.0.iter()
    }

    /// Returns a node's CPU use in the newest sample.
    pub(super) fn cpu_percent(&self, node: NodeId) -> Option<f64> {
        self.0.back()?.nodes.get(&node)?.cpu_percent
    }
}

fn cpu_percent(before: Option<&NodeSample>, now: &NodeSample) -> Option<f64> {
    let is_same_run =
        |before: &&NodeSample| before.up_ms < now.up_ms && before.usage.cpu_seconds <= now.usage.cpu_seconds;
    let (since_ms, used) = match before.filter(is_same_run) {
        Some(before) => (before.up_ms, before.usage.cpu_seconds),
        // The process has just started, so its total is recent.
        None if (INTERVAL / 2..INTERVAL * 2).contains(&Duration::from_millis(now.up_ms)) => (0, 0.0),
        None => return None,
    };
    Some(100.0 * (now.usage.cpu_seconds - used) / Duration::from_millis(now.up_ms - since_ms).as_secs_f64())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(time_ms: u64) -> Sample {
        Sample { time_ms, ..Sample::default() }
    }

    #[test]
    fn samples_cover_one_hour_in_ascending_order() {
        let mut samples = Samples::default();
        (1..=400).for_each(|number| samples.push(at(number * 10_000)));
        let times =
            |samples: &Samples| samples.iter().map(|sample| sample.time_ms / 10_000).collect::<Vec<_>>();
        assert_eq!(times(&samples), (41..=400).collect::<Vec<_>>());
        samples.push(at(430_000));
        assert_eq!(times(&samples), [41, 42, 43]);
    }

    #[test]
    fn omitted_rows_are_zero_unless_the_table_was_truncated() {
        let few: Table<1> = [(9, [2.0]), (3, [0.0]), (4, [f64::NAN])].into_iter().collect();
        assert_eq!((few.get(9), few.get(3), few.get(5)), ([2.0], [0.0], [0.0]));
        assert!(few.get(4)[0].is_nan());
        let many: Table<1> = (1..=1000).map(|key| (key, [key as f64])).collect();
        assert_eq!(
            (many.rows.len(), many.get(745), many.sum(|key| key > 998)),
            (MAX_ROWS, [745.0], [1999.0])
        );
        assert!(many.get(744)[0].is_nan());
    }

    #[test]
    fn cpu_use_is_measured_within_one_run_of_a_node() {
        let mut samples = Samples::default();
        let mut time_ms = 0;
        let mut measured = |up_ms, cpu_seconds| {
            time_ms += 10_000;
            let usage = ProcessUsage { resident_bytes: 0, cpu_seconds };
            let nodes = [(NodeId(1), NodeSample { up_ms, usage, cpu_percent: None })].into();
            samples.push(Sample { nodes, ..at(time_ms) });
            samples.cpu_percent(NodeId(1))
        };
        assert_eq!(measured(500_000, 70.0), None);
        assert_eq!(measured(510_000, 85.0), Some(150.0));
        assert_eq!(measured(8_000, 2.0), Some(25.0), "the node has restarted");
    }
}
