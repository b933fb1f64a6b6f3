//! Applies the waiting rows of a mirror that refer to each other, so that none can go first.

use super::{connection::Connection, references::is_referenced_by, sender::change, table::Table};
use hstream_airbyte::failure::{Failure, Result};
use postgres::{Client, Error};

/// Tries the rows of all tables at once, with deferred constraints. If that fails, they keep waiting.
pub fn send_together<'a>(
    connection: &mut Connection,
    tables: impl Iterator<Item = &'a mut Table>,
) -> Result<()> {
    let mut tables: Vec<&mut Table> = tables.filter(|table| table.batch.len() > 0).collect();
    let result = connection.in_savepoint(|client| {
        let tables: Vec<&Table> = tables.iter().map(|table| &**table).collect();
        let deletes = is_closed(client, &tables)?;
        client.batch_execute("SET CONSTRAINTS ALL DEFERRED")?;
        apply(client, tables, deletes)?;
        client.batch_execute("SET CONSTRAINTS ALL IMMEDIATE").map(|()| deletes)
    });
    // A lock belongs to no single table here, so the run is repeated.
    let Ok(has_deleted) = result.map_err(|failure| Failure::transient(failure.message))? else {
        return Ok(());
    };
    for table in &mut tables {
        table.batch = table.batch.subset(&if has_deleted { Vec::new() } else { deletions(table) });
        table.conflicts.clear();
    }
    Ok(())
}

fn deletions(table: &Table) -> Vec<usize> {
    (0..table.batch.len()).filter(|row| table.batch.is_deletion(*row)).collect()
}

/// Whether all mirrored rows that refer to a deleted row are deleted too, so that a cascade does no harm.
fn is_closed(client: &mut Client, tables: &[&Table]) -> std::result::Result<bool, Error> {
    let mut places = |table: &Table, condition: &str| -> std::result::Result<Vec<String>, Error> {
        let rows = table.layout.route(&table.batch).places(&deletions(table), condition).rows(client)?;
        rows.iter().map(|row| row.try_get(0)).collect()
    };
    let mut deleted = Vec::new();
    for table in tables {
        deleted.extend(places(table, "true")?);
    }
    let stays = format!("concat(child.tableoid, child.ctid) NOT IN ('{}')", deleted.join("', '"));
    for table in tables {
        let mirrored = table.layout.children.iter().filter(|child| child.is_mirrored);
        if !places(table, &is_referenced_by(mirrored, &stays))?.is_empty() {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Tries the tables for as long as one succeeds, because a key that is not deferrable still needs its order.
fn apply(client: &mut Client, mut waiting: Vec<&Table>, deletes: bool) -> std::result::Result<(), Error> {
    loop {
        let tried = std::mem::take(&mut waiting);
        let mut refusal = None;
        for table in &tried {
            let rows: Vec<usize> =
                (0..table.batch.len()).filter(|row| deletes || !table.batch.is_deletion(*row)).collect();
            client.batch_execute("SAVEPOINT hstream_table")?;
            if let Err(error) = change(client, &table.layout.route(&table.batch), &rows) {
                client.batch_execute("ROLLBACK TO hstream_table")?;
                waiting.push(table);
                refusal = Some(error);
            }
            client.batch_execute("RELEASE hstream_table")?;
        }
        match refusal {
            None => return Ok(()),
            Some(error) if waiting.len() == tried.len() => return Err(error),
            Some(_) => {}
        }
    }
}
