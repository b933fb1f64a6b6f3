//! Compares a table with the records of a capture source, and remembers the differences until a snapshot repairs them.

use super::inexact_json::inexact_columns;
use crate::logical::table::{TablePlan, field};
use crate::operators::results::unreadable_state;
use crate::values::change::{Action, Change, fields_of, find, object};
use hstream_query::Notice;
use hstream_query::engine::{CapturedInput, SqlError, Warning, quoted_name};
use hstreamdb_proto::change::Position;
use hstreamdb_proto::change::payload::FieldValue as _;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Limits of the remembered field names. No table of PostgreSQL or MySQL exceeds them.
const MAX_NAMES: usize = 4096;
const MAX_NAME_BYTES: usize = 256;
/// Maximum number of columns that a warning names.
const MAX_LISTED: usize = 8;
const DIFFERS: &str = "differs from source";
const RESET: &str = "reset the table in its source connector";

/// It is stored as JSON, from the first captured record on.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Findings {
    /// The columns and the key with which the rows were written.
    columns: Vec<String>,
    key: Vec<String>,
    /// The columns that the newest row lacks.
    absent: BTreeSet<String>,
    /// The fields whose values the table has not kept.
    ignored: BTreeSet<String>,
    /// The JSON columns with a value that SQL has altered.
    inexact: BTreeSet<String>,
    has_other_key: bool,
    /// Those of the trimmed shards in which all rows have since been replaced.
    restarted_shards: BTreeSet<u64>,
    /// The numbers of dropped changes by reason, now and when all rows were last replaced.
    dropped: BTreeMap<String, u64>,
    repaired: BTreeMap<String, u64>,
}

/// The field names of the last row. Most rows have the same.
#[derive(Debug, Default)]
struct Layout {
    names: Vec<Vec<u8>>,
    is_compared: bool,
    /// The indexes of the fields without a column that have only been null so far.
    unread: Vec<usize>,
}

#[derive(Debug, Default)]
pub(crate) struct SourceCheck {
    input: CapturedInput,
    findings: Findings,
    /// The findings that the journal has.
    stored: Option<Findings>,
    layout: Layout,
}

fn text(name: &[u8]) -> String {
    String::from_utf8_lossy(name).into_owned()
}

impl SourceCheck {
    pub(crate) fn new(input: CapturedInput) -> SourceCheck {
        SourceCheck { input, ..SourceCheck::default() }
    }

    /// Notes a truncation or the start of a snapshot.
    pub(super) fn restart(&mut self, shard: u64) {
        let Findings { dropped, mut restarted_shards, .. } = std::mem::take(&mut self.findings);
        restarted_shards.extend(self.input.trimmed_shards.contains(&shard).then_some(shard));
        self.findings =
            Findings { repaired: dropped.clone(), dropped, restarted_shards, ..Findings::default() };
        self.layout = Layout::default();
    }

    pub(super) fn count_dropped(&mut self, reason: &str) {
        *self.findings.dropped.entry(reason.to_owned()).or_default() += 1;
    }

    /// Examines a change, which was parsed from `record`. A source of release 0.7 gives it no position.
    pub(super) fn observe(
        &mut self,
        plan: &TablePlan,
        record: &[u8],
        change: &Change<'_>,
        position: Option<Position>,
    ) {
        let Action::Upsert { unchanged } = &change.action else { return };
        let is_compared = position.is_none_or(|position| position > self.input.verified);
        let names = || change.fields.iter().map(|(name, _)| *name);
        if self.layout.is_compared != is_compared || !names().eq(&self.layout.names) {
            // Earlier records have the columns that the source has since dropped.
            let counts = is_compared || !plan.source.is_followed;
            let unread = names().enumerate().filter(|(_, name)| counts && plan.column_of(name).is_none());
            let unread = unread.map(|(index, _)| index).collect();
            self.layout = Layout { names: names().map(<[u8]>::to_vec).collect(), is_compared, unread };
            let required = plan.columns.iter().filter(|column| is_compared && column.default.is_none());
            let absent = required.map(|column| &column.declared).filter(|column| {
                !names().chain(unchanged.iter().map(String::as_bytes)).any(|name| column.accepts_name(name))
            });
            self.findings.absent = absent.map(|column| column.name.clone()).collect();
            self.findings.has_other_key |= has_key(plan, record) == Some(false);
            self.note_columns(plan);
        }
        let ignored = &mut self.findings.ignored;
        self.layout.unread.retain(|index| {
            let Some((name, _)) = change.fields.get(*index).filter(|(_, value)| !value.is_null()) else {
                return true;
            };
            ignored.extend((ignored.len() < MAX_NAMES && name.len() <= MAX_NAME_BYTES).then(|| text(name)));
            false
        });
    }

    /// Examines the text of a change, for a table with a JSON column.
    pub(super) fn observe_json(&mut self, plan: &TablePlan, json: &[u8], has_long_number: bool) {
        inexact_columns(plan, json, has_long_number, &mut self.findings.inexact);
    }

