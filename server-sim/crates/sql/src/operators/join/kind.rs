//! The results that each kind of join has.

use crate::logical::operator_plans::JoinKind;

impl JoinKind {
    /// Whether a matching pair is a result.
    pub(super) fn emits_pairs(self) -> bool {
        !matches!(self, JoinKind::Semi | JoinKind::Anti)
    }

    /// Whether a row of this side is a result by itself, given whether it has a match.
    pub(super) fn emits_alone(self, side: usize, has_match: bool) -> bool {
        match self {
            JoinKind::Inner => false,
            JoinKind::Left | JoinKind::Anti => side == 0 && !has_match,
            JoinKind::Right => side == 1 && !has_match,
            JoinKind::Full => !has_match,
            JoinKind::Semi => side == 0 && has_match,
        }
    }

    /// Whether the join must know which rows of this side have a match.
    pub(super) fn tracks_matches(self, side: usize) -> bool {
        self.emits_alone(side, true) || self.emits_alone(side, false)
    }

    /// Whether a row of this side needs no further match after its first.
    pub(super) fn stops_at_first_match(self, side: usize) -> bool {
        side == 0 && !self.emits_pairs()
    }
}
