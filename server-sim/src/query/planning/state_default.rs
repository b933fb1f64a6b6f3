//! Applies the setting `keeps_totals` on the node that the client has called. Decision 0125 gives the reasons.

use super::existing::{is_same_apart_from_case, is_same_text};
use super::parsed::Parsed;
use crate::auth::{Principal, Right};
use crate::error::{Class, Result, ServerError};
use crate::query::definitions::action::Action;
use crate::query::definitions::capability::STATE_DEFAULT;
use crate::query::definitions::definition::Definition;
use crate::query::definitions::statement::{NewStatement, refused};
use crate::query::running::manager::Queries;
use hstream_query::engine::Kind;
use hstream_query::internal::StatePolicy;

impl Definition {
    /// Whether the default of `STATE` applies. It protects counted records, and a query that writes the rows of tables
    /// and views to a stream has none. A rebuild would refuse it for writing those rows again.
    pub(crate) fn takes_state_default(&self) -> bool {
        self.is_view || !self.names_no_stream()
    }
}

impl Queries {
    /// Gives a statement the default of `STATE`. It is never a part of the stored text.
    ///
    /// # Errors
    /// The statement needs `START`; [`Class::QueryNeedsUpgrade`] if a node would not apply its `STATE` as this one does.
    pub(crate) fn protect_totals(
        &self,
        caller: &Principal,
        action: &Action,
        parsed: &mut Parsed,
    ) -> Result<()> {
        if parsed.options.state == Some(StatePolicy::Warn) {
            return self.check_nodes_for_state();
        }
        if !parsed.settings.keeps_totals || parsed.options.state.is_some() {
            return Ok(());
        }
        let (stored, is_change) = match action {
            Action::CreateQuery(creation) if creation.or_replace => {
                let new = parsed.statement_of(creation.clone());
                let stored = self.replaced(&new);
                let is_change = stored.as_ref().is_some_and(|stored| !is_same_text(&stored.sql, &new.sql));
                (stored, is_change)
            }
            Action::CreateQuery(creation) => {
                return self.check_start(caller, &parsed.statement_of(creation.clone()), parsed);
            }
            Action::Refresh(Kind::Query, id) => (self.manager.definition(id), true),
            Action::Refresh(..) => (None, true),
            Action::AlterTable(_) if parsed.options.cascade == Some(true) => (None, true),
            _ => return Ok(()),
        };
        if stored.is_some_and(|stored| !stored.takes_state_default()) {
            return Ok(());
        }
        parsed.options.state = Some(StatePolicy::Rebuild);
        // A program must be able to start beside a node of release 0.9, whose `REBUILD` loses nothing either.
        if is_change { self.check_nodes_for_state() } else { Ok(()) }
    }

    /// A cascade reaches the owners of all readers, so this checks every node.
    fn check_nodes_for_state(&self) -> Result<()> {
        self.context.ownership.check_features(&[STATE_DEFAULT.to_owned()].into()).map_err(|shortfall| {
            let text = format!("nothing was changed, because the statement needs {shortfall}");
            ServerError::new(Class::QueryNeedsUpgrade, text)
        })
    }

    /// Refuses a new `INSERT … SELECT` that has got no default of `START`, because of an earlier writer.
    fn check_start(&self, caller: &Principal, new: &NewStatement, parsed: &Parsed) -> Result<()> {
        // The creation reports a missing right.
        if !self.lacks_start(&new.query, parsed) || caller.check(Right::Write, &new.result).is_err() {
            return Ok(());
        }
        let writers = self.earlier_writers(new);
        if writers.is_empty() || writers.iter().any(|writer| is_same_apart_from_case(writer, new)) {
            return Ok(());
        }
        Err(refused(format!(
            "no query was created, because another one has written results of the same source to {}; add WITH \
             (START = EARLIEST) to include the stored records, or WITH (START = LATEST) if that would write a result twice",
            new.result
        )))
    }
}
