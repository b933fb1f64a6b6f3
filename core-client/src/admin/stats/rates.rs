//! Per-second rates of streams, averaged over recent intervals.

use super::NodeFailure;
use crate::{
    client::Client,
    cluster::{ForNode, NodeAddress, Target, unary},
    error::{Error, ErrorKind, Result},
    named_enum::named_enum,
    retry::Operation,
    value::described,
};
use hstreamdb_proto::api;
use std::{collections::BTreeMap, time::Duration};

named_enum! {
    /// A per-second rate that nodes measure for each stream.
    #[non_exhaustive]
    #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
    pub enum StreamRate {
        /// Bytes appended.
        AppendInBytes = "append_in_bytes",
        /// Records appended.
        AppendInRecords = "append_in_records",
        /// Append requests.
        AppendInRequests = "append_in_requests",
        /// Failed append requests.
        AppendFailedRequests = "append_failed_requests",
    }
}

impl StreamRate {
    /// All rates.
    pub const ALL: &'static [StreamRate] = Self::VARIANTS;

    /// Returns the rate with this [`name`](Self::name).
    pub fn from_name(name: &str) -> Option<StreamRate> {
        Self::ALL.iter().copied().find(|rate| rate.name() == name)
    }
}

described! {
    /// A rate of every stream, summed over all nodes.
    #[derive(Debug, Clone)]
    pub struct ClusterRates {
        /// For each stream, one per-second rate per interval, summed over the nodes that responded.
        pub rates: BTreeMap<String, Vec<f64>>,
        /// The nodes that responded.
        pub nodes: Vec<NodeAddress>,
        /// The nodes that did not respond. Their traffic is missing from `rates`.
        pub failures: Vec<NodeFailure>,
    }
}

impl Client {
    /// Returns a per-second rate of a stream on one node, averaged over each of `intervals`. Each interval ends now.
    /// Returns `None` if the node has no statistics for the stream.
    ///
    /// # Errors
    /// `InvalidArgument` if `intervals` is empty, or an interval is shorter than 1 ms or longer than the server's
    /// history (10 minutes); `Unavailable`, `Timeout`, `Closed`; `Codec` if the response does not match the request.
    pub async fn stream_time_series(
        &self,
        node: &NodeAddress,
        rate: StreamRate,
        stream: &str,
        intervals: &[Duration],
    ) -> Result<Option<Vec<f64>>> {
        const NAME: &str = "get time series";
        let request = api::PerStreamTimeSeriesStatsRequest {
            method: rate.name().to_owned(),
            stream_name: stream.to_owned(),
            intervals: Some(to_wire(intervals).map_err(|error| error.with_resource(stream))?),
        };
        let target = Target::Node(node.clone());
        let answer = unary!(
            self.cluster,
            per_stream_time_series_stats(request),
            Operation::read(NAME),
            Some(stream),
            target
        )
        .await?;
        answer.stats.map(|stats| check_intervals(node, stream, intervals, stats)).transpose()
    }

    /// Like [`stream_time_series`](Self::stream_time_series), for every stream that the node has statistics for.
    ///
    /// # Errors
    /// As [`stream_time_series`](Self::stream_time_series).
    pub async fn stream_time_series_all(
        &self,
        node: &NodeAddress,
        rate: StreamRate,
        intervals: &[Duration],
    ) -> Result<BTreeMap<String, Vec<f64>>> {
        self.rates_of(node, None, rate, intervals).await
    }

    async fn rates_of(
        &self,
        node: &NodeAddress,
        id: Option<u32>,
        rate: StreamRate,
        intervals: &[Duration],
    ) -> Result<BTreeMap<String, Vec<f64>>> {
        const NAME: &str = "get time series of all streams";
        let request = api::PerStreamTimeSeriesStatsAllRequest {
            method: rate.name().to_owned(),
            intervals: Some(to_wire(intervals).map_err(|error| error.with_operation(NAME))?),
        };
        let target = Target::Node(node.clone());
        let answer = unary!(
            self.cluster,
            per_stream_time_series_stats_all(ForNode(id, request)),
            Operation::read(NAME),
            None,
            target
        )
        .await?;
        let fit = |(stream, stats): (String, _)| {
            let rates = check_intervals(node, &stream, intervals, stats)?;
            Ok((stream, rates))
        };
        answer.stats.into_iter().map(fit).collect()
    }

