//! Applies the option `STATE`, which lets a replacement neither discard state nor mix old and new counts.

use super::continuation::Continuation;
use crate::error::Result;
use crate::query::definitions::definition::Definition;
use crate::query::definitions::statement::{NewStatement, refused};
use crate::query::running::manager::Queries;
use hstream_query::engine::StatePolicy;

const WOULD_REPEAT: &str = "a rebuild would write its results a second time";
const REBUILD_NEEDS: &str = "a rebuild needs the same streams with all counted records, no dead-letter stream, and \
                             START = EARLIEST if the view looks rows up";

impl Queries {
    /// Returns a continuation that loses nothing, if the statement has the option.
    ///
    /// # Errors
    /// There is none. The query is unchanged.
    pub(super) async fn with_policy(
        &self,
        chosen: Continuation,
        new: &NewStatement,
        before: &Definition,
        after: &Definition,
    ) -> Result<Continuation> {
        let policy = new.server_options.state.filter(|policy| *policy != StatePolicy::Warn);
        // Such a query loses nothing. If it cannot list its old results, that has a warning of its own.
        if matches!(policy, None | Some(StatePolicy::Rebuild))
            && matches!(chosen, Continuation::Reset { notice: Some(_) })
            && self.withdraws_results(before, after)
        {
            return Ok(Continuation::Reset { notice: None });
        }
        // Such a view is computed from the current rows of its sources.
        let resets_without_loss = after.is_view && before.names_no_stream() && after.names_no_stream();
        let obstacle = if after.is_view { REBUILD_NEEDS } else { WOULD_REPEAT };
        let keeps_earlier_zone_rules = matches!(chosen, Continuation::Resume { notice: None })
            && before.outdated_zone(self.context.engine()).is_some();
        if policy == Some(StatePolicy::Rebuild)
            && keeps_earlier_zone_rules
            && self.may_rebuild_unchanged(before, new)
        {
            return Ok(if resets_without_loss {
                Continuation::Reset { notice: None }
            } else if self.can_rebuild_on_request(before, after).await? {
                Continuation::Rebuild { keeps_start: true, notice: None }
            } else {
                let remedy = if after.is_view {
                    "drop it and create it with START = EARLIEST to count the stored records, or use STATE = DISCARD"
                } else {
                    "use STATE = DISCARD"
                };
                let notice = format!(
                    "the query keeps its state from earlier time zone rules, because {obstacle}; {remedy} once to start \
                     with empty state"
                );
                Continuation::Resume { notice: Some(notice) }
            });
        }
        if resets_without_loss && policy.is_none() && matches!(chosen, Continuation::Reset { .. }) {
            return Ok(Continuation::Reset { notice: None });
        }
        let (Some(policy), Some(loss)) = (policy, chosen.loss()) else { return Ok(chosen) };
        if policy == StatePolicy::Discard {
            return Ok(chosen);
        }
        if resets_without_loss {
            return Ok(Continuation::Reset { notice: None });
        }
        // It has no totals. The warning stays, because a query that had failed may be within a record.
        if policy == StatePolicy::Rebuild && self.context.traits_of(before).is_record_wise {
            return Ok(chosen);
        }
        let remedy = match (policy, self.can_rebuild_on_request(before, after).await?) {
            (StatePolicy::Rebuild, true) => {
                return Ok(Continuation::Rebuild { keeps_start: true, notice: None });
            }
            (StatePolicy::Keep, true) => "STATE = REBUILD counts its records again",
            _ => obstacle,
        };
        Err(refused(format!(
            "{} was not replaced, because it cannot keep its state; {remedy}. STATE = DISCARD empties every query \
             that a statement replaces, so run that only once. Use WITH (STATE = WARN) to accept this effect: {loss}",
            before.reader_id()
        )))
    }
}
