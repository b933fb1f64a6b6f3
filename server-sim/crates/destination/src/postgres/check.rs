//! The `check` command for PostgreSQL. It changes nothing, and takes no lock that would block a running sink.

use super::{batch::Batch, connection::Connection, hazards, layout::Layout, location::Location};
use crate::{
    bookkeeping::POSITIONS,
    catalog::{Catalog, Stream},
    mirror::{TABLES, warn_of_owners},
    notices::tolerate,
    plan::Identity,
    policy::Options,
};
use hstream_airbyte::{
    failure::{Failure, Result},
    postgres::{Server, error::ErrorContext as _},
};

const DOING: &str = "ask for the rights of the user";

const MISSING_RIGHTS: &str = "SELECT string_agg(name, ', ' ORDER BY n) FROM unnest(string_to_array($2, ' ')) WITH ORDINALITY AS needed (name, n)
    WHERE NOT CASE name WHEN 'DELETE' THEN has_table_privilege($1::oid, name) ELSE has_any_column_privilege($1::oid, name) END";

/// The sequences in column defaults that the user may not advance, each with its column. Identity columns need no
/// right.
const DENIED_SEQUENCES: &str = "SELECT attname::text, s.oid::regclass::text FROM pg_attrdef d
        JOIN pg_attribute ON attrelid = adrelid AND attnum = adnum
        JOIN pg_depend ON classid = 'pg_attrdef'::regclass AND objid = d.oid AND refclassid = 'pg_class'::regclass
        JOIN pg_class s ON s.oid = refobjid
    WHERE adrelid = $1::oid AND CASE s.relkind WHEN 'S' THEN NOT has_sequence_privilege(s.oid, 'USAGE, UPDATE') ELSE false END";

/// Checks that records could be written. Without a catalog, it knows neither fields nor keys.
///
/// # Errors
/// The server is unreachable or rejects the user, or a table cannot take the records.
pub fn check(server: &Server, options: &Options, catalog: Option<&Catalog>) -> Result<()> {
    let mut connection = Connection::open(server)?;
    if options.runtime.mirror {
        connection.serve_mirror()?;
    }
    connection.begin()?;
    let read_only = "SELECT pg_is_in_recovery() OR current_setting('transaction_read_only') = 'on'";
    if connection.value(read_only, &[], DOING)? == Some(true) {
        return Err(Failure::config(
            "this PostgreSQL server takes no changes: it is a standby or set to read-only; name the primary",
        ));
    }
    let mut existing = Vec::new();
    for stream in catalog.map_or(&[Stream::unknown()][..], |catalog| &catalog.streams) {
        let checked = connection.atomically(|connection| check_table(connection, options, stream));
        tolerate(options, stream, checked.map(|layout| existing.extend((!layout.is_new).then_some(layout))))?;
    }
    if let Some(catalog) = catalog.filter(|_| options.runtime.mirror) {
        [POSITIONS, TABLES].into_iter().try_for_each(|name| may_keep(&mut connection, name))?;
        hazards::warn_of_mirrored(&mut connection, &existing)?;
        let targets =
            catalog.streams.iter().map(|stream| Ok(Location::find(&mut connection, options, stream)?.sql()));
        let targets = targets.collect::<Result<Vec<_>>>()?;
        warn_of_owners(&mut connection, catalog, &targets)?;
    } else {
        let mut captured = existing.iter().filter(|layout| layout.is_captured);
        captured.try_for_each(|layout| hazards::warn_of_parents(&mut connection, layout))?;
    }
    connection.execute("ROLLBACK", "end the transaction")
}

fn check_table(connection: &mut Connection, options: &Options, stream: &Stream) -> Result<Layout> {
    let layout = Layout::read(connection, options, stream)?;
    if !layout.is_new {
        may_write(connection, &layout, stream)?;
    }
    if options.runtime.mirror && !layout.is_new {
        super::migration::refuse_original(
            connection,
            &layout.location,
            &layout.relation,
            &stream.declaration,
        )?;
        hazards::report_columns(connection, &layout, stream, false)?;
    }
    // A mirror also creates a table for each snapshot that replaces rows.
    if layout.is_new || options.runtime.mirror {
        may_create(connection, &layout.location.schema)?;
    } else if options.runtime.keep_position {
        connection.beside(&layout.location, |connection| may_keep(connection, POSITIONS)).map_err(
            |failure| Failure {
                message: format!("{failure}; a sink with \"keep_position\": false needs no such table"),
                ..failure
            },
        )?;
    }
    layout.plan.check().map(|()| layout)
}

