//! Writes the defaults of `START` and `DURATION` into the text of a definition, so that it means the same on any node.

use super::dialects::with_dialect_of;
use super::existing::{is_same_text, split_head};
use super::parsed::{Parsed, SqlText, rendered};
use crate::auth::Principal;
use crate::error::Result;
use crate::query::definitions::definition::Definition;
use crate::query::definitions::statement::{NewStatement, QueryTarget};
use crate::query::running::manager::Queries;
use hstream_query::engine::{Command, Query};
use hstream_query::internal::ServerOptions;
use hstreamdb_proto::parse::sql::with_option;
use std::sync::Arc;

impl Queries {
    /// Applies the settings `from_earliest` and `keeps_records`. A statement that cannot have the options is unchanged.
    pub(super) fn with_stored_defaults(
        &self,
        caller: &Principal,
        command: Command,
        parsed: Parsed,
    ) -> (Command, Parsed) {
        let text = self.text_with_defaults(&command, &parsed).filter(|text| **text != *parsed.text);
        text.and_then(|text| self.parse_instead(caller, &parsed, &text).ok()).unwrap_or((command, parsed))
    }

    /// Parses another text with the settings of a statement.
    pub(crate) fn parse_instead(
        &self,
        caller: &Principal,
        parsed: &Parsed,
        text: &str,
    ) -> Result<(Command, Parsed)> {
        self.parse_cached(caller, SqlText { text, ..parsed.request() })
    }

    /// Returns the text with `START = EARLIEST`, unless it has a start or names no stream.
    pub(crate) fn text_from_earliest(&self, query: &Query, parsed: &Parsed) -> Option<String> {
        let names_stream = query.sources.iter().any(|name| self.view_as_source(name).is_none());
        (names_stream && !parsed.outline.has_start)
            .then(|| with_option(&parsed.rendered(), "START", "EARLIEST"))
    }

    fn text_with_defaults(&self, command: &Command, parsed: &Parsed) -> Option<String> {
        let Parsed { settings, outline, .. } = parsed;
        if !(settings.from_earliest || settings.keeps_records) || !outline.stores_query || settings.is_push {
            return None;
        }
        let new = parsed.new_statement(command.clone()).ok()?;
        if self.context.engine().ok()?.internals().table(&new.query, &new.context).is_some() {
            return None;
        }
        if let Some(stored) = self.existing(&new) {
            let keeps_start = settings.from_earliest && outline.replaces && !outline.has_start;
            return keeps_start.then(|| self.text_with_start_of(&stored, &new, parsed))?;
        }
        let from_earliest = settings.from_earliest && self.earlier_writer(&new).is_none();
        let text = self.text_from_earliest(&new.query, parsed).filter(|_| from_earliest);
        if settings.keeps_records && new.into == QueryTarget::NewStream && new.options.duration.is_none() {
            return Some(with_option(text.as_deref().unwrap_or(&parsed.text), "DURATION", "UNLIMITED"));
        }
        // An `INSERT … SELECT` has no name of its own, so the owner must notice a concurrent repetition.
        if new.into == QueryTarget::Stream && parsed.accepts_existing() && !settings.creates_query {
            return Some(with_option(text.as_deref().unwrap_or(&parsed.text), "IF_NOT_EXISTS", "TRUE"));
        }
        text
    }

    /// Gives a replacement the start of its query.
    fn text_with_start_of(&self, stored: &Definition, new: &NewStatement, parsed: &Parsed) -> Option<String> {
        if is_same_text(&stored.sql, &new.sql) {
            // The owner compares texts, and would rebuild a view for another spelling of the option.
            let text = [split_head(&new.sql).0, split_head(&stored.sql).1].concat();
            let text = rendered(&text, ServerOptions::default(), parsed.options);
            return Some(with_dialect_of(&parsed.outline, text));
        }
        // A query that writes to a stream never reads a source again, and can be refused for the option.
        let from_earliest = !share_stream(stored, new) || (stored.is_view && self.is_from_earliest(stored));
        self.text_from_earliest(&new.query, parsed).filter(|_| from_earliest)
    }

    /// Returns a query that has written results of the same records to the target of an `INSERT … SELECT`.
    pub(crate) fn earlier_writer(&self, new: &NewStatement) -> Option<Arc<Definition>> {
        let target =
            self.context.streams.by_name(&new.result).filter(|_| new.into == QueryTarget::Stream)?.id;
        let catalog = self.context.catalog.read();
        let writers = catalog
            .definitions()
            .filter(|one| !one.is_view && !one.is_deleted() && one.result.stream == target);
        writers.filter(|one| share_stream(one, new)).min_by_key(|one| one.terminated).cloned()
    }
}

fn share_stream(stored: &Definition, new: &NewStatement) -> bool {
    let is_named = |name: &str| new.query.sources.iter().any(|source| source == name);
    stored.named_sources().into_iter().any(|(name, is_view)| !is_view && is_named(name))
}
