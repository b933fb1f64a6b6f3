//! Watches the records of a query for the fields that it names, because a misspelt name would silently be NULL.
//!
//! The watcher runs beside the operators. It stops reading a source once that has had all its fields. A declared column
//! may be new or rare, so it counts as missing only if the leading records have a similar field without a column.

mod hints;
mod needs;
mod operator;
mod set_types;
#[cfg(test)]
mod tests;
mod text_order;
mod view;

pub(crate) use operator::watched;
pub(crate) use view::missing_in_view;

use crate::binding::{self, Purpose};
use crate::values::change::{field, object};
use crate::values::declared::DeclaredColumn;
use crate::values::record::{Column, Columns, HIDDEN, Records};
use crate::values::struct_codec;
use hints::Candidates;
use hstream_query::engine::{Context, Coverage, Query, Rows, Schema, SchemaColumn, Source, Warning, Watcher};
use memchr::memmem::Finder;
use needs::{Need, Needs};
use serde::{Deserialize, Serialize};
use set_types::SetTypes;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use text_order::TextOrder;

const MISSING_FIELD: &str = "missing field";
/// Maximum warnings about missing fields.
const MAX_WARNINGS: usize = 20;
/// The records that are decoded at once. The watcher can stop after each such run.
const RUN_RECORDS: usize = 32;
/// The leading records of a source whose other fields are remembered for suggestions.
const MAX_NAMING_RECORDS: usize = 256;
/// Limits of the remembered names of a source.
const MAX_NAMES: usize = 1000;
const MAX_NAME_BYTES: usize = 255;
/// With more awaited fields, decoding a record is cheaper than searching it for each name.
const MAX_SEARCHED_NAMES: usize = 4;

/// A field that no record has had yet.
#[derive(Debug)]
struct Awaited {
    need: Need,
    /// See [`Candidates::hint`]. `None` until one of the sources has had a record.
    hint: Option<String>,
}

/// A source whose records the watcher gets.
#[derive(Debug)]
struct Watched {
    /// The value of [`Rows::source`].
    index: usize,
    /// The number of decoded records.
    records: usize,
    names: BTreeSet<String>,
    schema: Option<Arc<Schema>>,
    has_ended: bool,
}

impl Watched {
    /// The remembered fields that no column declares.
    fn undeclared_names(&self) -> impl Iterator<Item = &str> {
        let columns = self.schema.as_ref().map_or(&[][..], |schema| &schema.columns);
        let reads = |column: &SchemaColumn, name: &str| {
            column.name == name || !column.is_quoted && column.name.eq_ignore_ascii_case(name)
        };
        self.names
            .iter()
            .map(String::as_str)
            .filter(move |name| !columns.iter().any(|column| reads(column, name)))
    }
}

/// The stored form of a [`FieldWatch`]. A field is identified by the names of its sources and its own name.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Stored {
    seen: BTreeSet<(String, String)>,
    missing: Vec<((String, String), String)>,
}

/// The [`Watcher`] of a SQL query.
#[derive(Debug, Default)]
pub(crate) struct FieldWatch {
    text: String,
    source_names: Vec<String>,
    /// By index into the sources of the query.
    sources: BTreeMap<usize, Watched>,
    aliases: BTreeSet<String>,
    qualifiers: BTreeMap<usize, String>,
    awaited: Vec<Awaited>,
    seen: Vec<Need>,
    orders: Vec<TextOrder>,
    sets: Vec<SetTypes>,
    /// Only a finite `SELECT` reports it here. `CREATE` reports that of a continuous query.
    surprise: Option<Warning>,
    /// Whether the records are the changes of a table, which can wrap their fields.
    reads_changes: bool,
    is_stored: bool,
}

