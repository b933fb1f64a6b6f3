//! The command line's own defaults, which rank below the values of an edition.

use hstreamdb_proto::edition::{Edition, Scope};

/// Resolves the options whose default differs from that of the client.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Defaults(pub Option<Edition>);

impl Defaults {
    /// The retention of a new stream, unless the client chooses it.
    pub(crate) fn backlog_duration_secs(self) -> Option<u32> {
        (!self.edition_sets(Scope::Stream, "backlog_duration_secs")).then_some(7 * 86_400)
    }

    /// The ack timeout of a new subscription, unless the client chooses it.
    pub(crate) fn ack_timeout_secs(self) -> Option<u32> {
        (!self.edition_sets(Scope::Subscription, "ack_timeout_secs")).then_some(60)
    }

    /// Whether creating a subscription that exists succeeds without `--if-not-exists`.
    pub(crate) fn accepts_existing_subscription(self) -> bool {
        self.edition_sets(Scope::Subscription, "if_not_exists")
    }

    fn edition_sets(self, scope: Scope, option: &str) -> bool {
        self.0.is_some_and(|edition| edition.values(scope).any(|(name, _)| name == option))
    }
}
