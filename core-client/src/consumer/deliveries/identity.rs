//! Identifies the subscription incarnation that a consumer's acknowledgements belong to.

use hstreamdb_proto::metadata::SUBSCRIPTION_INCARNATION;
use tonic::metadata::MetadataMap;

/// Distinguishes a subscription from a recreated one of the same name, and from itself before a seek.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(in crate::consumer) struct Identity {
    /// Creation time as (seconds, nanoseconds), if the server reports it.
    pub created: Option<(i64, i32)>,
    /// Reported by servers that support seeking.
    pub incarnation: Option<u64>,
}

impl Identity {
    /// Reads the incarnation from response metadata.
    pub(in crate::consumer) fn incarnation_in(metadata: &MetadataMap) -> Option<u64> {
        metadata.get(SUBSCRIPTION_INCARNATION)?.to_str().ok()?.parse().ok()
    }

    /// Merges a newly observed identity. Returns true if the subscription has changed.
    pub(in crate::consumer) fn note(&mut self, seen: Identity) -> bool {
        let differs = match (self.incarnation, seen.incarnation) {
            (Some(before), Some(now)) => before != now,
            _ => matches!((self.created, seen.created), (Some(before), Some(now)) if before != now),
        };
        *self = Identity {
            created: seen.created.or(self.created),
            incarnation: seen.incarnation.or(self.incarnation),
        };
        differs
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seen(created: Option<i64>, incarnation: Option<u64>) -> Identity {
        Identity { created: created.map(|seconds| (seconds, 0)), incarnation }
    }

    #[test]
    fn changed_creation_or_incarnation_is_detected() {
        let mut identity = Identity::default();
        assert!(!identity.note(seen(Some(1), None)));
        assert!(!identity.note(seen(Some(1), Some(7))), "the server learned to say it");
        assert!(!identity.note(seen(None, Some(7))));
        assert!(identity.note(seen(Some(1), Some(8))), "moved");
        assert!(!identity.note(seen(None, None)), "an upstream server knows nothing");
        assert!(identity.note(seen(Some(2), None)), "created again");
        assert!(identity.note(seen(None, Some(9))));
    }
}
