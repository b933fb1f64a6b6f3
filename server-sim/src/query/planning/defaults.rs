//! Chooses the defaults of `START` and `DURATION` for a definition. Its stored text has them, so that it means the same
//! on any node.

use super::dialects::with_dialect_of;
use super::existing::{is_same_text, split_head};
use super::parsed::{Parsed, SqlText};
use super::rendering::{Defaults, rendered};
use crate::auth::Principal;
use crate::error::Result;
use crate::query::definitions::definition::{Definition, TEMPORARY};
use crate::query::definitions::statement::NewStatement;
use crate::query::running::manager::Queries;
use hstream_query::engine::{Action, Query, QueryTarget, ServerOptions};
use std::sync::Arc;

impl Queries {
    /// Applies the settings `from_earliest` and `keeps_records`. A statement that cannot have the options is unchanged.
    pub(super) fn with_stored_defaults(
        &self,
        caller: &Principal,
        action: Action,
        parsed: Parsed,
    ) -> (Action, Parsed) {
        let Some(text) = self.text_to_store(&action, &parsed) else { return (action, parsed) };
        self.parse_instead(caller, &parsed, &text).unwrap_or((action, parsed))
    }

    /// Gives a new query defaults.
    ///
    /// # Errors
    /// The statement cannot have these options.
    pub(crate) fn with_defaults(
        &self,
        caller: &Principal,
        parsed: &Parsed,
        defaults: Defaults,
    ) -> Result<(Action, Parsed)> {
        self.parse_instead(caller, parsed, &parsed.rendered_with(defaults))
    }

    /// A [`Query`] is text that includes its options, so it must come from the text that will be stored.
    fn parse_instead(&self, caller: &Principal, parsed: &Parsed, text: &str) -> Result<(Action, Parsed)> {
        self.parse_cached(caller, SqlText { text, ..parsed.request() })
    }

    /// Whether a statement names a stream, and does not say where to start.
    pub(crate) fn lacks_start(&self, query: &Query, parsed: &Parsed) -> bool {
        !parsed.outline.has_start && query.sources.iter().any(|name| self.view_as_source(name).is_none())
    }

    /// Returns `None` if that is the given text.
    fn text_to_store(&self, action: &Action, parsed: &Parsed) -> Option<String> {
        let Parsed { settings, outline, .. } = parsed;
        let Action::CreateQuery(creation) = action else { return None };
        if !(settings.from_earliest || settings.keeps_records) || !outline.stores_query || settings.is_push {
            return None;
        }
        let new = parsed.statement_of(creation.clone());
        if self.context.engine().table(&new.query, &new.context).is_some() {
            return None;
        }
        // Upstream's shell shows the live rows of `SELECT … EMIT CHANGES` with such a stream.
        let name = new.result.strip_prefix(&parsed.namespace).unwrap_or(&new.result);
        if new.into == QueryTarget::NewStream && name.starts_with(TEMPORARY) {
            return None;
        }
        let keeps_start = settings.from_earliest && outline.replaces && !outline.has_start;
        let text = match self.existing(&new) {
            None => parsed.rendered_with(self.defaults_of_new(&new, parsed)),
            Some(_) if !keeps_start => return None,
            Some(stored) if is_same_text(&stored.sql, &new.sql) => repeated_text(&stored, &new, parsed),
            Some(stored) => parsed.rendered_with(self.defaults_of_replacement(&stored, &new, parsed)),
        };
        (*text != *parsed.text).then_some(text)
    }

    fn defaults_of_new(&self, new: &NewStatement, parsed: &Parsed) -> Defaults {
        let settings = parsed.settings;
        Defaults {
            from_earliest: settings.from_earliest
                && self.lacks_start(&new.query, parsed)
                && self.earlier_writer(new).is_none(),
            keeps_records: settings.keeps_records
                && new.into == QueryTarget::NewStream
                && new.options.duration.is_none(),
            // An `INSERT … SELECT` has no name of its own, so the owner must notice a concurrent repetition.
            if_not_exists: new.into == QueryTarget::Stream
                && parsed.accepts_existing()
                && !settings.creates_query,
        }
    }

    /// Gives a replacement the start of its query.
    fn defaults_of_replacement(&self, stored: &Definition, new: &NewStatement, parsed: &Parsed) -> Defaults {
        // A query that writes to a stream never reads a source again, and can be refused for the option.
        let may_read_again = !share_stream(stored, new) || (stored.is_view && self.is_from_earliest(stored));
        Defaults {
            from_earliest: may_read_again && self.lacks_start(&new.query, parsed),
            ..Defaults::default()
        }
    }

    /// Returns a query that has written results of the same records to the target of an `INSERT … SELECT`.
    pub(crate) fn earlier_writer(&self, new: &NewStatement) -> Option<Arc<Definition>> {
        self.earlier_writers(new).into_iter().min_by_key(|one| one.terminated)
    }

    /// Lists all such queries.
    pub(super) fn earlier_writers(&self, new: &NewStatement) -> Vec<Arc<Definition>> {
        let target = self.context.streams.by_name(&new.result).filter(|_| new.into == QueryTarget::Stream);
        let Some(target) = target else { return Vec::new() };
        let catalog = self.context.catalog.read();
        let writers = catalog
            .definitions()
            .filter(|one| !one.is_view && !one.is_deleted() && one.result.stream == target.id);
        writers.filter(|one| share_stream(one, new)).cloned().collect()
    }
}

/// Returns the stored spelling of an unchanged statement. The owner compares texts, and would rebuild a view for
/// another spelling of its start.
fn repeated_text(stored: &Definition, new: &NewStatement, parsed: &Parsed) -> String {
    let text = [split_head(&new.sql).0, split_head(&stored.sql).1].concat();
    let text = rendered(&text, ServerOptions::default(), parsed.options);
    with_dialect_of(&parsed.outline, &text)
}

fn share_stream(stored: &Definition, new: &NewStatement) -> bool {
    let is_named = |name: &str| new.query.sources.iter().any(|source| source == name);
    stored.named_sources().into_iter().any(|(name, is_view)| !is_view && is_named(name))
}