impl FieldWatch {
    /// Creates the watcher of a query. It watches nothing if the query is invalid.
    pub(crate) fn new(query: &Query, context: &Context, purpose: Purpose) -> FieldWatch {
        let Ok(blocks) = binding::blocks(query, context, purpose) else { return FieldWatch::default() };
        let surprise = super::surprises::warning(&blocks.surprises);
        let table =
            blocks.table.as_ref().filter(|table| table.follows.is_some()).map(|table| table.schema.clone());
        let Needs { fields, orders, matches, aliases, qualifiers } = Needs::of(blocks);
        let schema_of = |source: usize| context.schemas.get(query.sources.get(source)?);
        let sources = (0..query.sources.len()).filter_map(|source| {
            let index = match context.sources.get(source) {
                None => source,
                Some(Source::Stream { index, .. } | Source::ViewRows { index, .. }) => *index,
                // The rows of a view's copy do not arrive as records.
                Some(_) => return None,
            };
            let schema = table.as_ref().or(schema_of(source)).cloned();
            Some((source, Watched { index, records: 0, names: BTreeSet::new(), schema, has_ended: false }))
        });
        let sources: BTreeMap<usize, Watched> = sources.collect();
        let is_watched = |need: &Need| need.sources.iter().all(|source| sources.contains_key(source));
        FieldWatch {
            text: query.text.clone(),
            source_names: query.sources.clone(),
            awaited: fields.into_iter().filter(is_watched).map(|need| Awaited { need, hint: None }).collect(),
            orders: orders
                .into_iter()
                .filter(|order| order.iter().all(is_watched))
                .map(TextOrder::new)
                .collect(),
            sets: matches
                .into_iter()
                .filter(|(_, needs)| needs.iter().all(|need| need.is_declared || is_watched(need)))
                .map(|(operator, needs)| {
                    SetTypes::new(operator, needs, |source| schema_of(source).map(|one| &**one))
                })
                .collect(),
            sources,
            aliases,
            qualifiers,
            surprise,
            reads_changes: table.is_some(),
            ..FieldWatch::default()
        }
    }

    /// Notes that the watcher has seen all records with this [`Rows::source`], and that none was skipped.
    pub(crate) fn end_source(&mut self, index: usize) {
        self.sources
            .values_mut()
            .filter(|source| source.index == index)
            .for_each(|source| source.has_ended = true);
    }

    /// Returns the warnings of a finished `SELECT`. Records that it has not read may have a field, so it then reports
    /// only a name that resembles another.
    pub(crate) fn final_warnings(&self) -> Vec<Warning> {
        let warnings = self.describe(true, |need, hint| {
            match need.sources.iter().all(|source| self.sources[source].has_ended) {
                true => Some(format!("no record of {}", self.label(need))),
                false if hint.is_empty() => None,
                false => Some(format!("no record that this SELECT read from {}", self.label(need))),
            }
        });
        warnings.into_iter().chain(self.surprise.clone()).collect()
    }

    /// `subject` names the records that lack a field, or suppresses its warning.
    fn describe(&self, shows_hints: bool, subject: impl Fn(&Need, &str) -> Option<String>) -> Vec<Warning> {
        let missing = self.awaited.iter().filter_map(|Awaited { need, hint }| {
            let hint = hint.as_deref().filter(|hint| !need.is_declared || !hint.is_empty())?;
            let hint = if shows_hints { hint } else { "; check the spelling of this column" };
            let message = format!("{} had the field {}{hint}", subject(need, hint)?, need.field);
            Some(Warning::new(MISSING_FIELD, message))
        });
        let orders = self.orders.iter().filter_map(TextOrder::warning);
        missing
            .take(MAX_WARNINGS)
            .chain(orders)
            .chain(self.sets.iter().filter_map(SetTypes::warning))
            .collect()
    }

    fn label(&self, need: &Need) -> String {
        need.sources.iter().map(|source| self.source_names[*source].as_str()).collect::<Vec<_>>().join(" or ")
    }

    fn identity(&self, need: &Need) -> (String, String) {
        (self.label(need), need.field.clone())
    }

    pub(crate) fn held_bytes(&self) -> usize {
        let names = self.sources.values().flat_map(|source| &source.names);
        names.map(|name| size_of::<String>() + name.len()).sum()
    }

    /// Examines a batch of one source. Returns whether it has decoded names for suggestions.
    fn read(&mut self, source: usize, batch: &Rows<'_>) -> bool {
        let mut has_named = false;
        let mut search: Option<Search> = None;
        for records in batch.records.chunks(RUN_RECORDS) {
            let is_naming = !self.awaited.is_empty() && self.sources[&source].records < MAX_NAMING_RECORDS;
            let wanted = search.get_or_insert_with(|| self.search(source));
            if !is_naming && wanted.names.is_empty() {
                break;
            }
            if is_naming || records.iter().any(|record| wanted.may_match(record)) {
                let run = [Rows { records, ..*batch }];
                let records = Records::read(
                    &run,
                    (!is_naming && !self.reads_changes).then_some(&wanted.columns),
                    |_, _| (),
                );
                if self.examine(source, &records, (wanted, is_naming)) {
                    search = None;
                }
                has_named |= is_naming;
            }
        }
        has_named
    }

