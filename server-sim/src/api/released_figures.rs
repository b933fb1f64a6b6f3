//! The statistics of a node as `GetFigures` carries them, for nodes before 0.7.
//!
//! The message `Figures` cannot gain fields, so release `ecff041c` sends two further statistics as JSON in the metadata.

use hstreamdb_proto::internal::{Figures, NodeStatistics, ProcessUsage};
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::collections::HashSet;
use tonic::Response;

/// Indexes into the response's subscriptions. Without the list, every lag is an estimate.
const ESTIMATED_LAGS: &str = "x-hstream-estimated-lags";
/// Maximum length of that list, which must fit in a header.
const MAX_LISTED: usize = 512;
const USAGE: &str = "x-hstream-usage";

#[derive(Serialize, Deserialize)]
struct Usage {
    resident_bytes: u64,
    cpu_seconds: f64,
}

pub(super) fn to_response(statistics: NodeStatistics) -> Response<Figures> {
    let figures = statistics.figures.unwrap_or_default();
    let estimated: HashSet<String> = statistics.estimated_lags.into_iter().collect();
    let listed = figures.subscriptions.iter().enumerate().filter(|(_, one)| estimated.contains(&one.id));
    let indexes: Vec<usize> = listed.map(|(index, _)| index).collect();
    let indexes = (indexes.len() <= MAX_LISTED).then(|| json!(indexes));
    let usage = statistics
        .usage
        .map(|usage| Usage { resident_bytes: usage.resident_bytes, cpu_seconds: usage.cpu_seconds });
    let mut response = Response::new(figures);
    for (key, json) in [(ESTIMATED_LAGS, indexes), (USAGE, usage.map(|usage| json!(usage)))] {
        if let Some(value) = json.and_then(|json| json.to_string().parse().ok()) {
            response.metadata_mut().insert(key, value);
        }
    }
    response
}

pub(crate) fn from_response(response: Response<Figures>) -> NodeStatistics {
    let (metadata, figures, _) = response.into_parts();
    let json = |key| metadata.get(key).map_or(&[][..], |value| value.as_bytes());
    let indexes: Option<HashSet<usize>> = serde_json::from_slice(json(ESTIMATED_LAGS)).ok();
    let all = figures.subscriptions.iter().enumerate();
    let estimated = all.filter(|(index, _)| indexes.as_ref().is_none_or(|listed| listed.contains(index)));
    let usage: Option<Usage> = serde_json::from_slice(json(USAGE)).ok();
    NodeStatistics {
        estimated_lags: estimated.map(|(_, one)| one.id.clone()).collect(),
        usage: usage
            .map(|Usage { resident_bytes, cpu_seconds }| ProcessUsage { resident_bytes, cpu_seconds }),
        figures: Some(figures),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hstreamdb_proto::internal::SubscriptionFigures;

    #[test]
    fn short_list_of_estimates_arrives_and_long_list_marks_all() {
        let ids = |range: std::ops::Range<usize>| range.map(|number| format!("s{number}"));
        let statistics = |estimated| {
            let subscriptions =
                ids(0..1000).map(|id| SubscriptionFigures { id, ..Default::default() }).collect();
            NodeStatistics {
                figures: Some(Figures { subscriptions, ..Figures::default() }),
                usage: Some(ProcessUsage { resident_bytes: 7, cpu_seconds: 1.5 }),
                estimated_lags: ids(estimated).collect(),
            }
        };
        for (sent, received) in [(0..0, 0..0), (7..9, 7..9), (0..MAX_LISTED + 1, 0..1000)] {
            assert_eq!(from_response(to_response(statistics(sent))), statistics(received));
        }
    }
}
