//! Applies the setting `keeps_totals` on the node that the client has called. Decision 0125 gives the reasons.

use super::existing::{is_same_apart_from_case, is_same_text};
use super::parsed::Parsed;
use crate::auth::{Principal, Right};
use crate::cluster::ownership::Kind as Owned;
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
    /// The statement needs `START`; [`Class::QueryNeedsUpgrade`] if a node would apply its `STATE` differently.
    pub(crate) async fn protect_totals(
        &self,
        caller: &Principal,
        action: &Action,
        parsed: &mut Parsed,
    ) -> Result<()> {
        let has_default = parsed.settings.keeps_totals && parsed.options.state.is_none();
        if !has_default && parsed.options.state != Some(StatePolicy::Warn) {
            return Ok(());
        }
        let cascades = has_default && parsed.options.cascade == Some(true);
        let view = |name: &str| self.context.catalog.read().view(name).cloned();
        let mut repeats = false;
        let stored = match action {
            Action::CreateQuery(creation) => {
                let new = parsed.statement_of(creation.clone());
                if !creation.or_replace {
                    return self.check_start(caller, &new, parsed);
                }
                let stored = self.replaced(&new);
                repeats = stored.as_ref().is_none_or(|stored| is_same_text(&stored.sql, &new.sql));
                stored
            }
            Action::Refresh(Kind::Query, id) => self.manager.definition(id),
            Action::Refresh(_, name) => view(name),
            Action::AlterTable(change) if cascades || !has_default => view(&change.name),
            _ => return Ok(()),
        };
        if has_default {
            if stored.as_ref().is_some_and(|stored| !stored.takes_state_default()) {
                return Ok(());
            }
            parsed.options.state = Some(StatePolicy::Rebuild);
            // A program must be able to start beside a node of release 0.9, whose `REBUILD` loses nothing either.
            if repeats {
                return Ok(());
            }
        }
        let Some(stored) = stored else { return Ok(()) };
        self.check_nodes_for_state(&stored.id, cascades).await
    }

    /// Checks the owner of a query, or every node for a cascade.
    async fn check_nodes_for_state(&self, id: &str, cascades: bool) -> Result<()> {
        let ownership = &self.context.ownership;
        let Err(shortfall) = ownership.check_features(&[STATE_DEFAULT.to_owned()].into()) else {
            return Ok(());
        };
        let owner = ownership.owner_of(Owned::Query, id).await;
        if !cascades && !owner.is_ok_and(|owner| shortfall.nodes.contains(&owner)) {
            return Ok(());
        }
        let text = format!("nothing was changed, because the statement needs {shortfall}");
        Err(ServerError::new(Class::QueryNeedsUpgrade, text))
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
