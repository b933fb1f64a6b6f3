//! Finds the query, view or table that a statement would create a second time, and compares the two.

use super::parsed::Parsed;
use crate::auth::Principal;
use crate::query::definitions::definition::{Definition, Source};
use crate::query::definitions::statement::NewStatement;
use crate::query::running::manager::Queries;
use hstream_query::engine::{QueryTarget, quoted_name};
use hstreamdb_proto::api::TaskStatusPb;
use hstreamdb_proto::parse::sql::code;
use std::sync::Arc;

/// The words before the name in a `CREATE`.
const HEAD: [&str; 10] =
    ["CREATE", "OR", "REPLACE", "MATERIALIZED", "STREAM", "VIEW", "TABLE", "IF", "NOT", "EXISTS"];

const FILLS_CONTINUOUSLY: &str = "and fills the table continuously, so no earlier record was copied again; add WITH \
                                  (STRICT = TRUE) for a single copy, or WITH (IF_NOT_EXISTS = TRUE) to end this warning";

impl Queries {
    /// Returns the definition with the same result. For `INSERT … SELECT`, it must have the same statement too.
    pub(crate) fn existing(&self, new: &NewStatement) -> Option<Arc<Definition>> {
        let stream = self.context.streams.by_name(&new.result).map(|stream| stream.id);
        let is_same = |stored: &&Arc<Definition>| {
            let has_result = stored.is_view || stream == Some(stored.result.stream);
            match new.into {
                _ if stored.is_deleted() => false,
                QueryTarget::Stream => {
                    has_result
                        && !stored.is_view
                        && !stored.terminated
                        && is_same_apart_from_case(stored, new)
                }
                _ => new.replaces(stored) || (has_result && new.creates_result_of(stored)),
            }
        };
        self.context.catalog.read().definitions().find(is_same).cloned()
    }

    /// Returns the definition that `IF_NOT_EXISTS` accepts in place of a new one, and how it differs. A table is not
    /// accepted for a view, nor a view for a table.
    pub(crate) fn accepted(
        &self,
        caller: &Principal,
        new: &NewStatement,
        parsed: &Parsed,
    ) -> Option<(Arc<Definition>, Option<String>)> {
        let stored = parsed.accepts_existing().then(|| self.existing(new))??;
        let is_table = self.context.engine().table(&new.query, &new.context).is_some();
        if stored.is_table != is_table || stored.check_see(caller).is_err() {
            return None;
        }
        let given = parsed.outline.options;
        let options = [
            (given.strict, stored.is_strict()),
            (given.skip_errors, stored.skips_errors()),
            (given.holds_records, stored.holds_records),
            (given.keeps_records, stored.keeps_results()),
            (parsed.outline.has_start.then_some(new.options.from_earliest), self.is_from_earliest(&stored)),
        ];
        let is_same = is_same_text(&stored.sql, &new.sql)
            && options.iter().all(|(given, stored)| given.is_none_or(|given| given == *stored));
        let remedy = match new.into {
            _ if is_table => "ALTER TABLE changes it",
            QueryTarget::Stream => "TERMINATE QUERY ends it",
            _ => "CREATE OR REPLACE changes it",
        };
        let may_mean_copy = self.context.filled_table(&stored).is_some()
            && given.if_not_exists.is_none()
            && !parsed.settings.creates_query
            && !parsed.outline.words.has("EMIT");
        let difference = if !is_same {
            Some(format!("with another definition, and is unchanged; SHOW CREATE shows it, and {remedy}"))
        } else if let Some(standstill) = self.standstill(&stored) {
            Some(standstill)
        } else {
            may_mean_copy.then(|| FILLS_CONTINUOUSLY.to_owned())
        };
        let warning =
            difference.map(|difference| format!("{} already exists {difference}", stored.reader_id()));
        Some((stored, warning))
    }

