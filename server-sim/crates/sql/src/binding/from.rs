//! Binds `FROM`: its tables, the conditions of joins, and the subqueries that become joins.

use super::bound::Bound;
use super::purpose::Purpose;
use super::scope::Binder;
use super::visible::{Resolved, Scope, Visible};
use crate::expressions::{Comparison, Expression, Operation};
use crate::logical::operator_plans::JoinKind;
use crate::logical::query::{Join, Rows, Table};
use crate::syntax::ast::{self, Located};
use crate::syntax::subquery::{self, Test};
use crate::values::record::Column;
use hstream_query::engine::SqlError;
use sqlparser::ast::{BinaryOperator, Expr, Ident};

/// Splits a condition at `AND`.
pub(super) fn conjuncts(condition: &Expr) -> Vec<&Expr> {
    let (mut found, mut rest) = (Vec::new(), vec![condition]);
    while let Some(expr) = rest.pop() {
        match expr {
            Expr::BinaryOp { left, op: BinaryOperator::And, right } => rest.extend([&**right, &**left]),
            Expr::Nested(inner) => rest.push(inner),
            other => found.push(other),
        }
    }
    found
}

/// Returns the table of a subquery in a test, if its conditions can be those of a join and so may refer to outer tables.
fn correlatable<'s>(select: &'s ast::Select, test: &Test<'_>) -> Option<&'s ast::Table> {
    let ast::From { tables, window: None } = select.from.as_ref()? else { return None };
    let is_plain = |item: &ast::Item| match item {
        ast::Item::All { .. } => test.value.is_none(),
        ast::Item::Named { value, .. } => {
            matches!(value.expr, Expr::Identifier(_) | Expr::CompoundIdentifier(_) | Expr::Value(_))
        }
        ast::Item::Key(_) => false,
    };
    let only_filters = select.with.is_empty()
        && select.subqueries.is_empty()
        && select.group_by.is_empty()
        && select.options.is_empty()
        && select.distinct_on.is_empty()
        && (select.having.is_none() && select.qualify.is_none() && select.emit.is_none())
        && (select.limit.is_none() && select.offset.is_none())
        && select.items.iter().all(is_plain)
        && (test.value.is_none() || select.items.len() == 1);
    match &tables[..] {
        [table] if only_filters && !matches!(table.rows, ast::Rows::Unnest { .. }) => Some(table),
        _ => None,
    }
}

fn qualifiers_of(table: &ast::Table) -> impl Iterator<Item = &String> {
    let name = if let ast::Rows::Named(name) = &table.rows { Some(name) } else { None };
    table.alias.iter().chain(name)
}