    /// Returns a rate of every stream, summed over all nodes. The result lists the nodes that did not respond, as
    /// for [`get_stats_all_nodes`](Self::get_stats_all_nodes).
    ///
    /// # Errors
    /// The errors of [`stream_time_series`](Self::stream_time_series), if no node responds.
    pub async fn stream_time_series_all_nodes(
        &self,
        rate: StreamRate,
        intervals: &[Duration],
    ) -> Result<ClusterRates> {
        let (answers, failures) = self
            .on_all_nodes("get time series of all streams", |node, id| async move {
                self.rates_of(&node, Some(id), rate, intervals).await
            })
            .await?;
        Ok(add_up(answers, failures))
    }
}

fn add_up(
    answers: Vec<(NodeAddress, BTreeMap<String, Vec<f64>>)>,
    failures: Vec<NodeFailure>,
) -> ClusterRates {
    let mut all = ClusterRates { rates: BTreeMap::new(), nodes: Vec::new(), failures };
    for (node, answer) in answers {
        all.nodes.push(node);
        for (stream, rates) in answer {
            let sums = all.rates.entry(stream).or_insert_with(|| vec![0.0; rates.len()]);
            for (sum, rate) in sums.iter_mut().zip(rates) {
                *sum += rate;
            }
        }
    }
    all
}

fn to_wire(intervals: &[Duration]) -> Result<api::StatsIntervalVals> {
    let invalid =
        |message: String| Error::new(ErrorKind::InvalidArgument, "get time series").with_message(message);
    if intervals.is_empty() {
        return Err(invalid("at least one interval is required".to_owned()));
    }
    let millis = |interval: &Duration| {
        i32::try_from(interval.as_millis())
            .ok()
            .filter(|ms| *ms > 0)
            .ok_or_else(|| invalid(format!("an interval of {interval:?} is out of range")))
    };
    Ok(api::StatsIntervalVals { intervals: intervals.iter().map(millis).collect::<Result<_>>()? })
}

/// Checks that the response has one rate per interval.
fn check_intervals(
    node: &NodeAddress,
    stream: &str,
    intervals: &[Duration],
    stats: api::StatsDoubleVals,
) -> Result<Vec<f64>> {
    if stats.vals.len() == intervals.len() {
        return Ok(stats.vals);
    }
    Err(Error::new(ErrorKind::Codec, "get time series").with_resource(stream).with_node(node).with_message(
        format!("requested {} intervals, but the node returned {} rates", intervals.len(), stats.vals.len()),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_intervals_are_refused_locally() {
        for intervals in [&[][..], &[Duration::ZERO], &[Duration::from_secs(1), Duration::MAX]] {
            assert_eq!(to_wire(intervals).unwrap_err().kind(), ErrorKind::InvalidArgument);
        }
        assert_eq!(to_wire(&[Duration::from_secs(4)]).unwrap().intervals, [4000]);
    }

    #[test]
    fn rates_of_several_nodes_are_added_up_by_stream_and_interval() {
        let answer = |port, rates: &[(&str, [f64; 2])]| {
            let rates = rates.iter().map(|(stream, rates)| ((*stream).to_owned(), rates.to_vec()));
            (NodeAddress::new("n", port), rates.collect())
        };
        let answers =
            vec![answer(1, &[("a", [1.0, 2.0]), ("b", [5.0, 0.0])]), answer(2, &[("a", [0.5, 0.25])])];
        let all = add_up(answers, Vec::new());
        assert_eq!(all.nodes.len(), 2);
        assert_eq!(all.rates, [("a".to_owned(), vec![1.5, 2.25]), ("b".to_owned(), vec![5.0, 0.0])].into());
    }

    #[test]
    fn an_answer_of_another_length_is_an_error() {
        let node = NodeAddress::new("n", 1);
        let stats = api::StatsDoubleVals { vals: vec![1.0] };
        let second = Duration::from_secs(1);
        assert_eq!(check_intervals(&node, "s", &[second], stats.clone()).unwrap(), [1.0]);
        assert_eq!(check_intervals(&node, "s", &[second; 2], stats).unwrap_err().kind(), ErrorKind::Codec);
    }
}