/// Checks the rights to a table with the sink's own state.
fn may_keep(connection: &mut Connection, name: &str) -> Result<()> {
    let (location, exists) = Location::of_own_table(connection, name)?;
    let table = location.sql();
    let explained = |failure: Failure| Failure {
        message: format!("the sink keeps its state in {table}, but {failure}"),
        ..failure
    };
    if !exists {
        return may_create(connection, &location.schema).map_err(explained);
    }
    let oid: String =
        connection.value("SELECT $1::regclass::oid::text", &[&table], DOING)?.unwrap_or_default();
    let missing: Option<String> =
        connection.value(MISSING_RIGHTS, &[&oid, "SELECT INSERT UPDATE DELETE"], DOING)?;
    missing.map_or(Ok(()), |missing| {
        Err(explained(Failure::config(format!(
            "the user may not write it; GRANT {missing} ON TABLE {table} allows it"
        ))))
    })
}

fn may_create(connection: &mut Connection, schema: &str) -> Result<()> {
    let user = connection.server.user.clone();
    let in_schema = "SELECT has_schema_privilege(oid, 'CREATE') AND has_schema_privilege(oid, 'USAGE') FROM pg_namespace WHERE nspname = $1::name";
    let in_database = "SELECT has_database_privilege(current_database(), 'CREATE')";
    match connection.value(in_schema, &[schema], DOING)? {
        Some(true) => Ok(()),
        Some(false) => Err(Failure::config(format!(
            "the user {user:?} may not create tables in the schema {schema:?}; GRANT CREATE ON SCHEMA allows it, together with USAGE"
        ))),
        None if connection.value(in_database, &[], DOING)? == Some(true) => Ok(()),
        None => Err(Failure::config(format!(
            "there is no schema {schema:?}, and the user {user:?} may not create it; GRANT CREATE ON DATABASE allows it"
        ))),
    }
}

fn may_write(connection: &mut Connection, layout: &Layout, stream: &Stream) -> Result<()> {
    let user = connection.server.user.clone();
    let location = &layout.location;
    let plan = &layout.plan;
    let oid = &*layout.relation.oid;
    if connection.value("SELECT has_schema_privilege($1, 'USAGE')", &[&location.schema], DOING)? != Some(true)
    {
        let schema = &location.schema;
        return Err(Failure::config(format!(
            "the user {user:?} may not use the schema {schema:?}; GRANT USAGE ON SCHEMA allows it"
        )));
    }
    let upserts = plan.identity != Identity::None;
    let deletes = plan.expects_deletions(stream);
    let needed = format!(
        "SELECT INSERT{}{}",
        if upserts { " UPDATE" } else { "" },
        if deletes { " DELETE" } else { "" }
    );
    if let Some(missing) = connection.value::<String>(MISSING_RIGHTS, &[oid, &needed], DOING)? {
        return Err(Failure::config(format!(
            "the user {user:?} may not read and write the table {:?}; GRANT {missing} ON TABLE {} allows it",
            location.name, layout.sql
        )));
    }
    if deletes {
        layout.check_deletions()?;
    }
    for row in connection.rows(DENIED_SEQUENCES, &[oid], DOING)?.iter().filter(|_| plan.knows_fields()) {
        let column: &str = row.try_get(0).reason(DOING)?;
        let sequence: &str = row.try_get(1).reason(DOING)?;
        if plan.columns.of_name(column).is_none() {
            return Err(Failure::config(format!(
                "the user {user:?} may not use the default of the column {column:?}; GRANT USAGE ON SEQUENCE {sequence} allows it"
            )));
        }
    }
    // Only an owner has pending changes, and the statements would need their result.
    if layout.has_pending_changes() {
        return Ok(());
    }
    if layout.relation.lacks_replica_identity && (upserts || deletes) {
        return Err(Failure::config(format!(
            "the table {0} is published without a replica identity, so PostgreSQL refuses to update it; give it a primary key, \
             or run ALTER TABLE {0} REPLICA IDENTITY FULL",
            layout.sql
        )));
    }
    // Planning finds the rest, such as rights to single columns, and rules that exclude an upsert.
    let batch = Batch::default();
    let mut statement = layout.route(&batch).upsert(&[]);
    statement.sql.insert_str(0, "EXPLAIN ");
    statement.run(&mut connection.client).map(drop).reason(&format!("write to the table {}", layout.sql))
}
