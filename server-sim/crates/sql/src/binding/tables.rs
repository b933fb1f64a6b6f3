//! Resolves column names among the tables of the current `SELECT`.

use super::bound::Bound;
use super::scope::Binder;
use super::visible::{Scope, Visible};
use crate::expressions::{Expression, Operation};
use crate::logical::query::{Rows, Table};
use crate::syntax::suggest::nearest;
use crate::values::Value;
use crate::values::record::Column;
use hstream_query::engine::SqlError;
use sqlparser::ast::Ident;

impl Binder<'_> {
    /// Returns the table that a qualifier names. The latest wins, so a table in `EXISTS` hides an outer one.
    pub(super) fn table_named(&self, qualifier: &str) -> Option<usize> {
        self.scope.tables.iter().rposition(|table| table.qualifiers.iter().any(|known| known == qualifier))
    }

    /// Binds a column of one table.
    pub(super) fn column_of(&mut self, at: usize, table: usize, column: Column) -> Result<Bound, SqlError> {
        let Table { alias, columns, .. } = &self.scope.tables[table].table;
        if let (Column::Field(name), Some(known)) = (&column, columns)
            && !known.contains(name)
        {
            if self.scope.is_joined {
                return Err(self.no_column(at, name, &self.scope.tables[table..=table]));
            }
            return Ok(self.unknown(at, column));
        }
        if !self.scope.is_joined {
            return Ok(self.numbered(column));
        }
        let (name, types) = (format!("{alias}.{}", column.name()), Self::types_of(&column));
        let Bound { expression, .. } = match column {
            Column::Field(_) => self.numbered(Column::Field(name)),
            _ => self.numbered(Column::Hidden(name)),
        };
        if let Expression::Column(index) = expression {
            self.scope.owners.insert(index, (table, column));
        }
        Ok(Bound { expression, types })
    }

    /// Binds a column without a qualifier.
    pub(super) fn unqualified(&mut self, at: usize, column: Column) -> Result<Bound, SqlError> {
        let Scope { tables, is_joined, preferred, merged, .. } = &self.scope;
        let name = match (&column, tables.len()) {
            (_, 1) if !is_joined => return self.column_of(at, 0, column),
            (Column::Field(name), 1..) => name,
            _ => return Ok(self.numbered(column)),
        };
        if let Some(table) =
            preferred.filter(|table| tables[*table].table.columns.is_none() || tables[*table].has(name))
        {
            return self.column_of(at, table, column);
        }
        if let Some(bound) = merged.get(name) {
            return Ok(bound.clone());
        }
        let is_unnest = |table: &Visible| matches!(table.table.rows, Rows::Unnest(..));
        let those = |test: &dyn Fn(&Visible) -> bool| -> Vec<usize> {
            let is_wanted = |table: &Visible| (table.is_listed || is_unnest(table)) && test(table);
            (0..tables.len()).filter(|index| is_wanted(&tables[*index])).collect()
        };
        match (&those(&|table| table.has(name))[..], &those(&|table| table.table.columns.is_none())[..]) {
            ([table], _) | ([], [table]) => self.column_of(at, *table, column),
            ([first, second, ..], _) => {
                let (first, second) = (&tables[*first].table.alias, &tables[*second].table.alias);
                Err(self
                    .bind_error(at, &format!("{name} is ambiguous: write {first}.{name} or {second}.{name}")))
            }
            ([], []) => Ok(self.unknown(at, column)),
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
        let (at, Scope { tables, merged, is_joined, .. }) = (self.position_of(name), &self.scope);
        let is_visible = |table: &&Visible| table.is_listed || matches!(table.table.rows, Rows::Unnest(..));
        let is_column = !matches!(self.column_named(name)?, Column::Field(_))
            || merged.contains_key(&name.value)
            || tables.iter().filter(is_visible).any(|table| table.has(&name.value));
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

    fn unknown(&mut self, at: usize, column: Column) -> Bound {
        let bound = self.numbered(column);
        if let Expression::Column(index) = bound.expression {
            self.scope.unknown.entry(index).or_insert(at);
        }
        bound
    }

    /// Fails if an expression over rows reads a column that no table has.
    pub(super) fn check_known(&self, expression: &Expression) -> Result<(), SqlError> {
        match expression.columns().into_iter().find_map(|column| self.scope.unknown.get_key_value(&column)) {
            Some((column, at)) => Err(self.no_column(*at, self.columns[*column].name(), &self.scope.tables)),
            None => Ok(()),
        }
    }

    fn no_column(&self, at: usize, name: &str, tables: &[Visible]) -> SqlError {
        let known: Vec<&str> = tables
            .iter()
            .flat_map(|table| table.table.columns.iter().flatten())
            .map(String::as_str)
            .collect();
        let owner = if let [only] = tables { &only.table.alias } else { "FROM" };
        let near = nearest(name, known.iter().copied());
        self.bind_error(at, &format!("{owner} has no column {name}: it has {}{near}", known.join(", ")))
    }

    /// The first of two values that is not NULL.
    pub(super) fn either(&self, at: usize, first: Bound, second: Bound) -> Result<Bound, SqlError> {
        self.call(at, Operation::Coalesce, vec![first, second])
    }
}
