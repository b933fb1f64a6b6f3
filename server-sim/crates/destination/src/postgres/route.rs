//! Builds the statements that apply the rows of a batch.
//!
//! Each column is one parameter, an array of text. The statements need neither a temporary table nor a name.

use super::{
    batch::Batch,
    column::{Column, ColumnDefault},
};
use crate::{columns::Cell, name::quoted, plan::Identity};
use postgres::{
    Client, Error, Row,
    types::{ToSql, Type},
};

enum Array<'a> {
    Text(Vec<Option<&'a str>>),
    Flags(Vec<bool>),
}

/// A statement that reads its rows from the relation `sent`.
#[derive(Default)]
pub struct Statement<'a> {
    pub sql: String,
    arrays: Vec<(String, Array<'a>)>,
}

impl Statement<'_> {
    /// Returns the FROM item for the arrays. Its column `n` numbers the rows.
    fn sent(&self) -> String {
        let parameters = list((1..=self.arrays.len()).map(|number| format!("${number}")));
        let names = list(self.arrays.iter().map(|(name, _)| name.clone()));
        format!("unnest({parameters}) WITH ORDINALITY AS sent ({names}, n)")
    }

    /// Returns the number of rows that the statement has changed or selected.
    pub fn run(&self, client: &mut Client) -> Result<u64, Error> {
        client.execute_typed(&self.sql, &self.parameters())
    }

    pub fn rows(&self, client: &mut Client) -> Result<Vec<Row>, Error> {
        client.query_typed(&self.sql, &self.parameters())
    }

    fn parameters(&self) -> Vec<(&(dyn ToSql + Sync), Type)> {
        let parameters = self.arrays.iter().map(|(_, array)| match array {
            Array::Text(values) => (values as &(dyn ToSql + Sync), Type::TEXT_ARRAY),
            Array::Flags(flags) => (flags as &(dyn ToSql + Sync), Type::BOOL_ARRAY),
        });
        parameters.collect()
    }
}

/// The current layout of a table, and its waiting rows.
pub struct Route<'a> {
    /// The quoted, schema-qualified name.
    pub table: &'a str,
    pub identity: &'a Identity,
    pub names: &'a [String],
    pub columns: Vec<&'a Column>,
    /// The columns without a field that an upsert sets to their defaults.
    pub unfilled: Vec<(&'a String, &'a Column)>,
    pub batch: &'a Batch,
    /// Whether an upsert creates a new row version even if nothing differs.
    pub rewrites_rows: bool,
}

impl<'a> Route<'a> {
    fn name(&self, column: usize) -> String {
        quoted(&self.names[column])
    }

    /// The value of a column in `sent`, with the column's type.
    fn typed(&self, column: usize) -> String {
        self.columns[column].cast(&format!("sent.c{column}"))
    }

