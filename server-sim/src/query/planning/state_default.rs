//! Applies the setting `keeps_totals` on the node that the client has called. Decision 0125 gives the reasons.

use super::existing::is_same_apart_from_case;
use super::parsed::Parsed;
use crate::auth::{Principal, Right};
use crate::error::Result;
use crate::query::definitions::definition::Definition;
use crate::query::definitions::statement::{NewStatement, refused};
use crate::query::running::manager::Queries;
use hstream_query::engine::{Action, Kind, StatePolicy};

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
    /// The statement needs `START`.
    pub(crate) fn protect_totals(
        &self,
        caller: &Principal,
        action: &Action,
        parsed: &mut Parsed,
    ) -> Result<()> {
        let has_default = parsed.settings.keeps_totals && parsed.options.state.is_none();
        if !has_default && parsed.options.state != Some(StatePolicy::Warn) {
            return Ok(());
        }
        let view = |name: &str| self.context.catalog.read().view(name).cloned();
        let stored = match action {
            Action::CreateQuery(creation) => {
                let new = parsed.statement_of(creation.clone());
                if !creation.or_replace {
                    return self.check_start(caller, &new, parsed);
                }
                self.replaced(&new)
            }
            Action::Refresh(Kind::Query, id) => self.manager.definition(id),
            Action::Refresh(_, name) => view(name),
            Action::AlterTable(change) if parsed.options.cascade == Some(true) => view(&change.name),
            _ => return Ok(()),
        };
        if has_default && stored.is_none_or(|stored| stored.takes_state_default()) {
            parsed.options.state = Some(StatePolicy::Rebuild);
        }
        Ok(())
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