    /// Notes the effects of `ALTER TABLE` and of migrations.
    fn note_columns(&mut self, plan: &TablePlan) {
        let findings = &mut self.findings;
        let lineage = &plan.source.lineage;
        let columns = plan.schema.columns.iter().map(|column| column.name.clone()).collect();
        let is_lost = |name: &String| !plan.source.is_followed && plan.column_of(name.as_bytes()).is_none();
        findings
            .ignored
            .extend(std::mem::replace(&mut findings.columns, columns).into_iter().filter(is_lost));
        findings.absent.retain(|name| findings.columns.contains(name));
        let key = std::mem::replace(&mut findings.key, plan.schema.primary_key.clone());
        findings.has_other_key |=
            !key.is_empty() && !key.iter().map(|name| lineage.current(name)).eq(&findings.key);
    }

    /// Sets or deletes the stored state. Returns whether it existed.
    ///
    /// # Errors
    /// It cannot be decoded.
    pub(crate) fn replay(&mut self, plan: &TablePlan, state: Option<&[u8]>) -> Result<bool, SqlError> {
        let stored: Option<Findings> =
            state.map(serde_json::from_slice).transpose().map_err(|_| unreadable_state())?;
        self.findings = stored.clone().unwrap_or_default();
        if !self.findings.columns.is_empty() {
            self.note_columns(plan);
        }
        Ok(std::mem::replace(&mut self.stored, stored).is_some())
    }

    /// Returns the state to store, if it has changed.
    pub(crate) fn take_state(&mut self) -> Option<Vec<u8>> {
        if self.findings == *self.stored.as_ref().unwrap_or(&Findings::default()) {
            return None;
        }
        self.stored = Some(self.findings.clone());
        self.state()
    }

    pub(crate) fn state(&self) -> Option<Vec<u8>> {
        serde_json::to_vec(self.stored.as_ref()?).ok()
    }

    pub(crate) fn repaired_rows(&self) -> BTreeMap<String, u64> {
        self.findings.repaired.clone()
    }

    /// They name only columns of the table, because its readers may not know the other fields of the stream.
    pub(crate) fn warnings(&self, plan: &TablePlan) -> Vec<Warning> {
        let Findings { absent, ignored, inexact, has_other_key, restarted_shards, .. } = &self.findings;
        let columns = |names: &BTreeSet<String>| {
            let found = names.iter().filter_map(|name| plan.column_of(name.as_bytes())).take(MAX_LISTED);
            let found = Vec::from_iter(found.map(|index| plan.columns[index].declared.name.as_str()));
            (!found.is_empty()).then(|| format!("column {}", found.join(", ")))
        };
        let repair = |remedy: &str| match plan.source.is_followed {
            true => RESET.to_owned(),
            false => {
                format!("{remedy}run ALTER TABLE {} FOLLOW SOURCE, and then {RESET}", quoted_name(&plan.name))
            }
        };
        let mut unfilled = BTreeSet::from_iter(plan.source.lineage.fills.keys().cloned());
        unfilled.retain(|name| {
            plan.column_of(name.as_bytes()).is_some_and(|index| plan.columns[index].default.is_none())
        });
        let differences = [
            columns(absent).map(|columns| {
                format!("the captured rows lack {columns}, so it is NULL; {}", repair("rename or drop it, or "))
            }),
            columns(ignored).map(|columns| format!("earlier rows lack the source's values of {columns}; {RESET}")),
            columns(&unfilled).map(|columns| {
                format!("SQL cannot hold the source's default of {columns}, so earlier rows have NULL; correct the values and {RESET}")
            }),
            columns(inexact).map(|columns| {
                format!(
                    "the JSON in {columns} has a number that SQL rounds, or an object that it reads as a type label; the \
                     stream and its sinks have the exact value"
                )
            }),
            has_other_key.then(|| {
                format!("rows were stored under another primary key than the source's, so some can be missing or left over; {}", repair(""))
            }),
        ];
        let lacks_start = self.input.trimmed_shards.iter().any(|shard| !restarted_shards.contains(shard));
        let incomplete = lacks_start.then(|| {
            Warning::new(
                Notice::INCOMPLETE,
                format!("its stream had lost the start of the last snapshot, so rows are missing; {RESET}"),
            )
        });
        differences
            .into_iter()
            .flatten()
            .map(|message| Warning::new(DIFFERS, message))
            .chain(incomplete)
            .collect()
    }
}

/// Whether a wrapped record has exactly the columns of the primary key in its `key`.
fn has_key(plan: &TablePlan, record: &[u8]) -> Option<bool> {
    let key = fields_of(object(find(&fields_of(record).ok()?, field::KEY)?)?).ok()?;
    let columns = BTreeSet::from_iter(key.iter().map(|(name, _)| plan.column_of(name)));
    Some(columns == BTreeSet::from_iter(plan.key.iter().copied().map(Some)))
}