    /// Says why a query gets no further rows, and what to do.
    fn standstill(&self, stored: &Definition) -> Option<String> {
        let is_deleted = |source: &&Source| {
            self.context.streams.by_id(source.stream).is_some_and(|stream| stream.archived)
        };
        let is_replaced = |source: &&Source| {
            self.context.streams.by_name(&source.name).is_some_and(|stream| stream.id != source.stream)
        };
        let gone = stored.sources.iter().find(|source| is_deleted(source) || is_replaced(source));
        if let Some(Source { name, .. }) = gone {
            let remedy = if stored.is_view {
                "drop it and create it again".to_owned()
            } else {
                format!("REFRESH QUERY {} continues it with the new stream", quoted_name(&stored.id))
            };
            return Some(format!(
                "and gets no further rows, because its stream {name} was deleted; {remedy}"
            ));
        }
        let text = match self.report_of(&stored.id).state(stored.intent, stored.terminated) {
            TaskStatusPb::TaskTerminated if stored.terminated => {
                "and is terminated; RESUME QUERY continues it"
            }
            TaskStatusPb::TaskPaused => "and is paused; RESUME QUERY continues it",
            TaskStatusPb::TaskAborted => {
                "and is aborted; DESCRIBE QUERY has the cause, and RESUME QUERY continues it"
            }
            _ => return None,
        };
        Some(text.to_owned())
    }

    pub(in crate::query) fn is_from_earliest(&self, stored: &Definition) -> bool {
        stored.parse(self.context.engine()).is_ok_and(|(_, options)| options.from_earliest)
    }
}

/// Splits a statement before the name of its result.
pub(super) fn split_head(sql: &str) -> (&str, &str) {
    sql.split_at(code(sql).find(|token| !HEAD.iter().any(|word| token.is(word))).map_or(0, |name| name.start))
}

/// Whether two statements are the same apart from their first words, spaces, comments and the option `START`.
pub(super) fn is_same_text(one: &str, other: &str) -> bool {
    compared_tokens(one) == compared_tokens(other)
}

/// A formatter changes the case of keywords, which must not start a second query that writes the same results.
pub(super) fn is_same_apart_from_case(stored: &Definition, new: &NewStatement) -> bool {
    let fold = |token: &str| {
        if token.ends_with(['\'', '"', '`', '$']) { token.to_owned() } else { token.to_ascii_uppercase() }
    };
    let is_source = |name: &str| new.query.sources.iter().any(|source| source == name);
    compared_tokens(&stored.sql).into_iter().map(fold).eq(compared_tokens(&new.sql).into_iter().map(fold))
        && stored.named_sources().into_iter().all(|(name, _)| is_source(name))
}

fn compared_tokens(sql: &str) -> Vec<&str> {
    let mut tokens =
        Vec::from_iter(code(split_head(sql).1).map(|token| token.text).filter(|text| *text != ";"));
    let is = |token: &str, word: &str| token.trim_matches(['\'', '"']).eq_ignore_ascii_case(word);
    let option = tokens.windows(6).enumerate().rev().find_map(|(at, window)| match *window {
        [before, open @ ("(" | ","), name, "=", value, close]
            if is(name, "START") && (is(value, "EARLIEST") || is(value, "LATEST")) =>
        {
            match (open, close) {
                (",", _) => Some(at + 1..at + 5),
                _ if !is(before, "WITH") => None,
                (_, ")") => Some(at..at + 6),
                _ => Some(at + 2..at + 6),
            }
        }
        _ => None,
    });
    tokens.drain(option.unwrap_or_default());
    tokens
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_start_is_ignored_in_any_place_among_the_options() {
        for (one, other, is_same) in [
            ("with (start='earliest');", "-- none", true),
            ("WITH (START = LATEST, TTL = 1)", "WITH (TTL = 1, START = EARLIEST)", true),
            ("WITH (START = LATEST, TTL = 1)", "WITH (TTL = 2)", false),
            ("WHERE (start = earliest)", "", false),
        ] {
            let one = format!("CREATE VIEW IF NOT EXISTS v AS SELECT a FROM s {one}");
            let other = format!("CREATE OR REPLACE VIEW v AS SELECT a FROM s {other}");
            assert_eq!(is_same_text(&one, &other), is_same, "{one}");
        }
    }
}