impl Binder<'_> {
    /// Binds the tables of a `SELECT`, and starts its scope.
    pub(super) fn from(&mut self, select: &ast::Select, purpose: Purpose) -> Result<(), SqlError> {
        let written = select.from.as_ref().map_or(&[][..], |from| &from.tables);
        let conditions = select.filter.iter().flat_map(|filter| conjuncts(&filter.expr));
        let tests: Vec<Test<'_>> = conditions.filter_map(subquery::test).collect();
        let test_at = |at: usize| tests.iter().find(|test| test.at == at);

        // Each subquery has a scope of its own, so all of them are bound first.
        let (mut tables, preceding) = (Vec::new(), self.preceding_qualifiers.len());
        for table in written {
            tables.push(self.resolve(table, purpose)?);
            self.preceding_qualifiers.extend(qualifiers_of(table).cloned());
        }
        self.preceding_qualifiers.truncate(preceding);
        let outer = self.outer_qualifiers.len();
        self.outer_qualifiers.extend(written.iter().flat_map(qualifiers_of).cloned());
        let subqueries = select.subqueries.iter().map(|(at, inner)| {
            match test_at(*at).and_then(|test| correlatable(inner, test)) {
                Some(table) => self.resolve(table, purpose),
                None => self.subquery_table(std::slice::from_ref(inner), &[], purpose),
            }
        });
        let subqueries = subqueries.collect::<Result<Vec<_>, _>>()?;
        self.outer_qualifiers.truncate(outer);

        let has_unnest = written.iter().any(|table| matches!(table.rows, ast::Rows::Unnest { .. }));
        self.scope = Scope {
            is_joined: written.len() > 1 || !subqueries.is_empty() || has_unnest,
            has_group_by: !select.group_by.is_empty(),
            named_windows: select.named_windows.clone(),
            ..Scope::default()
        };
        (self.qualifiers, self.no_columns) = (Some(Vec::new()), None);
        self.no_aggregates = Some("aggregates are not allowed in FROM");
        for (table, resolved) in written.iter().zip(tables) {
            self.add_table(table, resolved, written)?;
        }
        for ((at, inner), resolved) in select.subqueries.iter().zip(subqueries) {
            match test_at(*at) {
                Some(test) => self.add_test(test, inner, resolved)?,
                None => self.add_scalar(*at, resolved)?,
            }
        }
        self.no_aggregates = None;
        self.no_columns =
            written.is_empty().then_some("a column needs a FROM clause; put strings in single quotes");
        Ok(())
    }

    fn push_table(
        &mut self,
        name: &str,
        qualifiers: Vec<String>,
        (rows, columns): Resolved,
        is_listed: bool,
    ) -> usize {
        // A dot would make the prefixes of two tables ambiguous.
        let mut alias = name.replace('.', "_");
        while self.scope.tables.iter().any(|known| known.table.alias == alias) {
            alias.push('_');
        }
        self.qualifiers.get_or_insert_default().extend(qualifiers.iter().cloned());
        let table = Table { alias, rows, columns, join: None };
        self.scope.tables.push(Visible { table, qualifiers, is_listed });
        self.scope.tables.len() - 1
    }

    fn add_table(
        &mut self,
        table: &ast::Table,
        mut resolved: Resolved,
        all: &[ast::Table],
    ) -> Result<(), SqlError> {
        let name = qualifiers_of(table).next().map_or("subquery", String::as_str);
        if qualifiers_of(table).next().is_some()
            && self
                .scope
                .tables
                .iter()
                .any(|known| known.qualifiers.first().is_some_and(|known| known == name))
        {
            return Err(
                self.bind_error(table.at, &format!("FROM names {name} twice: give one of them an alias"))
            );
        }
        let mut qualifiers: Vec<String> = qualifiers_of(table).take(1).cloned().collect();
        // The name of a stream with an alias still qualifies its columns, unless another table has that name.
        if let Some(own) = qualifiers_of(table).nth(1).filter(|own| *own != name) {
            if self.outer_qualifiers.contains(own) || self.preceding_qualifiers.contains(own) {
                self.scope.hidden_names.insert(own.clone(), name.to_owned());
            } else if all.iter().flat_map(qualifiers_of).filter(|other| *other == own).count() == 1 {
                qualifiers.push(own.clone());
            }
        }
        let mut is_listed = true;
        if let ast::Rows::Unnest { array, is_item, .. } = &table.rows {
            let is_allowed = |join: &ast::Join| {
                matches!(join.kind, JoinKind::Inner | JoinKind::Left)
                    && join.using.is_empty()
                    && join.within.is_none()
            };
            if !table.join.as_ref().is_none_or(is_allowed) {
                return Err(self.error(table.at, "UNNEST takes only CROSS JOIN or LEFT JOIN … ON TRUE"));
            }
            resolved.0 =
                Rows::Unnest(self.located(array)?.expression, self.source.text(&array.tokens).to_owned());
            is_listed = !is_item;
            // Without a column list, the alias is the element, so `item.sku` is one of its fields.
            qualifiers.retain(|_| !table.columns.is_empty());
        }
        let index = self.push_table(name, qualifiers, resolved, is_listed);
        if let Some(join) = &table.join {
            self.scope.tables[index].table.join = Some(self.join(table.at, join, index)?);
        }
        Ok(())
    }

    fn join(&mut self, at: usize, join: &ast::Join, table: usize) -> Result<Join, SqlError> {
        let mut conditions = Vec::new();
        for name in &join.using {
            let (column, right) = (Column::Field(name.clone()), self.scope.tables.split_off(table));
            let left = self.unqualified(at, column.clone());
            self.scope.tables.extend(right);
            let operands = vec![left?, self.column_of(at, table, column)?];
            self.merge(at, name, join.kind, operands[0].clone(), operands[1].clone())?;
            self.scope.shared.push(name.clone());
            conditions.push(self.call(at, Operation::Compare(Comparison::Equal), operands)?.expression);
        }
        if let Some(on) = &join.on {
            conditions = self.condition(on.tokens.start, &on.expr)?.expression.conjuncts();
            conditions
                .iter()
                .try_for_each(|condition| self.check_sides_differ(on.tokens.start, condition))?;
            conditions
                .iter()
                .try_for_each(|condition| self.merge_equated(at, condition, join.kind, table))?;
        }
        let text = match &join.on {
            Some(on) => self.source.text(&on.tokens).to_owned(),
            None => join.using.join(", "),
        };
        let within = |within: &Located| self.milliseconds("WITHIN", within.tokens.start, &within.expr, 0);
        Ok(Join {
            kind: join.kind,
            conditions,
            text,
            within_ms: join.within.as_ref().map(within).transpose()?,
        })
    }

    /// Refuses `k = k`. A plain name is the column of the view that has it, so every pair of rows would match.
    fn check_sides_differ(&self, at: usize, condition: &Expression) -> Result<(), SqlError> {
        let Expression::Call { operation: Operation::Compare(Comparison::Equal), arguments, .. } = condition
        else {
            return Ok(());
        };
        match &arguments[..] {
            [Expression::Column(left), Expression::Column(right)] if left == right => {
                let name = self.columns[*left].name();
                Err(self.bind_error(at, &format!("ON compares {name} with itself: name both tables")))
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
        match &owners[..] {
            [(earlier, left @ Column::Field(name)), (later, right)]
                if left == right && *earlier < table && *later == table =>
            {
                let first = match self.scope.merged.get(name) {
                    Some(merged) => merged.clone(),
                    None => self.column_of(at, *earlier, left.clone())?,
                };
                let second = self.column_of(at, table, right.clone())?;
                self.merge(at, name, kind, first, second)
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
    ) -> Result<(), SqlError> {
        let both = match kind {
            JoinKind::Right => right,
            JoinKind::Full => self.either(at, left, right)?,
            _ => left,
        };
        self.scope.merged.insert(name.to_owned(), both);
        Ok(())
    }

    /// Adds `[NOT] EXISTS` or `IN` as a semi-join or an anti-join.
    fn add_test(&mut self, test: &Test<'_>, inner: &ast::Select, resolved: Resolved) -> Result<(), SqlError> {
        let at = test.at;
        if test.is_negated && test.value.is_some() {
            return Err(self.error(at, "NOT IN with a subquery is not supported: use NOT EXISTS"));
        }
        let value = test.value.map(|value| self.bind(value)).transpose()?;
        let written = correlatable(inner, test);
        let qualifiers: Vec<String> = written.into_iter().flat_map(qualifiers_of).take(1).cloned().collect();
        let (name, outer) = (qualifiers.first().cloned(), self.qualifiers.clone());
        let table = self.push_table(name.as_deref().unwrap_or("subquery"), qualifiers, resolved, false);
        self.scope.preferred = Some(table);
        let mut conditions = Vec::new();
        if let Some(value) = value {
            let other = match (written, &inner.items[..]) {
                (Some(_), [ast::Item::Named { value, .. }]) => self.located(value)?,
                _ => self.only_column(at, table)?,
            };
            conditions
                .push(self.call(at, Operation::Compare(Comparison::Equal), vec![value, other])?.expression);
        }
        if let (Some(_), Some(filter)) = (written, &inner.filter) {
            conditions.extend(self.condition(filter.tokens.start, &filter.expr)?.expression.conjuncts());
            self.check_correlation(filter, &conditions, table)?;
        }
        (self.scope.preferred, self.qualifiers) = (None, outer);
        let kind = if test.is_negated { JoinKind::Anti } else { JoinKind::Semi };
        let filter = inner.filter.as_ref().filter(|_| written.is_some() && test.value.is_none());
        let text = self.source.text(filter.map_or(&inner.tokens, |filter| &filter.tokens)).to_owned();
        let visible = &mut self.scope.tables[table];
        visible.qualifiers.clear();
        visible.table.join = Some(Join { kind, conditions, text, within_ms: None });
        Ok(())
    }

    /// Refuses `EXISTS (… WHERE u.id = customer)` over a stream. The plain name would be a field of that stream, although the
    /// subquery then has no link to the outer row.
    fn check_correlation(
        &self,
        filter: &Located,
        conditions: &[Expression],
        table: usize,
    ) -> Result<(), SqlError> {
        let is_inner =
            |column: usize| self.scope.owners.get(&column).is_some_and(|(owner, _)| *owner == table);
        let is_stream = self.scope.tables[table].table.columns.is_none();
        if !is_stream || !conditions.iter().flat_map(Expression::columns).all(is_inner) {
            return Ok(());
        }
        let plain = conjuncts(&filter.expr).into_iter().find_map(|condition| match condition {
            Expr::BinaryOp { left, op: BinaryOperator::Eq, right } => match (&**left, &**right) {
                (Expr::Identifier(_) | Expr::CompoundIdentifier(_), Expr::Identifier(name))
                | (Expr::Identifier(name), Expr::CompoundIdentifier(_)) => Some(name),
                _ => None,
            },
            _ => None,
        });
        plain.map_or(Ok(()), |name| {
            let message =
                format!("streams have no schema, so this subquery must name the table of {}", name.value);
            Err(self.bind_error(self.position_of(name), &message))
        })
    }

    /// Adds a subquery that gives a value as a left join with its one row.
    fn add_scalar(&mut self, at: usize, resolved: Resolved) -> Result<(), SqlError> {
        if ["EXISTS", "IN"].iter().any(|word| self.source.token(at - 1).eq_ignore_ascii_case(word)) {
            let message = "EXISTS and IN with a subquery are supported only in WHERE, combined with AND";
            return Err(self.error(at, message));
        }
        if ["ANY", "SOME", "ALL"].iter().any(|word| self.source.token(at - 1).eq_ignore_ascii_case(word)) {
            return Err(self.error(at, "ANY and ALL with a subquery are not supported: use IN or EXISTS"));
        }
        let has_one_row = |block: &usize| {
            let block = &self.subqueries[*block];
            let is_total =
                block.select.grouping.as_ref().is_some_and(|all| all.by.is_empty() && all.window.is_none());
            is_total || block.tables.is_empty() || block.select.limit.is_some_and(|limit| limit <= 1)
        };
        if !matches!(&resolved.0, Rows::Blocks(blocks) if blocks.iter().all(has_one_row)) {
            let message = "a subquery that gives a value must have one row: use an aggregate without GROUP BY, or LIMIT 1";
            return Err(self.error(at, message));
        }
        let table = self.push_table("subquery", Vec::new(), resolved, false);
        let join =
            Join { kind: JoinKind::Left, conditions: Vec::new(), text: String::new(), within_ms: None };
        self.scope.tables[table].table.join = Some(join);
        self.scope.scalars.insert(at, table);
        Ok(())
    }

    /// Binds the value of a subquery.
    pub(super) fn scalar_subquery(&mut self, at: usize) -> Result<Bound, SqlError> {
        let Some(table) = self.scope.scalars.get(&at).copied() else {
            return Err(self.error(at, crate::syntax::SUBQUERIES));
        };
        let value = self.only_column(at, table)?;
        match self.scope.has_group_by && self.no_aggregates.is_none() {
            true => self.last_of_group(at, value),
            false => Ok(value),
        }
    }

    fn only_column(&mut self, at: usize, table: usize) -> Result<Bound, SqlError> {
        match self.scope.tables[table].table.columns.as_deref() {
            Some([name]) => self.column_of(at, table, Column::Field(name.clone())),
            _ => Err(self.bind_error(at, "this subquery must select exactly one column")),
        }
    }

    /// Binds `qualifier.name`.
    pub(super) fn qualified(&mut self, qualifier: &str, name: &Ident) -> Result<Bound, SqlError> {
        let (at, column) = (self.position_of(name), self.column_named(name)?);
        match self.table_named(qualifier) {
            Some(table) => self.column_of(at, table, column),
            None => Ok(self.numbered(column)),
        }
    }
}