    fn with_values(&self, rows: &[usize], columns: impl IntoIterator<Item = usize>) -> Statement<'a> {
        let values =
            |column: usize| Array::Text(rows.iter().map(|row| self.batch.value(*row, column)).collect());
        let arrays = columns.into_iter().map(|column| (format!("c{column}"), values(column))).collect();
        Statement { sql: String::new(), arrays }
    }

    fn count(&self, rows: &[usize], column: usize, cell: Cell) -> usize {
        rows.iter().filter(|row| self.batch.cell(**row, column) == cell).count()
    }

    /// The condition that the row `stored` equals the sent one in `columns`.
    fn matches(&self, stored: &str, columns: &[usize]) -> String {
        let equal =
            columns.iter().map(|column| format!("{stored}.{} = {}", self.name(*column), self.typed(*column)));
        equal.collect::<Vec<_>>().join(" AND ")
    }

    /// The FROM and WHERE clauses that find the stored version of a sent row.
    fn stored(&self) -> String {
        format!("FROM {} AS stored WHERE {}", self.table, self.matches("stored", self.identity.columns()))
    }

    /// Returns COPY and its columns, if all rows leave the same columns to their defaults.
    pub fn copy(&self, rows: &[usize]) -> Option<(String, Vec<usize>)> {
        let mut copied = Vec::new();
        for (index, column) in self.columns.iter().enumerate() {
            let missing = if column.default == ColumnDefault::Null {
                0
            } else {
                self.count(rows, index, Cell::Missing)
            };
            if missing == 0 && self.count(rows, index, Cell::Unchanged) == 0 {
                copied.push(index);
            } else if missing < rows.len() {
                return None;
            }
        }
        let names = list(copied.iter().map(|column| self.name(*column)));
        (!copied.is_empty()).then(|| (format!("COPY {} ({names}) FROM STDIN", self.table), copied))
    }

    /// Returns how many of the first rows one upsert can take. They must agree in the columns that a sequence fills.
    pub fn run_length(&self, rows: &[usize]) -> usize {
        let mut upserts = rows.iter().enumerate().filter(|(_, row)| !self.batch.is_deletion(**row));
        let Some((_, first)) = upserts.next() else { return rows.len() };
        let numbered: Vec<usize> = (0..self.columns.len())
            .filter(|column| self.columns[*column].default == ColumnDefault::Sequence)
            .collect();
        let is_missing = |row: usize, column: usize| self.batch.cell(row, column) == Cell::Missing;
        let differs = |row: usize| {
            numbered.iter().any(|column| is_missing(row, *column) != is_missing(*first, *column))
        };
        upserts.find(|(_, row)| differs(**row)).map_or(rows.len(), |(position, _)| position)
    }

    /// Deletes the stored rows that equal one of `rows` in `columns`, unless they have a higher `cursor`.
    pub fn delete(&self, rows: &[usize], columns: &[usize], cursor: Option<usize>) -> Statement<'a> {
        let extra = cursor.filter(|cursor| !columns.contains(cursor));
        let mut statement = self.with_values(rows, columns.iter().copied().chain(extra));
        let not_older = cursor.map_or_else(String::new, |cursor| {
            format!(
                " AND (kept.{}{} > {}) IS NOT TRUE",
                self.name(cursor),
                self.order(cursor),
                self.typed(cursor)
            )
        });
        let sent = statement.sent();
        let matches = self.matches("kept", columns);
        statement.sql = format!("DELETE FROM {} AS kept USING {sent} WHERE {matches}{not_older}", self.table);
        statement
    }

    /// Returns the route to another table with the same key columns.
    pub fn in_table(&self, table: &'a str) -> Route<'a> {
        Route { table, columns: self.columns.clone(), unfilled: Vec::new(), ..*self }
    }

    /// Adds the keys of `rows` to a table that has no other columns.
    pub fn insert_keys(&self, rows: &[usize]) -> Statement<'a> {
        let key = || self.identity.columns().iter().copied();
        let mut statement = self.with_values(rows, key());
        let names = list(key().map(|column| self.name(column)));
        let values = list(key().map(|column| self.typed(column)));
        statement.sql = format!(
            "INSERT INTO {} ({names}) SELECT {values} FROM {} ON CONFLICT DO NOTHING",
            self.table,
            statement.sent()
        );
        statement
    }

    /// Selects for each row whether `condition` holds for its stored version `kept`, or NULL unless this or a later
    /// row deletes its key. The second column says whether the last row of its key does.
    pub fn fates(&self, rows: &[usize], condition: &str) -> Statement<'a> {
        let key = self.identity.columns();
        let mut statement = self.with_values(rows, key.iter().copied());
        let gone = rows.iter().map(|row| self.batch.is_deletion(*row)).collect();
        statement.arrays.push(("gone".to_owned(), Array::Flags(gone)));
        // `OFFSET 0` keeps the planner from evaluating the condition for the whole table.
        statement.sql = format!(
            "SELECT CASE WHEN bool_or(sent.gone) OVER later
                 THEN EXISTS (SELECT FROM {1} AS kept WHERE {2} AND ({condition}) OFFSET 0) END,
                 first_value(sent.gone) OVER later
             FROM {3} WINDOW later AS (PARTITION BY {0} ORDER BY sent.n DESC) ORDER BY sent.n",
            list(key.iter().map(|column| self.typed(*column))),
            self.table,
            self.matches("kept", key),
            statement.sent()
        );
        statement
    }

    /// Selects the table and the place of the stored versions `kept` of `rows` that meet `condition`, as one text.
    pub fn places(&self, rows: &[usize], condition: &str) -> Statement<'a> {
        let key = self.identity.columns();
        let mut statement = self.with_values(rows, key.iter().copied());
        statement.sql = format!(
            "SELECT concat(kept.tableoid, kept.ctid) FROM {} AS kept, {} WHERE {} AND ({condition})",
            self.table,
            statement.sent(),
            self.matches("kept", key)
        );
        statement
    }

    /// Deletes the stored rows `kept` that meet `condition` and conflict with one of `rows` in an index.
    pub fn delete_rivals(
        &self,
        rows: &[usize],
        [values, conflicts, predicate]: [&str; 3],
        condition: &str,
    ) -> Statement<'a> {
        let mut statement = self.with_values(rows, 0..self.columns.len());
        let named = list(
            (0..self.columns.len()).map(|column| format!("{} AS {}", self.typed(column), self.name(column))),
        );
        statement.sql = format!(
            "DELETE FROM {} AS kept WHERE {condition} AND ({predicate}) AND EXISTS (SELECT FROM
                 (SELECT {values} FROM (SELECT {named} FROM {}) AS named WHERE {predicate}) AS wanted WHERE {conflicts})",
            self.table,
            statement.sent()
        );
        statement
    }

    /// An assignment that changes no value of the row `kept`.
    fn idle_assignment(&self) -> Option<String> {
        let column = self.columns.iter().rposition(|column| column.is_updatable)?;
        Some(format!("{0} = kept.{0}", self.name(column)))
    }

    /// Gives the stored versions of `rows` new versions with the same values.
    pub fn touch(&self, rows: &[usize]) -> Option<Statement<'a>> {
        let key = self.identity.columns();
        let mut statement = self.with_values(rows, key.iter().copied());
        let set = self.idle_assignment()?;
        let sent = statement.sent();
        statement.sql = format!(
            "UPDATE {} AS kept SET {set} FROM {sent} WHERE {}",
            self.table,
            self.matches("kept", key)
        );
        Some(statement)
    }

    /// Selects those of `rows` that have unchanged columns and no stored version. `None` if no column is unchanged.
    pub fn without_stored_row(&self, rows: &[usize]) -> Option<Statement<'a>> {
        let is_partial = |row: &usize| {
            (0..self.columns.len()).any(|column| self.batch.cell(*row, column) == Cell::Unchanged)
        };
        let rows: Vec<usize> = rows.iter().copied().filter(is_partial).collect();
        let mut statement = self.with_values(&rows, self.identity.columns().iter().copied());
        statement.sql =
            format!("SELECT FROM {} WHERE NOT EXISTS (SELECT {})", statement.sent(), self.stored());
        (!rows.is_empty()).then_some(statement)
    }

    /// Fails as the column would for one of its values in `rows`.
    pub fn probe(&self, rows: &[usize], column: usize) -> Statement<'a> {
        let mut statement = self.with_values(rows, [column]);
        // Unlike a cast, this function applies limits of length as an assignment does.
        statement.sql = format!(
            "SELECT count(v) FROM (SELECT c{column} FROM {} WHERE c{column} IS NOT NULL) AS present,
                 json_to_record(json_build_object('v', c{column})) AS converted (v {})",
            statement.sent(),
            self.columns[column].sql_type
        );
        statement
    }

    /// Writes the latest of `rows` for each key, unless that is a deletion.
    pub fn upsert(&self, rows: &[usize]) -> Statement<'a> {
        let mut statement = self.with_values(rows, 0..self.columns.len());
        let mut flag = |name: String, is_set: &dyn Fn(usize) -> bool| {
            statement.arrays.push((name, Array::Flags(rows.iter().map(|row| is_set(*row)).collect())));
        };
        flag("gone".to_owned(), &|row| self.batch.is_deletion(row));
        let mut written = Vec::new();
        let mut values = Vec::new();
        let mut conditions = String::new();
        for (index, column) in self.columns.iter().enumerate() {
            let mut cases = String::new();
            match &column.default {
                ColumnDefault::Sequence if self.count(rows, index, Cell::Missing) > 0 => continue,
                ColumnDefault::Expression(default) if self.count(rows, index, Cell::Missing) > 0 => {
                    flag(format!("d{index}"), &|row| self.batch.cell(row, index) == Cell::Missing);
                    cases += &format!("WHEN sent.d{index} THEN {} ", column.cast(&format!("({default})")));
                }
                _ => {}
            }
            if self.count(rows, index, Cell::Unchanged) > 0 {
                flag(format!("u{index}"), &|row| self.batch.cell(row, index) == Cell::Unchanged);
                let stored = format!("(SELECT stored.{} {})", self.name(index), self.stored());
                cases += &format!("WHEN sent.u{index} THEN {} ", column.cast(&stored));
                if column.is_not_null {
                    conditions += &format!(" AND (NOT sent.u{index} OR EXISTS {stored})");
                }
            }
            written.push(index);
            values.push(if cases.is_empty() {
                self.typed(index)
            } else {
                format!("CASE {cases}ELSE {} END", self.typed(index))
            });
        }
        let names = list(written.iter().map(|column| self.name(*column)));
        let names = if names.is_empty() { names } else { format!("({names})") };
        statement.sql = format!(
            "INSERT INTO {} AS kept {names} OVERRIDING SYSTEM VALUE SELECT {} FROM {} WHERE NOT sent.gone{conditions} ORDER BY sent.n {}",
            self.table,
            values.join(", "),
            self.latest(rows, statement.sent()),
            self.on_conflict(&written)
        );
        statement
    }

    /// Reduces `sent` to the latest row of each key. Two spellings of one key in upserts alone make the statement fail,
    /// and the caller then sends them separately.
    fn latest(&self, rows: &[usize], sent: String) -> String {
        let key = self.identity.columns();
        if !rows.iter().any(|row| self.batch.is_deletion(*row)) && !self.batch.repeats_a_key(rows, key) {
            return sent;
        }
        // Rows without a complete key are all distinct.
        let distinct = |column: &usize| {
            format!("{}, CASE WHEN sent.c{column} IS NULL THEN sent.n END", self.typed(*column))
        };
        let key = list(key.iter().map(distinct));
        let cursor = self.identity.cursor();
        let cursor = cursor.map_or_else(String::new, |cursor| {
            format!("{}{} DESC NULLS LAST, ", self.typed(cursor), self.order(cursor))
        });
        format!("(SELECT DISTINCT ON ({key}) * FROM {sent} ORDER BY {key}, {cursor}sent.n DESC) AS sent")
    }

    /// An existing row is updated only if it differs, so a duplicate creates no new row version.
    fn on_conflict(&self, written: &[usize]) -> String {
        let key = self.identity.columns();
        if key.is_empty() {
            return String::new();
        }
        let target = format!("ON CONFLICT ({})", list(key.iter().map(|column| self.name(*column))));
        let changing = || {
            written
                .iter()
                .copied()
                .filter(|column| !key.contains(column) && self.columns[*column].is_updatable)
                .map(|column| (self.name(column), self.columns[column]))
                .chain(self.unfilled.iter().map(|(name, column)| (quoted(name), *column)))
        };
        let set = list(changing().map(|(name, _)| format!("{name} = excluded.{name}")));
        if let Some(idle) = self.idle_assignment().filter(|_| self.rewrites_rows) {
            return format!("{target} DO UPDATE SET {}", if set.is_empty() { idle } else { set });
        }
        if set.is_empty() {
            return format!("{target} DO NOTHING");
        }
        let newer = self.identity.cursor().map_or_else(String::new, |cursor| {
            let name = self.name(cursor);
            let order = self.order(cursor);
            format!("(kept.{name} IS NULL OR excluded.{name}{order} >= kept.{name}{order}) AND ")
        });
        let row =
            |row: &str| list(changing().map(|(name, column)| format!("{row}.{name}{}", compared_as(column))));
        format!(
            "{target} DO UPDATE SET {set} WHERE {newer}ROW({}) IS DISTINCT FROM ROW({})",
            row("kept"),
            row("excluded")
        )
    }

    /// Returns a bytewise collation for text. A locale's collation may ignore dashes, for example.
    fn order(&self, column: usize) -> &'static str {
        let is_text = matches!(&*self.columns[column].base_type, "text" | "character varying" | "bpchar");
        if is_text { " COLLATE \"C\"" } else { "" }
    }
}

fn list(items: impl Iterator<Item = String>) -> String {
    items.collect::<Vec<_>>().join(", ")
}

/// Returns a cast to text for types that may lack an equality operator.
fn compared_as(column: &Column) -> &'static str {
    const COMPARABLE: [&str; 11] = [
        "text",
        "character varying",
        "boolean",
        "bigint",
        "integer",
        "smallint",
        "numeric",
        "double precision",
        "timestamp",
        "date",
        "jsonb",
    ];
    let is_comparable = column.is_built_in
        && !column.is_array
        && COMPARABLE.iter().any(|name| column.base_type.starts_with(name));
    if is_comparable { "" } else { "::text" }
}
