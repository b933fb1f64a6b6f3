//! Collects what one transaction does to the captured tables.
//!
//! Nothing may be emitted before the commit, because the binlog can have rows that are rolled back afterwards.

use super::{
    layout::TableMap,
    name::TableName,
    position::Location,
    rows::RowsType,
    statement::{Captured, Effect},
    wire::Input,
};
use mysql_async::binlog::events::Event;
use std::{collections::HashMap, ops::Range};

const TABLE_MAP: u8 = 19;
/// A transaction with more bytes is not kept in memory, but read again after its commit.
const MAX_KEPT_BYTES: usize = 16 << 20;
/// The memory that an event needs in addition to its data.
const EVENT_OVERHEAD: usize = 400;

/// An event about a captured table, with the table's index.
#[derive(Debug)]
pub enum TableEvent<'a> {
    /// The columns of a table map.
    Map(usize, &'a [u8]),
    Rows(usize, RowsType),
    /// The event is about another table, or about none.
    Other,
}

/// The ids that a transaction's table maps have given to captured tables.
#[derive(Debug, Default)]
pub struct TableIds {
    ids: Vec<(u64, usize)>,
    /// The bytes of the rows so far. All tables count, so that a row's ordinal does not depend on which are captured.
    pub ordinal: u64,
}

impl TableIds {
    /// Returns `None` if the event is malformed.
    pub fn classify<'a>(&mut self, event: &'a Event, captured: &Captured) -> Option<TableEvent<'a>> {
        let code = event.header().event_type_raw();
        if code == TABLE_MAP {
            let map = TableMap::parse(event.data())?;
            let table =
                captured.find(&String::from_utf8_lossy(map.database), &String::from_utf8_lossy(map.table));
            self.ids.retain(|(id, _)| *id != map.id);
            self.ids.extend(table.map(|table| (map.id, table)));
            return Some(table.map_or(TableEvent::Other, |table| TableEvent::Map(table, map.columns)));
        }
        let Some(rows) = RowsType::of(code) else { return Some(TableEvent::Other) };
        self.ordinal += rows.size(event.data())?;
        let id = Input(event.data()).little(6)?;
        let table = self.ids.iter().find(|(known, _)| *known == id);
        Some(table.map_or(TableEvent::Other, |(_, table)| TableEvent::Rows(*table, rows)))
    }
}

pub fn is_table_event(code: u8) -> bool {
    code == TABLE_MAP || RowsType::of(code).is_some()
}

#[derive(Debug, Default)]
pub struct Changes {
    /// The transaction's first event.
    pub start: Location,
    pub effects: Vec<(usize, Effect)>,
    /// A write is logged as a statement.
    pub has_statement_write: bool,
    pub may_add_tables: bool,
    pub renames: Vec<(TableName, TableName)>,
    /// The number of rows events of captured tables.
    pub count: u64,
    /// Those events and their table maps, each with its ordinal, or none of them if they are too large.
    pub kept: Vec<(u64, Event)>,
    /// The memory that all events would need.
    pub bytes: usize,
    /// The rows events that were rolled back to a savepoint, in ascending order.
    undone: Vec<Range<u64>>,
    savepoints: HashMap<String, u64>,
    ids: TableIds,
}

impl Changes {
    pub fn starting_at(start: Location) -> Changes {
        Changes { start, ..Changes::default() }
    }

    /// Adds a table map or rows event. Returns `None` if it is malformed.
    pub fn add(&mut self, event: Event, captured: &Captured) -> Option<()> {
        let ordinal = self.ids.ordinal;
        match self.ids.classify(&event, captured)? {
            TableEvent::Other => return Some(()),
            TableEvent::Rows(..) => self.count += 1,
            TableEvent::Map(..) => {}
        }
        self.bytes = self.bytes.saturating_add(event.data().len() + EVENT_OVERHEAD);
        if self.bytes <= MAX_KEPT_BYTES {
            self.kept.push((ordinal, event));
        } else {
            self.kept = Vec::new();
        }
        Some(())
    }

    pub fn add_effects(&mut self, effects: Vec<(usize, Effect)>) {
        for effect in effects {
            if !self.effects.contains(&effect) {
                self.effects.push(effect);
            }
        }
    }

    pub fn alters_tables(&self) -> bool {
        self.effects.iter().any(|(_, effect)| effect.alters_table())
    }

    pub fn set_savepoint(&mut self, name: String) {
        if self.count > 0 {
            self.savepoints.insert(name, self.count);
        }
    }

    pub fn roll_back_to(&mut self, name: &str) {
        // The log omits a savepoint that precedes the transaction's first change.
        let first = self.savepoints.get(name).copied().unwrap_or(0);
        self.undone.truncate(self.undone.partition_point(|range| range.start < first));
        self.undone.push(first..self.count);
    }

    /// Returns whether the rows event with this number was rolled back.
    pub fn is_undone(&self, number: u64) -> bool {
        self.undone
            .get(self.undone.partition_point(|range| range.end <= number))
            .is_some_and(|range| range.contains(&number))
    }
}