    fn search(&self, source: usize) -> Search {
        let sorted = self.orders.iter().filter(|order| order.is_open()).flat_map(|order| &order.fields);
        let needs = self.awaited.iter().map(|awaited| &awaited.need).chain(sorted);
        let needs = needs.chain(self.sets.iter().flat_map(SetTypes::open_fields));
        Search::new(&needs.filter(|need| need.sources.contains(&source)).collect::<Vec<_>>())
    }

    /// Returns whether a field is no longer wanted.
    fn examine(
        &mut self,
        source: usize,
        records: &Records<'_>,
        (wanted, is_naming): (&Search, bool),
    ) -> bool {
        let Some(watched) = self.sources.get_mut(&source) else { return false };
        watched.records += records.len();
        let mut found = BTreeSet::new();
        let mut has_closed = false;
        let reads_changes = self.reads_changes;
        let members = |object| struct_codec::members(object).map_while(|one| one);
        let fields =
            (0..records.len()).flat_map(|row| members(records.fields(row))).flat_map(|(name, value)| {
                let is_wrapper =
                    reads_changes && [field::KEY, field::VALUE].contains(&name) && !wanted.has(name);
                let wrapped = is_wrapper.then(|| object(value).unwrap_or_default());
                members(wrapped.unwrap_or_default()).chain(wrapped.is_none().then_some((name, value)))
            });
        for (name, value) in fields {
            let is_listable = name.len() <= MAX_NAME_BYTES && !name.starts_with(HIDDEN);
            if is_naming && is_listable && watched.names.len() < MAX_NAMES && !watched.names.contains(name) {
                watched.names.insert(name.to_owned());
            }
            if !wanted.has(name) {
                continue;
            }
            found.insert(name);
            let is_this = |need: &Need| need.accepts(source, name);
            for set in &mut self.sets {
                has_closed |= set.add(source, name, || struct_codec::read(value));
            }
            for order in
                self.orders.iter_mut().filter(|order| order.is_open() && order.fields.iter().any(is_this))
            {
                self.is_stored &= !struct_codec::read(value).is_some_and(|value| order.add(&value));
                has_closed |= !order.is_open();
            }
        }
        let has_found =
            self.mark_seen(|Awaited { need, .. }| found.iter().any(|name| need.accepts(source, name)));
        has_found || has_closed
    }

    /// Stops awaiting some fields. Returns whether there were any.
    fn mark_seen(&mut self, is_seen: impl Fn(&Awaited) -> bool) -> bool {
        let before = self.seen.len();
        self.seen.extend(self.awaited.extract_if(.., |awaited| is_seen(awaited)).map(|awaited| awaited.need));
        let has_changed = self.seen.len() > before;
        self.is_stored &= !has_changed;
        has_changed
    }

    fn update_hints(&mut self) {
        let FieldWatch { text, sources, aliases, qualifiers, awaited, is_stored, .. } = self;
        let has_records =
            |awaited: &&mut Awaited| awaited.need.sources.iter().any(|one| sources[one].records > 0);
        for (position, Awaited { need, hint }) in awaited.iter_mut().filter(has_records).enumerate() {
            let own = need.sources.iter().flat_map(|source| sources[source].undeclared_names());
            let other = sources.iter().find(|(_, source)| source.names.contains(&need.field));
            let candidates = || Candidates {
                text,
                fields: own.collect(),
                aliases: aliases.iter().map(String::as_str).collect(),
                qualifiers: qualifiers.values().map(String::as_str).collect(),
                other_source: other.and_then(|(source, _)| qualifiers.get(source)).map(String::as_str),
            };
            let new = match need.is_declared {
                _ if position >= MAX_WARNINGS => String::new(),
                true => candidates().hint_for_column(&need.field),
                false => candidates().hint(&need.field),
            };
            // A hint from an earlier run may rest on names that this run has not seen.
            if hint.as_ref().is_none_or(|old| *old != new && !new.is_empty()) {
                (*hint, *is_stored) = (Some(new), false);
            }
        }
        let named = self.sources.iter().filter(|(_, source)| source.records >= MAX_NAMING_RECORDS);
        let named: BTreeSet<usize> = named.map(|(source, _)| *source).collect();
        self.mark_seen(|Awaited { need, hint }| {
            need.is_declared && hint.as_deref() == Some("") && need.sources.is_subset(&named)
        });
    }
}

