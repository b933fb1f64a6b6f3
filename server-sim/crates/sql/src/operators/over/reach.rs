//! The rows around the current one that window functions read.

use crate::logical::operator_plans::{Frame, OverFunction, OverPlan};

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Reach {
    /// The largest bounded offsets, in rows.
    pub(super) preceding: u64,
    pub(super) following: u64,
    /// The longest `RANGE` frame with a length.
    pub(super) preceding_ms: Option<i64>,
    /// Whether a value depends on all earlier rows.
    pub(super) has_all_preceding: bool,
    pub(super) has_all_following: bool,
    /// Whether a frame ends with the last peer.
    pub(super) has_range: bool,
    /// Whether a rank depends on ties.
    pub(super) has_ties: bool,
}

impl Reach {
    pub(super) fn of(plan: &OverPlan) -> Reach {
        let mut reach = Reach::default();
        for (_, function) in &plan.functions {
            match function {
                OverFunction::RowNumber => reach.has_all_preceding = true,
                OverFunction::Rank | OverFunction::DenseRank => {
                    (reach.has_all_preceding, reach.has_ties) = (true, true);
                }
                OverFunction::Offset { rows, .. } => reach.include(*rows),
                OverFunction::Aggregate { frame: Frame::Rows(first, last), .. } => {
                    first.iter().chain(last).for_each(|offset| reach.include(*offset));
                    reach.has_all_preceding |= first.is_none();
                    reach.has_all_following |= last.is_none();
                }
                OverFunction::Aggregate { frame: Frame::Range(length), .. } => {
                    reach.preceding_ms = reach.preceding_ms.max(*length);
                    reach.has_all_preceding |= length.is_none();
                    reach.has_all_following |= plan.order.is_empty();
                    reach.has_range = true;
                }
            }
        }
        reach
    }

    fn include(&mut self, offset: i64) {
        let side = if offset < 0 { &mut self.preceding } else { &mut self.following };
        *side = (*side).max(offset.unsigned_abs());
    }

    /// Whether a change of a row affects only a fixed number of rows around it.
    pub(super) fn is_local(&self) -> bool {
        !self.has_all_preceding && !self.has_all_following && !self.has_range
    }
}
