//! Applies the option `STATE`, which lets a replacement neither discard state nor mix old and new counts.

use super::continuation::{Continuation, PLAN_KEPT};
use crate::error::Result;
use crate::query::definitions::definition::Definition;
use crate::query::definitions::statement::refused;
use crate::query::running::manager::Queries;
use hstream_query::internal::StatePolicy;

impl Queries {
    /// Returns a continuation that loses nothing, if the statement has the option.
    ///
    /// # Errors
    /// There is none. The query is unchanged.
    pub(super) async fn with_policy(
        &self,
        chosen: Continuation,
        policy: Option<StatePolicy>,
        before: &Definition,
        after: &Definition,
    ) -> Result<Continuation> {
        // Such a query loses nothing. If it cannot list its old results, that has a warning of its own.
        if matches!(policy, None | Some(StatePolicy::Rebuild))
            && matches!(chosen, Continuation::Reset { notice: Some(_) })
            && self.withdraws_results(before, after)
        {
            return Ok(Continuation::Reset { notice: None });
        }
        let (Continuation::Resume { notice }
        | Continuation::Reset { notice }
        | Continuation::Rebuild { notice, .. }) = &chosen;
        let (Some(policy), Some(loss)) = (policy, notice.as_deref().filter(|notice| *notice != PLAN_KEPT))
        else {
            return Ok(chosen);
        };
        if policy == StatePolicy::Discard {
            return Ok(chosen);
        }
        // Such a view is computed from the current rows of its sources.
        if after.is_view && before.names_no_stream() && after.names_no_stream() {
            return Ok(Continuation::Reset { notice: None });
        }
        let remedy = match (policy, self.can_rebuild(before, after).await?) {
            (StatePolicy::Rebuild, true) => {
                return Ok(Continuation::Rebuild { keeps_start: true, notice: None });
            }
            (StatePolicy::Keep, true) => "STATE = REBUILD counts its records again",
            _ if !after.is_view => "a rebuild would write its results a second time",
            _ => {
                "a rebuild needs the same streams with all counted records, and neither a view as a source nor a dead-letter stream"
            }
        };
        Err(refused(format!(
            "{} was not replaced, because it cannot keep its state; {remedy}. Use WITH (STATE = DISCARD) to \
             replace it with empty state, or leave out STATE to accept this effect: {loss}",
            before.reader_id()
        )))
    }
}
