//! Resolves column names among the tables of the current `SELECT`.

use super::bound::Bound;
use super::scope::Binder;
use super::subqueries::blocks::qualified;
use super::visible::{Scope, Visible, window_bound};
use crate::expressions::{Expression, Operation};
use crate::syntax::suggest::{as_string, nearest};
use crate::values::record::Column;
use crate::values::{Type, Types, Value};
use hstream_query::engine::SqlError;
use hstreamdb_proto::sql_error::SqlState;
use sqlparser::ast::Ident;

/// An error lists at most this many columns.
const MAX_LISTED_COLUMNS: usize = 40;

impl Binder<'_> {
    /// Binds a column of one table. Its name must have the exact spelling.
    pub(super) fn column_of(&mut self, at: usize, table: usize, column: Column) -> Result<Bound, SqlError> {
        let visible = &self.scope.tables[table];
        let mut part = None;
        let (column, types, spelling) = match (&column, &visible.table.columns) {
            (Column::Field(name), Some(_)) => match visible.known.iter().find(|known| known.name == *name) {
                Some(known) => {
                    part = known.part;
                    (known.column.clone(), known.types, known.is_declared.then(|| name.clone()))
                }
                None if self.scope.is_joined => {
                    return Err(self.no_column(at, name, &self.scope.tables[table..=table]));
                }
                None => return self.unknown(at, column),
            },
            (Column::Field(name), None) if self.means_whole_row(name) => (Column::Row, Types::ANY, None),
            _ => (column.clone(), Self::types_of(&column), None),
        };
        let named =
            if self.scope.is_joined { qualified(&visible.table.alias, &column) } else { column.clone() };
        let Bound { expression, .. } = self.numbered(named);
        if let Expression::Column(index) = expression {
            self.scope.owners.extend(self.scope.is_joined.then_some((index, (table, column))));
            self.scope.declared.extend(spelling.map(|spelling| (index, spelling)));
        }
        match part {
            Some(part) => self.part_of(at, expression, part),
            None => Ok(Bound { expression, types }),
        }
    }

    /// Binds a column of this `SELECT` that was written as `name`, without a qualifier.
    pub(super) fn unqualified(&mut self, at: usize, name: &Ident, column: Column) -> Result<Bound, SqlError> {
        let Scope { tables, is_joined, preferred, merged, shared, first_visible, .. } = &self.scope;
        match (&column, tables.len()) {
            (_, 1) if !is_joined => return self.column_of(at, 0, tables[0].respelled(name, column)),
            (Column::Field(_), 1..) => {}
            _ => return Ok(self.numbered(column)),
        }
        if let Some(table) = preferred.filter(|table| tables[*table].may_have(name)) {
            return self.column_of(at, table, tables[table].respelled(name, column));
        }
        let those = |test: &dyn Fn(&Visible) -> bool| -> Vec<usize> {
            (*first_visible..tables.len())
                .filter(|table| tables[*table].is_searched() && test(&tables[*table]))
                .collect()
        };
        let owners = those(&|table| table.find(name).is_some());
        let streams = those(&|table| table.table.columns.is_none());
        let spellings = owners.iter().filter_map(|table| tables[*table].find(name)).map(|known| &known.name);
        // Each `USING` makes one column of two. Under PostgreSQL's rules a further one is ambiguous.
        let joins = shared.iter().filter(|shared| shared.eq_ignore_ascii_case(&name.value)).count();
        let is_merged = !self.is_postgres || !streams.is_empty() || (2..=joins + 1).contains(&owners.len());
        if let Some(bound) =
            spellings.chain([&name.value]).find_map(|name| merged.get(name)).filter(|_| is_merged)
        {
            return Ok(bound.clone());
        }
        match (&owners[..], &streams[..]) {
            ([table], _) | ([], [table]) => {
                self.column_of(at, *table, tables[*table].respelled(name, column))
            }
            ([first, second, ..], _) => {
                let name = &name.value;
                let first = &tables[*first].table.alias;
                let second = &tables[*second].table.alias;
                Err(self.bind_error(
                    at,
                    SqlState::AmbiguousColumn
                        .fault(format!("{name} is ambiguous: write {first}.{name} or {second}.{name}")),
                ))
            }
            ([], []) => self.unknown(at, column),
            ([], _) => Ok(self.numbered(column)),
        }
    }

    /// Chooses between a field and the result column of the same name. The field wins if the row has it, even as NULL.
    ///
    /// The expression reads both even if the choice is constant. A join then keeps the keys of its stored rows.
    pub(super) fn field_or_alias(
        &mut self,
        name: &Ident,
        field: Bound,
        alias: Bound,
    ) -> Result<Bound, SqlError> {
        let at = self.position_of(name);
        let Scope { tables, merged, is_joined, .. } = &self.scope;
        let is_column = !matches!(self.column_named(name)?, Column::Field(_))
            || merged.contains_key(&name.value)
            || self.scope.visible().any(|table| table.find(name).is_some());
        let presence = Column::Presence(name.value.clone());
        let has_field = match (is_column, *is_joined) {
            (true, _) => Bound::constant(Value::Boolean(true)),
            (false, false) => self.numbered(presence),
            (false, true) => {
                let streams: Vec<usize> = (0..tables.len())
                    .filter(|table| tables[*table].is_listed && tables[*table].table.columns.is_none())
                    .collect();
                // Rows that an earlier release has stored in a join do not say which fields they have.
                let is_null = self.call(at, Operation::IsNull, vec![field.clone()])?;
                let mut tests = vec![self.call(at, Operation::Not, vec![is_null])?];
                for table in streams {
                    tests.push(self.column_of(at, table, presence.clone())?);
                }
                self.call(at, Operation::Or, tests)?
            }
        };
        self.call(at, Operation::Case, vec![has_field, field, alias])
    }

    /// Binds a name that no table has. It may still turn out to be a window bound, or in an undeclared statement an
    /// alias.
    fn unknown(&mut self, at: usize, column: Column) -> Result<Bound, SqlError> {
        let column = match window_bound(column.name()).filter(|_| self.scope.may_have_window) {
            _ if !self.is_postgres => column,
            Some(bound) => Column::Field(bound.to_owned()),
            None => return Err(self.no_column(at, column.name(), &self.scope.tables)),
        };
        let Bound { expression, types } = self.numbered(column);
        if let Expression::Column(index) = expression {
            self.scope.unknown.entry(index).or_insert(at);
        }
        Ok(Bound { expression, types: if self.is_postgres { Types::of(Type::Timestamp) } else { types } })
    }

    /// Fails if an expression over rows reads a column that no table has.
    pub(super) fn check_known(&self, expression: &Expression) -> Result<(), SqlError> {
        match expression.columns().into_iter().find_map(|column| self.scope.unknown.get_key_value(&column)) {
            Some((column, at)) => Err(self.no_column(*at, self.columns[*column].name(), &self.scope.tables)),
            None => Ok(()),
        }
    }

    fn no_column(&self, at: usize, name: &str, tables: &[Visible]) -> SqlError {
        // The tables of finished subqueries are no candidates.
        let is_candidate =
            |table: &&Visible| tables.len() == 1 || table.is_searched() || !table.qualifiers.is_empty();
        let tables: Vec<&Visible> = tables.iter().filter(is_candidate).collect();
        let known: Vec<&str> =
            tables.iter().flat_map(|table| &table.known).map(|known| known.name.as_str()).collect();
        let owner = if let [only] = tables[..] { &only.table.alias } else { "FROM" };
        let outer = self.outer.iter().flat_map(|frame| frame.scope.visible()).flat_map(|table| &table.known);
        let near = match name.to_ascii_uppercase().as_str() {
            "ROWTIME" => "; did you mean @time?".to_owned(),
            "ROWKEY" => "; did you mean @key?".to_owned(),
            _ => nearest(name, outer.map(|known| known.name.as_str()).chain(known.iter().copied())),
        };
        let near = if near.is_empty() { as_string(name, self.source.text).unwrap_or_default() } else { near };
        let listed = match known.len() {
            ..=MAX_LISTED_COLUMNS => format!(": it has {}", known.join(", ")),
            _ => String::new(),
        };
        self.bind_error(
            at,
            SqlState::UndefinedColumn.fault(format!("{owner} has no column {name}{listed}{near}")),
        )
    }
}
