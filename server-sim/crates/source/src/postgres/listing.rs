//! Finds the tables that the settings name or match.

use super::{config::Config, names::TableName, table::Table};
use hstream_airbyte::{failure::Result, postgres::error::ErrorContext as _};
use postgres::{Client, Row};
use std::collections::HashMap;

const DOING: &str = "look up the tables";

/// Each name has two spellings of its schema and two of its table. The first ones are preferred.
const NAMED: &str = "
    SELECT found.* FROM unnest($1::text[], $2::text[], $3::text[], $4::text[]) WITH ORDINALITY w (s1, s2, t1, t2, place)
    LEFT JOIN LATERAL (
        SELECT c.oid, nspname::text, relname::text FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
        WHERE nspname = ANY (ARRAY[s1, s2]::name[]) AND relname = ANY (ARRAY[t1, t2]::name[])
        ORDER BY nspname <> s1, relname <> t1 LIMIT 1
    ) found ON true ORDER BY place";

/// A pattern never matches partitions, the tables of extensions, or those in which sinks keep their state.
const CANDIDATES: &str = "
    SELECT c.oid, nspname::text, relname::text FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
    WHERE relkind IN ('r', 'p') AND NOT relispartition AND relpersistence <> 't' AND c.oid >= 16384
      AND NOT starts_with(relname, '_hstream_')
      AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = c.tableoid AND objid = c.oid AND deptype = 'e')
    ORDER BY nspname, relname";

#[derive(Debug)]
pub struct Listing {
    /// Each name of `table` or `tables`, with its relation.
    pub named: Vec<(TableName, Option<Table>)>,
    /// The tables of `table_pattern`.
    pub matched: Vec<Table>,
}

struct Found {
    oid: u32,
    schema: String,
    name: String,
}

impl Found {
    fn of(row: &Row) -> Option<Found> {
        Some(Found { oid: row.try_get(0).ok()?, schema: row.try_get(1).ok()?, name: row.try_get(2).ok()? })
    }
}

impl Listing {
    pub fn of(client: &mut Client, config: &Config) -> Result<Listing> {
        let mut spellings: [Vec<String>; 4] = Default::default();
        for name in &config.tables {
            let of_name = name.schemas.iter().chain(&name.tables);
            spellings.iter_mut().zip(of_name).for_each(|(list, spelling)| list.push(spelling.clone()));
        }
        let rows = client.query(NAMED, &spellings.each_ref().map(|list| list as _)).reason(DOING)?;
        let named: Vec<Option<Found>> = rows.iter().map(Found::of).collect();
        let mut matched = Vec::new();
        if config.selection.has_pattern() {
            matched.extend(client.query(CANDIDATES, &[]).reason(DOING)?.iter().filter_map(Found::of));
            matched.retain(|found| config.selection.includes(&found.schema, &found.name));
        }
        let oids: Vec<u32> = named.iter().flatten().chain(&matched).map(|found| found.oid).collect();
        let tables: HashMap<u32, Table> =
            Table::describe(client, &oids)?.into_iter().map(|table| (table.oid, table)).collect();
        // A table may have been renamed or dropped between the queries.
        let table = |found: &Found| {
            tables
                .get(&found.oid)
                .filter(|table| table.schema == found.schema && table.name == found.name)
                .cloned()
        };
        Ok(Listing {
            named: config
                .tables
                .iter()
                .cloned()
                .zip(named.iter().map(|found| table(found.as_ref()?)))
                .collect(),
            matched: matched.iter().filter_map(table).collect(),
        })
    }
}
