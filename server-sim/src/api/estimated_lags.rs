//! The subscriptions in a node's statistics whose lag is an estimate.
//!
//! They travel as metadata of the `GetFigures` response, because that message is released and cannot gain fields.

use hstreamdb_proto::internal::Figures;
use std::collections::HashSet;
use tonic::metadata::MetadataMap;

/// A JSON list of indexes into the response's subscriptions. Without it, every lag is an estimate.
const METADATA_KEY: &str = "x-hstream-estimated-lags";
/// Maximum length of the list, which must fit in a header.
const MAX_LISTED: usize = 512;

/// The ids of the subscriptions with an estimated lag.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct EstimatedLags(pub(crate) HashSet<String>);

impl EstimatedLags {
    /// Adds the list to the response that holds `figures`.
    pub(super) fn attach(&self, figures: &Figures, metadata: &mut MetadataMap) {
        let estimated = figures.subscriptions.iter().enumerate().filter(|(_, one)| self.0.contains(&one.id));
        let indexes: Vec<usize> = estimated.map(|(index, _)| index).collect();
        if indexes.len() <= MAX_LISTED
            && let Ok(value) = serde_json::json!(indexes).to_string().parse()
        {
            metadata.insert(METADATA_KEY, value);
        }
    }

    /// Reads the list from a response. Earlier releases send none, and do estimate.
    pub(crate) fn of(figures: &Figures, metadata: &MetadataMap) -> EstimatedLags {
        let indexes: Option<HashSet<usize>> =
            metadata.get(METADATA_KEY).and_then(|value| serde_json::from_slice(value.as_bytes()).ok());
        let all = figures.subscriptions.iter().enumerate();
        let estimated = all.filter(|(index, _)| indexes.as_ref().is_none_or(|listed| listed.contains(index)));
        EstimatedLags(estimated.map(|(_, one)| one.id.clone()).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hstreamdb_proto::internal::SubscriptionFigures;

    #[test]
    fn short_id_list_round_trips_and_a_long_one_marks_all_lags_estimated() {
        let ids = |range: std::ops::Range<usize>| range.map(|number| format!("s{number}"));
        let subscriptions = ids(0..1000).map(|id| SubscriptionFigures { id, ..Default::default() }).collect();
        let figures = Figures { subscriptions, ..Figures::default() };
        for (sent, received) in [(0..0, 0..0), (7..9, 7..9), (0..MAX_LISTED + 1, 0..1000)] {
            let mut metadata = MetadataMap::new();
            EstimatedLags(ids(sent).collect()).attach(&figures, &mut metadata);
            assert_eq!(EstimatedLags::of(&figures, &metadata), EstimatedLags(ids(received).collect()));
        }
    }
}
