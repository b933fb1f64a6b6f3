//! The foreign keys that refer to a table, and the order of tables that follows from them.

use super::connection::Connection;
use hstream_airbyte::{failure::Result, postgres::error::ErrorContext as _};
use postgres::{Error, Row};

/// The foreign keys from or to a table. A partition counts as its root.
const FOREIGN_KEYS: &str = "SELECT conname::text, child.oid::text, child.relname::text, parent.oid::text, parent.relname::text,
        format('SELECT FROM %s AS child WHERE %s%s', conrelid::regclass,
            (SELECT string_agg(format('child.%I = kept.%I', c.attname, p.attname), ' AND ')
             FROM unnest(conkey, confkey) AS pair (own, other)
                 JOIN pg_attribute c ON c.attrelid = conrelid AND c.attnum = own
                 JOIN pg_attribute p ON p.attrelid = confrelid AND p.attnum = other),
            CASE WHEN child.oid = parent.oid THEN ' AND (child.tableoid, child.ctid) <> (kept.tableoid, kept.ctid)' END),
        has_table_privilege(conrelid, 'SELECT') AND has_schema_privilege(connamespace, 'USAGE'),
        confdeltype IN ('a', 'r')
    FROM pg_constraint JOIN pg_class child ON child.oid = coalesce(pg_partition_root(conrelid)::oid, conrelid)
        JOIN pg_class parent ON parent.oid = coalesce(pg_partition_root(confrelid)::oid, confrelid)
    WHERE contype = 'f' AND conparentid = 0 AND $1::oid IN (child.oid, parent.oid)
    ORDER BY conname";

/// The first version with `pg_partition_root`.
const MIN_VERSION: i32 = 120_000;

#[derive(Debug, Clone)]
pub struct ForeignKey {
    pub name: String,
    pub child_oid: String,
    pub child: String,
    pub parent_oid: String,
    pub parent: String,
    /// The query for the rows `child` that refer to the row `kept`.
    referrers: String,
    is_readable: bool,
    /// Whether it refuses a deletion, and does not cascade.
    restricts: bool,
    /// Whether the same mirror writes the child, whose rows a cascade must then not change.
    pub is_mirrored: bool,
}

impl ForeignKey {
    /// Returns the keys that refer to the table with this `oid`, and those by which it refers to tables.
    pub fn of_table(connection: &mut Connection, oid: &str) -> Result<(Vec<ForeignKey>, Vec<ForeignKey>)> {
        const DOING: &str = "look at the foreign keys";
        if connection.is_replica || connection.version < MIN_VERSION {
            return Ok(Default::default());
        }
        let rows = connection.rows(FOREIGN_KEYS, &[oid], DOING)?;
        let mut keys =
            rows.iter().map(|row| ForeignKey::of(row).reason(DOING)).collect::<Result<Vec<_>>>()?;
        let children = keys.iter().filter(|key| key.parent_oid == oid).cloned().collect();
        keys.retain(|key| key.child_oid == oid);
        Ok((children, keys))
    }

    fn of(row: &Row) -> std::result::Result<ForeignKey, Error> {
        Ok(ForeignKey {
            name: row.try_get(0)?,
            child_oid: row.try_get(1)?,
            child: row.try_get(2)?,
            parent_oid: row.try_get(3)?,
            parent: row.try_get(4)?,
            referrers: row.try_get(5)?,
            is_readable: row.try_get(6)?,
            restricts: row.try_get(7)?,
            is_mirrored: false,
        })
    }

    /// Whether a query can tell that the key would refuse a deletion.
    pub fn blocks_visibly(&self) -> bool {
        self.restricts && self.is_readable
    }
}

/// The condition that a row refers to the row `kept`. If the user cannot see that, it holds for a cascade, and any
/// other key is left to refuse the deletion.
pub fn is_referenced<'a>(keys: impl Iterator<Item = &'a ForeignKey>) -> String {
    is_referenced_by(keys, "true")
}

/// Like [`is_referenced`], but only rows `child` that meet a condition count.
pub fn is_referenced_by<'a>(keys: impl Iterator<Item = &'a ForeignKey>, condition: &str) -> String {
    let keys = keys.filter(|key| key.is_readable || !key.restricts);
    let conditions = keys.map(|key| {
        if key.is_readable {
            format!("EXISTS ({} AND {condition})", key.referrers)
        } else {
            "true".to_owned()
        }
    });
    conditions.chain(["false".to_owned()]).collect::<Vec<_>>().join(" OR ")
}

/// Returns the tables that `table` refers to, also indirectly. `parents` has the direct ones of each table.
pub fn ancestors(parents: &[Vec<usize>], table: usize) -> Vec<usize> {
    let mut is_found = vec![false; parents.len()];
    let mut open = parents[table].clone();
    while let Some(next) = open.pop() {
        if !std::mem::replace(&mut is_found[next], true) {
            open.extend(&parents[next]);
        }
    }
    (0..parents.len()).filter(|other| is_found[*other]).collect()
}

/// Sorts tables so that each follows its parents, except within a cycle.
pub fn parents_first(parents: &[Vec<usize>]) -> Vec<usize> {
    let mut order: Vec<usize> = (0..parents.len()).collect();
    order.sort_by_cached_key(|table| {
        ancestors(parents, *table).iter().filter(|other| *other != table).count()
    });
    order
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cycle_follows_its_parents_and_precedes_its_children() {
        assert_eq!(parents_first(&[vec![1], vec![2], vec![1, 3], vec![3]]), [3, 1, 2, 0]);
    }
}
