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
        let (table, config) = (&captured.table, context.config);
        let current = |column: &ColumnInfo| table.columns.iter().find(|now| *now.name == *column.name);
        // The source's own publication has all generated columns, but only those of the identity are captured.
        let is_wanted = |column: &ColumnInfo| {
            let is_generated =
                table.can_publish_generated && current(column).is_some_and(|now| now.generation.is_some());
            (!is_generated || column.is_key() || config.publication.is_some())
                && !config.selection.omits(&table.schema, &table.name, &column.name)
        };
        let mut places: Vec<usize> = (0..logged.len()).filter(|&place| is_wanted(&logged[place])).collect();
        // A migration that was undone leaves no trace in the catalog.
        let gone = places
            .iter()
            .map(|&place| &logged[place])
            .filter(|column| current(column).is_none() && captured.progress.changes.is_empty());
        let changes = gone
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
            let was_captured = |column: &ColumnInfo| {
                captured.progress.former_columns.iter().any(|(_, name)| **name == *column.name)
            };
            places.retain(|&place| current(&logged[place]).is_some() || was_captured(&logged[place]));
        }
        let names: Vec<&str> = places.iter().map(|&place| &*logged[place].name).collect();
        let mut fields = Vec::new();
        for (&place, id) in places.iter().zip(column_ids(&names, table, &captured.progress.former_columns)) {
            let column = &logged[place];
            let kind = context.lookup.logged_type(column.type_id, column.type_modifier, transaction)?;
            let not_null = id.and_then(|id| table.column(id)).is_some_and(|now| now.not_null);
            fields.push(Field::new(&column.name, kind, id, not_null));
        }
        let is_identified = |layout: &Layout| layout.key.iter().all(|&index| logged[places[index]].is_key());
        let Some(layout) = Layout::new(table, fields).filter(is_identified) else { return Ok(None) };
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
