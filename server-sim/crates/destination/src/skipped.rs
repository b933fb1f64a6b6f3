//! Tracks the rows that a table has skipped or altered, until a later change of their key repairs them.

use crate::rejected::RejectionPolicy;
use hstream_airbyte::failure::{Failure, Result};
use serde::{Deserialize, Serialize};
use std::{
    cell::RefCell,
    collections::{BTreeMap, HashMap},
    rc::Rc,
};
use xxhash_rust::xxh3::xxh3_64;

/// With more skipped rows, only a snapshot repairs the table.
const MAX_KEYS: usize = 1000;

pub const NEW_SNAPSHOT: &str = "copy the table again with `hstream connector reset SOURCE TABLE`";

/// The known differences between a table and its source.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Defects {
    /// The reason for each skipped row, by the hash of its key.
    rows: BTreeMap<u64, String>,
    /// A difference that only a snapshot repairs.
    lasting: Option<String>,
}

impl Defects {
    pub fn add_lasting(&mut self, reason: String) {
        self.lasting.get_or_insert(reason);
        self.rows.clear();
    }

    pub fn reason(&self) -> Option<String> {
        if let Some(lasting) = &self.lasting {
            return Some(format!("{lasting}; {NEW_SNAPSHOT}"));
        }
        let example = self.rows.values().next()?;
        let count = self.rows.len();
        let rows = if count == 1 { "1 row is wrong".to_owned() } else { format!("{count} rows are wrong") };
        Some(format!(
            "{rows}: {example}; once that cause is gone, write such rows again in the source, including their large values, or {NEW_SNAPSHOT}"
        ))
    }
}

/// A record, with the hashes of its id and its key.
struct Written {
    id: u64,
    key: u64,
    /// Whether it leaves no column unchanged.
    is_whole: bool,
}

/// What has happened to a table since its [`Defects`] were updated.
#[derive(Default)]
struct Events {
    was_replaced: bool,
    written: Vec<Written>,
    /// Reasons by the hash of the record's id.
    rejected: HashMap<u64, String>,
    lasting: Option<String>,
}

/// Takes the records that do not fit one table. The clones of a mirror's table share their events.
#[derive(Clone)]
pub struct Rejections {
    pub policy: RejectionPolicy,
    /// Whether records are skipped even without an error stream.
    pub continues: bool,
    events: Option<Rc<RefCell<Events>>>,
}

impl Rejections {
    pub fn untracked() -> Rejections {
        Rejections { policy: RejectionPolicy::from_env(), continues: false, events: None }
    }

    pub fn tracked(continues: bool) -> Rejections {
        Rejections { continues, events: Some(Rc::default()), ..Rejections::untracked() }
    }

    fn with(&self, change: impl FnOnce(&mut Events)) {
        if let Some(events) = &self.events {
            change(&mut events.borrow_mut());
        }
    }

    pub fn is_tracking(&self) -> bool {
        self.events.is_some()
    }

    /// Notes a record, which counts as applied unless it is rejected later.
    pub fn note(&self, id: Option<&str>, key: u64, is_whole: bool) {
        self.with(|events| events.written.push(Written { id: hash(id), key, is_whole }));
    }

    /// Notes a difference that only a snapshot repairs.
    pub fn note_lasting(&self, reason: impl FnOnce() -> String) {
        self.with(|events| _ = events.lasting.get_or_insert_with(reason));
    }

    /// Notes that all rows are being replaced.
    pub fn note_replacement(&self) {
        self.with(|events| *events = Events { was_replaced: true, ..Events::default() });
    }

    fn note_wrong(&self, id: Option<&str>, reason: &str) {
        self.with(|events| {
            if events.rejected.len() < MAX_KEYS {
                events.rejected.insert(hash(id), reason.to_owned());
            } else {
                events.lasting.get_or_insert_with(|| too_many(reason));
            }
        });
    }

    /// Notes a record that is stored with replaced characters.
    pub fn note_altered(&self, id: Option<&str>) {
        if let Some(record) = id.filter(|_| self.is_tracking()) {
            self.note_wrong(
                id,
                &format!(
                    "the record {record} has NUL or half of a surrogate pair, which is stored as U+FFFD"
                ),
            );
        }
    }

    /// Skips a record, or fails as [`RejectionPolicy::reject`] does.
    pub fn reject(&self, id: Option<&str>, failure: Failure) -> Result<()> {
        self.note_wrong(id, &failure.message);
        if self.continues && self.policy == RejectionPolicy::EndsTheRun {
            return Ok(());
        }
        self.policy.reject(id, failure)
    }

    /// Moves the events into `defects`. No record may still be buffered.
    pub fn conclude(&self, defects: &mut Defects) {
        let Some(Events { was_replaced, written, rejected, lasting }) =
            self.events.as_deref().map(RefCell::take)
        else {
            return;
        };
        if was_replaced {
            *defects = Defects::default();
        }
        if let Some(reason) = lasting {
            defects.add_lasting(reason);
        }
        if defects.lasting.is_some() || (rejected.is_empty() && defects.rows.is_empty()) {
            return;
        }
        for Written { id, key, is_whole } in written {
            if let Some(reason) = rejected.get(&id) {
                defects.rows.insert(key, reason.clone());
            } else if is_whole {
                defects.rows.remove(&key);
            }
        }
        if let Some(reason) = defects.rows.values().nth(MAX_KEYS) {
            defects.add_lasting(too_many(reason));
        }
    }

    /// Drops the events of records that the runtime will send again.
    pub fn discard(&self) {
        self.with(|events| *events = Events { lasting: events.lasting.take(), ..Events::default() });
    }
}

fn hash(id: Option<&str>) -> u64 {
    xxh3_64(id.unwrap_or_default().as_bytes())
}

fn too_many(example: &str) -> String {
    format!("more than {MAX_KEYS} rows are wrong: {example}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn skip(rejections: &Rejections, key: u64) {
        let id = key.to_string();
        rejections.note(Some(&id), key, true);
        rejections.reject(Some(&id), Failure::config("too long")).unwrap();
    }

    #[test]
    fn only_a_later_whole_change_repairs_a_row() {
        let (rejections, mut defects) = (Rejections::tracked(true), Defects::default());
        rejections.note(Some("earlier"), 7, true);
        skip(&rejections, 7);
        rejections.note(Some("partial"), 7, false);
        rejections.conclude(&mut defects);
        assert!(defects.reason().unwrap().starts_with("1 row is wrong: too long"));
        rejections.note(Some("later"), 7, true);
        rejections.conclude(&mut defects);
        assert_eq!(defects.reason(), None);
    }

    #[test]
    fn too_many_skipped_rows_need_a_snapshot() {
        let (rejections, mut defects) = (Rejections::tracked(true), Defects::default());
        for key in 0..=MAX_KEYS as u64 {
            skip(&rejections, key);
            rejections.conclude(&mut defects);
        }
        assert!(defects.rows.is_empty() && defects.reason().unwrap().starts_with("more than 1000"));
        rejections.note_replacement();
        rejections.conclude(&mut defects);
        assert_eq!(defects.reason(), None);
    }
}