impl Watcher for FieldWatch {
    fn observe(&mut self, batches: &[Rows<'_>]) {
        let has_open_set = self.sets.iter().any(|set| set.open_fields().next().is_some());
        if self.awaited.is_empty() && !self.orders.iter().any(TextOrder::is_open) && !has_open_set {
            return;
        }
        let mut has_named = false;
        for source in
            self.sources.iter().map(|(source, watched)| (*source, watched.index)).collect::<Vec<_>>()
        {
            for batch in batches.iter().filter(|batch| batch.source == source.1) {
                has_named |= self.read(source.0, batch);
            }
        }
        if self.awaited.is_empty() {
            self.sources.values_mut().for_each(|source| source.names.clear());
        } else if has_named {
            self.update_hints();
        }
    }

    fn warnings(&self, coverage: Coverage) -> Vec<Warning> {
        let records = if coverage == Coverage::All { "no record" } else { "none of the newest records" };
        // The readers of a table may not know the other fields of its stream. Only its creator gets a sample.
        let shows_hints = !self.reads_changes || coverage == Coverage::Newest;
        self.describe(shows_hints, |need, _| Some(format!("{records} of {}", self.label(need))))
    }

    fn awaits_fields(&self) -> bool {
        !self.awaited.is_empty()
    }

    fn take_state(&mut self) -> Option<Vec<u8>> {
        if std::mem::replace(&mut self.is_stored, true) {
            return None;
        }
        let missing =
            self.awaited.iter().filter_map(|one| Some((self.identity(&one.need), one.hint.clone()?)));
        let seen = self.seen.iter().map(|need| self.identity(need)).collect();
        serde_json::to_vec(&Stored { seen, missing: missing.collect() }).ok()
    }

    fn restore(&mut self, state: &[u8]) {
        let Ok(Stored { seen, missing }) = serde_json::from_slice(state) else { return self.assume_fields() };
        let mut missing: BTreeMap<_, _> = missing.into_iter().collect();
        for Awaited { need, .. } in std::mem::take(&mut self.awaited) {
            match self.identity(&need) {
                identity if seen.contains(&identity) => self.seen.push(need),
                identity => self.awaited.push(Awaited { need, hint: missing.remove(&identity) }),
            }
        }
    }

    fn assume_fields(&mut self) {
        self.mark_seen(|_| true);
    }
}

/// The fields to look for in the records of one source.
struct Search {
    names: BTreeSet<String>,
    /// Those that can be in another letter case.
    caseless: Vec<String>,
    columns: Columns,
    /// One for each name, unless there are too many or their spelling is unknown.
    finders: Option<Vec<Finder<'static>>>,
}

impl Search {
    fn new(needs: &[&Need]) -> Search {
        let names: BTreeSet<String> = needs.iter().map(|need| need.field.clone()).collect();
        let caseless: Vec<String> =
            needs.iter().filter(|need| need.ignores_case).map(|need| need.field.clone()).collect();
        let any_case = |name: &String| DeclaredColumn {
            name: name.clone(),
            data_type: None,
            not_null: false,
            is_quoted: false,
        };
        let declared = caseless.iter().map(|name| Column::Declared(Arc::new(any_case(name))));
        let columns: Vec<Column> = names.iter().cloned().map(Column::Field).chain(declared).collect();
        let finders = names.iter().map(|name| Finder::new(name).into_owned());
        let finders = (names.len() <= MAX_SEARCHED_NAMES && caseless.is_empty()).then(|| finders.collect());
        Search { columns: Columns::new(&columns, &vec![true; columns.len()]), names, caseless, finders }
    }

    fn has(&self, name: &str) -> bool {
        self.names.contains(name) || self.caseless.iter().any(|one| one.eq_ignore_ascii_case(name))
    }

    /// Whether a record contains one of the names. JSON text can also spell a name with escapes.
    fn may_match(&self, record: &[u8]) -> bool {
        self.finders.as_ref().is_none_or(|finders| {
            finders.iter().any(|finder| finder.find(record).is_some())
                || memchr::memchr(b'\\', record).is_some()
        })
    }
}
