//! Interprets the log's description of a table, which can be older than the catalog's.

use super::{
    captured::Captured,
    context::Context,
    layout::{Field, Layout},
    table::Table,
};
use hstream_airbyte::failure::Result;
use pg_walstream::ColumnInfo;

/// Maps the rows of the log to records.
#[derive(Debug)]
pub struct Decoder {
    pub layout: Layout,
    /// The place of each field of `layout` in the log's rows.
    pub places: Vec<usize>,
    /// The number of columns in the log's rows.
    pub width: usize,
    /// Whether records get the old row, if the log has all of it.
    pub has_old_rows: bool,
}

impl Decoder {
    /// Declares the columns. Returns `None` if they lack the key.
    pub fn declare(
        captured: &mut Captured,
        logged: &[ColumnInfo],
        transaction: u32,
        context: &mut Context<'_>,
    ) -> Result<Option<Decoder>> {
        let table = &captured.table;
        let config = context.config;
        let current = |column: &ColumnInfo| table.columns.iter().find(|now| *now.name == *column.name);
        // The source's own publication has all generated columns, but only those of the identity are captured.
        let is_wanted = |column: &ColumnInfo| {
            let is_generated =
                table.can_publish_generated && current(column).is_some_and(|now| now.generation.is_some());
            (!is_generated || column.is_key() || config.publication.is_some())
                && !config.selection.omits(&table.schema, &table.name, &column.name)
        };
        let mut places: Vec<usize> = (0..logged.len()).filter(|&place| is_wanted(&logged[place])).collect();
        let progress = &captured.progress;
        let in_place = config.policy.follows_in_place;
        let was_captured =
            |column: &ColumnInfo| progress.former_columns.iter().any(|(_, name)| **name == *column.name);
        // A migration that was undone leaves no trace in the catalog.
        let gone = places.iter().map(|&place| &logged[place]).filter(|column| {
            current(column).is_none() && progress.changes.is_empty() && !(in_place && was_captured(column))
        });
        let mut changes: Vec<String> = gone
            .map(|column| {
                format!("the column {:?} of {} was dropped or renamed", column.name, table.sql_name)
            })
            .collect();
        // A name that the catalog has never shown may be that of an omitted column between two migrations.
        if config
            .selection
            .omitted
            .may_hide_in(table.oid, &Vec::from_iter(logged.iter().map(|column| &*column.name)))
        {
            places.retain(|&place| current(&logged[place]).is_some() || was_captured(&logged[place]));
        }
        let names: Vec<&str> = places.iter().map(|&place| &*logged[place].name).collect();
        let mut fields = Vec::new();
        let ids = column_ids(&names, table, &progress.former_columns);
        let mut is_doubtful = in_place && !are_certain(&ids, table, &progress.added_columns);
        for (&place, id) in places.iter().zip(ids) {
            let column = &logged[place];
            let kind = context.lookup.logged_type(column.type_id, column.type_modifier, transaction)?;
            let now = id.and_then(|id| table.column(id));
            if let Some(now) = now.filter(|_| in_place) {
                is_doubtful |= !context.lookup.have_same_form(column.type_id, now.type_oid)?;
            }
            fields.push(Field::new(&column.name, kind, id, now.is_some_and(|now| now.not_null)));
        }
        if is_doubtful && changes.is_empty() && progress.changes.is_empty() {
            changes.push(format!(
                "{} was written between migrations that the source has not seen apart",
                table.sql_name
            ));
        }
        let is_identified = |layout: &Layout| layout.key.iter().all(|&index| logged[places[index]].is_key());
        let Some(layout) = Layout::new(table, fields, &progress.lineage, config).filter(is_identified) else {
            return Ok(None);
        };
        let has_old_rows = config.policy.has_old_rows && table.part_without_old_rows().is_none();
        captured.mark_stale(changes, context)?;
        layout.declare(&mut context.emitter)?;
        Ok(Some(Decoder { layout, places, width: logged.len(), has_old_rows }))
    }
}

/// The log has no column ids, but lists the columns in their order.
fn column_ids(names: &[&str], table: &Table, former: &[(u32, String)]) -> Vec<Option<u32>> {
    let is_current = table.captured_columns().map(|column| &column.name).eq(names);
    let former = former.iter().filter(|_| !is_current).map(|(id, name)| (*id, name));
    let known: Vec<_> = table.columns.iter().map(|column| (column.id, &column.name)).chain(former).collect();
    let mut last = 0;
    let id = |wanted: &&str| {
        last = known.iter().filter(|(id, name)| *id > last && name == wanted).map(|(id, _)| *id).min()?;
        Some(last)
    };
    names.iter().map(id).collect()
}

/// Returns whether each logged column has an id, and the log lacks only columns that were `added` after all of them.
fn are_certain(ids: &[Option<u32>], table: &Table, added: &[u32]) -> bool {
    let is_later = |id: u32| added.contains(&id) && ids.last().is_some_and(|last| *last < Some(id));
    !ids.contains(&None)
        && table.captured_columns().all(|column| ids.contains(&Some(column.id)) || is_later(column.id))
}
