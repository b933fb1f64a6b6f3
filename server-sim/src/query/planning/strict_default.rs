//! Chooses strict mode for the statements over only tables: the setting `strict_over_tables`.

use super::dialects::has_strict_mode;
use super::parsed::Parsed;
use super::schemas::KnownNames;
use super::settings::Settings;
use crate::error::Result;
use crate::query::running::manager::Queries;
use hstream_query::engine::{Action, Outline, Query, QueryTarget, StatementRead};

/// The words with which `INSERT … SELECT` asks for a continuous query.
const CONTINUOUS_WORDS: [&str; 3] = ["EMIT", "CHANGE_COLUMN", "DEAD_LETTER_STREAM"];

impl Queries {
    /// Parses a statement in the mode that its sources give it. Only a definition, or a statement in which a word is
    /// also the name of a stream, can need two attempts.
    pub(super) fn parse_in_default_mode(
        &self,
        settings: Settings,
        outline: &Outline,
        known: &KnownNames,
        parse: impl Fn(Settings) -> Result<(Action, Parsed)>,
    ) -> Result<(Action, Parsed)> {
        let is_open = settings.strict_over_tables
            && outline.accepts_strict
            && outline.options.strict.or(settings.strict).is_none()
            // Strict mode would override these choices.
            && outline.options.wait != Some(false)
            && has_strict_mode(outline, settings);
        if !is_open {
            return parse(settings);
        }
        let strict = || parse(Settings { strict: Some(true), ..settings });
        if known.streams.is_empty() && !outline.stores_query {
            return strict();
        }
        let is_due = |(action, parsed): &(Action, Parsed)| self.gets_strict_mode(action, parsed, known);
        match parse(settings) {
            Ok(plain) if is_due(&plain) => strict(),
            Ok(plain) => Ok(plain),
            Err(error) => strict().ok().filter(is_due).ok_or(error),
        }
    }

    fn gets_strict_mode(&self, action: &Action, parsed: &Parsed, known: &KnownNames) -> bool {
        let engine = self.context.engine();
        let Parsed { settings, outline, context, .. } = parsed;
        let is_table = |name: &String| known.tables.contains_key(name);
        let over_tables = |query: &Query| !query.sources.iter().any(|name| known.streams.contains(name));
        let is_view = |query: &Query| query.is_view && engine.table(query, context).is_none();
        let reads_tables = |read: &StatementRead| {
            let read = engine.parse(&read.sql, &context.clone().with_parameters(&read.parameters));
            matches!(read, Ok(Action::Select { query, .. }) if over_tables(&query))
        };
        let creation = match action {
            Action::CreateQuery(creation) => creation,
            Action::Select { query, .. } | Action::DescribeSelect(query) => return over_tables(query),
            Action::Explain(query) => return over_tables(query) && (!outline.stores_query || is_view(query)),
            Action::Insert { stream, .. } => return is_table(stream),
            Action::ChangeTable(change) => {
                return known.streams.is_empty() || change.reads.iter().all(reads_tables);
            }
            _ => return false,
        };
        let query = &creation.query;
        let existing = || self.existing(&parsed.statement_of(creation.clone()));
        match creation.into {
            QueryTarget::NewStream if settings.is_push => over_tables(query),
            // Strict mode makes it a single copy.
            QueryTarget::Stream => {
                let is_continuous = settings.creates_query
                    || outline.has_start
                    || outline.options.holds_records.is_some()
                    || CONTINUOUS_WORDS.iter().any(|word| outline.words.has(word));
                is_table(&creation.name) && over_tables(query) && !is_continuous && existing().is_none()
            }
            QueryTarget::NewStream | QueryTarget::View => match existing() {
                // A view that moves from tables to a stream would otherwise stop at one bad record.
                Some(stored) => stored.is_strict() && (over_tables(query) || !stored.reads_only_tables()),
                // A strict table would change the statements of other programs, and a stream query would stop at a
                // failed row.
                None => is_view(query) && over_tables(query),
            },
        }
    }
}
