//! Binds the conditions of the joins in `FROM`.

use super::bound::Bound;
use super::scope::Binder;
use super::visible::Using;
use crate::expressions::{Comparison, Expression, Operation};
use crate::logical::operator_plans::JoinKind;
use crate::logical::query::Join;
use crate::syntax::ast::{self, Located};
use crate::values::record::Column;
use hstream_query::engine::{SqlError, feature};
use sqlparser::ast::Ident;

impl Binder<'_> {
    /// Binds the join of a table. Its left side starts at the table `first`.
    pub(super) fn join(
        &mut self,
        at: usize,
        join: &ast::Join,
        (first, table): (usize, usize),
    ) -> Result<Join, SqlError> {
        let outer = std::mem::replace(&mut self.scope.first_visible, first);
        let using = match join.is_natural {
            true => self.common_columns(at, table)?,
            false => join.using.clone(),
        };
        let mut conditions = self.using(at, &using, join.kind, table)?;
        self.scope.first_visible = outer;
        if let Some(on) = &join.on {
            conditions = self.condition(on.tokens.start, &on.expr)?.expression.conjuncts();
            conditions
                .iter()
                .try_for_each(|condition| self.check_sides_differ(on.tokens.start, condition))?;
            if self.scope.merges_equated {
                conditions
                    .iter()
                    .try_for_each(|condition| self.merge_equated(at, condition, join.kind, table))?;
            }
        }
        let text = match &join.on {
            Some(on) => self.source.text(&on.tokens).to_owned(),
            None => using.join(", "),
        };
        let within = |within: &Located| self.milliseconds("WITHIN", within.tokens.start, &within.expr, 0);
        let within_ms = join.within.as_ref().map(within).transpose()?;
        Ok(Join { kind: join.kind, conditions, text, within_ms, nested: join.nested })
    }

    /// The columns that both sides of a `NATURAL JOIN` have.
    fn common_columns(&mut self, at: usize, table: usize) -> Result<Vec<String>, SqlError> {
        self.require(at, feature::NATURAL_JOIN)?;
        let tables = &self.scope.tables[self.scope.first_visible..=table];
        if let Some(open) = tables.iter().find(|table| table.table.columns.is_none()) {
            let message = format!(
                "NATURAL JOIN needs the columns of {}: declare them, or write USING (…)",
                open.table.alias
            );
            return Err(self.bind_error(at, message));
        }
        let mut common: Vec<String> = Vec::new();
        for column in tables[..tables.len() - 1].iter().flat_map(|table| &table.known) {
            let name = Ident::new(&column.name);
            if self.scope.tables[table].find(&name).is_some()
                && !common.iter().any(|known| self.is_spelling(&name, known))
            {
                common.push(name.value);
            }
        }
        self.scope.lists_shared_first = true;
        Ok(common)
    }

    fn using(
        &mut self,
        at: usize,
        names: &[String],
        kind: JoinKind,
        table: usize,
    ) -> Result<Vec<Expression>, SqlError> {
        let mut conditions = Vec::new();
        let mut columns = Vec::new();
        for name in names.iter().map(Ident::new) {
            let column = Column::Field(name.value.clone());
            let right = self.scope.tables.split_off(table);
            let spelled =
                self.scope.visible().find_map(|table| table.find(&name)).map(|known| known.name.clone());
            let left = self.unqualified(at, &name, column.clone());
            self.scope.tables.extend(right);
            let operands =
                vec![left?, self.column_of(at, table, self.scope.tables[table].respelled(&name, column))?];
            let name = spelled.unwrap_or(name.value);
            columns
                .push((name.clone(), self.merge(at, &name, kind, operands[0].clone(), operands[1].clone())?));
            self.scope.shared.push(name);
            conditions.push(self.call(at, Operation::Compare(Comparison::Equal), operands)?.expression);
        }
        self.scope.using.push(Using { tables: self.scope.first_visible..table + 1, columns });
        Ok(conditions)
    }

    /// Refuses `k = k`. A plain name is the column of the view that has it, so every pair of rows would match.
    fn check_sides_differ(&self, at: usize, condition: &Expression) -> Result<(), SqlError> {
        let Expression::Call { operation: Operation::Compare(Comparison::Equal), arguments, .. } = condition
        else {
            return Ok(());
        };
        match &arguments[..] {
            [Expression::Column(left), Expression::Column(right)]
                if left == right && !self.is_fully_declared() =>
            {
                let name = self.columns[*left].name();
                Err(self.bind_error(at, format!("ON compares {name} with itself: name both tables")))
            }
            _ => Ok(()),
        }
    }

    /// Lets the unqualified `k` stand for both sides of `a.k = b.k`, as after `USING`.
    fn merge_equated(
        &mut self,
        at: usize,
        condition: &Expression,
        kind: JoinKind,
        table: usize,
    ) -> Result<(), SqlError> {
        let Expression::Call { operation: Operation::Compare(Comparison::Equal), arguments, .. } = condition
        else {
            return Ok(());
        };
        let owner = |operand: &Expression| match operand {
            Expression::Column(column) => self.scope.owners.get(column).cloned(),
            _ => None,
        };
        let mut owners: Vec<_> = arguments.iter().filter_map(owner).collect();
        owners.sort_by_key(|(table, _)| *table);
        let is_field = |column: &Column| matches!(column, Column::Field(_) | Column::Declared(_));
        match &owners[..] {
            [(earlier, left), (later, right)]
                if is_field(left)
                    && is_field(right)
                    && left.name() == right.name()
                    && *earlier < table
                    && *later == table =>
            {
                let name = left.name();
                let column = Column::Field(left.name().to_owned());
                let first = match self.scope.merged.get(name) {
                    Some(merged) => merged.clone(),
                    None => self.column_of(at, *earlier, column.clone())?,
                };
                let second = self.column_of(at, table, column)?;
                self.merge(at, name, kind, first, second).map(drop)
            }
            _ => Ok(()),
        }
    }

    fn merge(
        &mut self,
        at: usize,
        name: &str,
        kind: JoinKind,
        left: Bound,
        right: Bound,
    ) -> Result<Bound, SqlError> {
        let both = match kind {
            JoinKind::Right => right,
            JoinKind::Full => self.call(at, Operation::Coalesce, vec![left, right])?,
            _ => left,
        };
        self.scope.merged.insert(name.to_owned(), both.clone());
        Ok(both)
    }
}
