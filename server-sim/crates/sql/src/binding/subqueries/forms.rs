//! Binds each form of subquery: as a table of its `SELECT` if it is simple enough, and otherwise as a placeholder.

use super::blocks;
use super::expressions::{TRUE, replace};
use super::placeholder::{self, Form, OuterColumn, Subquery, outer_column, outer_numbers};
use super::rewriter::Rewriter;
use crate::binding::bound::Bound;
use crate::binding::expression::comparison;
use crate::binding::purpose::Purpose;
use crate::binding::scope::Binder;
use crate::binding::visible::Resolved;
use crate::expressions::{Comparison, Expression, Operation, aggregates};
use crate::logical::operator_plans::JoinKind;
use crate::logical::query::{Block, Rows, has_call};
use crate::logical::select::Item;
use crate::syntax::SUBQUERIES;
use crate::syntax::ast::{self, Located};
use crate::syntax::subquery::{self, Test};
use crate::values::record::Column;
use crate::values::{Type, Types};
use hstream_query::engine::{SqlError, feature};
use hstreamdb_proto::sql_error::SqlState;
use sqlparser::ast::{BinaryOperator, Expr};
use std::collections::HashMap;
use std::ops::Range;

/// Maximum number of outer columns that one subquery reads.
const MAX_OUTER_COLUMNS: usize = 64;

/// Returns the table of a subquery in a test, if its conditions can be those of a join.
fn joinable<'s>(select: &'s ast::Select, test: &Test<'_>) -> Option<&'s ast::Table> {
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
        && (select.group_by.is_empty() && select.grouping_sets.is_empty() && select.set_operator.is_none())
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

/// The position of the subquery after `ANY` or `ALL`.
fn quantified(expr: &Expr) -> Option<usize> {
    match expr {
        Expr::Nested(inner) => subquery::scalar(inner),
        other => subquery::scalar(other),
    }
}

fn opposite(comparison: Comparison) -> Comparison {
    match comparison {
        Comparison::Equal => Comparison::NotEqual,
        Comparison::NotEqual => Comparison::Equal,
        Comparison::Less => Comparison::GreaterOrEqual,
        Comparison::LessOrEqual => Comparison::Greater,
        Comparison::Greater => Comparison::LessOrEqual,
        Comparison::GreaterOrEqual => Comparison::Less,
    }
}

fn members(rows: &Rows) -> &[usize] {
    if let Rows::Blocks(members) = rows { members } else { &[] }
}

impl Binder<'_> {
    /// Binds the subqueries in the expressions of a `SELECT`, apart from those that are bound already.
    pub(in crate::binding) fn expression_subqueries(
        &mut self,
        select: &ast::Select,
        purpose: Purpose,
    ) -> Result<(), SqlError> {
        let conditions = select.filter.iter().flat_map(|filter| subquery::conjuncts(&filter.expr));
        let is_semi_join = |test: &Test<'_>| {
            test.value.is_none_or(|value| !test.is_negated && !matches!(value, Expr::Tuple(_)))
        };
        let tests: Vec<Test<'_>> = conditions.filter_map(subquery::test).filter(is_semi_join).collect();
        for (at, inner) in &select.subqueries {
            if self.scope.deferred.contains_key(at) {
                continue;
            }
            let test = tests.iter().find(|test| test.at == *at);
            if let Some((test, table)) = test.and_then(|test| Some((test, joinable(inner, test)?))) {
                let resolved = self.inside(|binder| binder.resolve(table, purpose))?;
                self.add_test(test, (inner, Some(table)), resolved)?;
                continue;
            }
            let resolved = self.subquery_at(*at, inner, purpose)?;
            let is_correlated = !self.outer_columns_of(&resolved.0).is_empty();
            match test {
                Some(test) if !is_correlated => self.add_test(test, (inner, None), resolved)?,
                None if !is_correlated && self.joins_before_grouping(*at, select, &resolved.0) => {
                    let table = self.push_table("subquery", Vec::new(), resolved, false)?;
                    self.scope.tables[table].table.join = Some(blocks::join(JoinKind::Left, ""));
                    self.scope.scalars.insert(*at, table);
                }
                _ => self.defer(*at, resolved)?,
            }
        }
        Ok(())
    }

    /// Binds the subqueries within some tokens of `FROM`. They can read the tables so far.
    pub(in crate::binding) fn subqueries_within(
        &mut self,
        tokens: &Range<usize>,
        select: &ast::Select,
        purpose: Purpose,
    ) -> Result<(), SqlError> {
        for (at, inner) in select.subqueries.iter().filter(|(at, _)| tokens.contains(at)) {
            let resolved = self.subquery_at(*at, inner, purpose)?;
            self.defer(*at, resolved)?;
        }
        Ok(())
    }

    fn subquery_at(
        &mut self,
        at: usize,
        inner: &ast::Select,
        purpose: Purpose,
    ) -> Result<Resolved, SqlError> {
        let rows = self.inside(|binder| binder.subquery_table(std::slice::from_ref(inner), &[], purpose))?;
        if self.source.token(at - 1).eq_ignore_ascii_case("ARRAY") {
            self.collected(at, &rows)
        } else {
            Ok(rows)
        }
    }

    fn defer(&mut self, at: usize, resolved: Resolved) -> Result<(), SqlError> {
        self.require(at, feature::SUBQUERY)?;
        self.placeholders.needs_rewrite = true;
        self.scope.deferred.insert(at, resolved);
        Ok(())
    }

    fn outer_columns_of(&mut self, rows: &Rows) -> Vec<usize> {
        match self.placeholders.outer_columns.is_empty() {
            true => Vec::new(),
            false => blocks::outer_columns(&mut self.subqueries, members(rows), &self.placeholders),
        }
    }

    /// Whether a subquery without outer columns gives a value that is joined to each row of `FROM`, as in the first
    /// plan.
    fn joins_before_grouping(&self, at: usize, select: &ast::Select, rows: &Rows) -> bool {
        let before = self.source.token(at - 1);
        let is_value =
            !["EXISTS", "IN", "ANY", "SOME", "ALL"].iter().any(|word| before.eq_ignore_ascii_case(word));
        let has_one_row =
            members(rows).iter().all(|block| blocks::has_at_most_one_row(&self.subqueries[*block]));
        // A grouping set can have a group without rows, which has no last row to take the value from.
        let has_better_plan = self.reads_only_tables
            || !select.grouping_sets.is_empty()
            || self.is_beside_aggregates(at, select);
        is_value && has_one_row && !(has_better_plan && self.features.try_use(feature::SUBQUERY))
    }

    /// Whether a subquery is in an expression over the one group of a `SELECT` without `GROUP BY`.
    fn is_beside_aggregates(&self, at: usize, select: &ast::Select) -> bool {
        if !select.group_by.is_empty()
            || select.filter.as_ref().is_some_and(|filter| filter.tokens.contains(&at))
        {
            return false;
        }
        let items = select.items.iter().filter_map(|item| match item {
            ast::Item::Named { value, .. } | ast::Item::Key(value) => Some(value),
            ast::Item::All { .. } => None,
        });
        let values: Vec<&Located> = items.chain(select.having.iter().map(|(_, having)| having)).collect();
        let is_own = |token: &usize| !select.subqueries.iter().any(|(_, inner)| inner.tokens.contains(token));
        let is_aggregate = |token: &usize| {
            self.source.token(token + 1) == "("
                && aggregates::names().any(|name| name.eq_ignore_ascii_case(self.source.token(*token)))
        };
        let mut has_aggregate = false;
        for start in values.iter().flat_map(|value| value.tokens.clone()).filter(is_aggregate).filter(is_own)
        {
            let mut end = self.source.after_parentheses(start);
            while ["FILTER", "WITHIN"].iter().any(|word| self.source.token(end).eq_ignore_ascii_case(word)) {
                end = self.source.after_parentheses(end);
            }
            if !["OVER", "IGNORE", "RESPECT"]
                .iter()
                .any(|word| self.source.token(end).eq_ignore_ascii_case(word))
            {
                if (start..end).contains(&at) {
                    return false;
                }
                has_aggregate = true;
            }
        }
        has_aggregate
    }

    /// Adds `[NOT] EXISTS` or `IN` as a semi-join or an anti-join. With `written`, the join reads that table itself.
    fn add_test(
        &mut self,
        test: &Test<'_>,
        (inner, written): (&ast::Select, Option<&ast::Table>),
        resolved: Resolved,
    ) -> Result<(), SqlError> {
        let at = test.at;
        let value = test.value.map(|value| self.bind(value)).transpose()?;
        let mut conditions = self.lateral_condition(at, &resolved.0)?;
        let qualifiers: Vec<String> = written.into_iter().flat_map(ast_qualifier).collect();
        let name = qualifiers.first().cloned();
        let outer = self.qualifiers.clone();
        let table = self.push_table(name.as_deref().unwrap_or("subquery"), qualifiers, resolved, false)?;
        written.iter().try_for_each(|written| self.rename_columns(written, table))?;
        self.scope.preferred = Some(table);
        if let Some(value) = value {
            let other = match (written, &inner.items[..]) {
                (Some(_), [ast::Item::Named { value, .. }]) => self.located(value)?,
                _ => self.only_column(at, table)?,
            };
            conditions
                .push(self.call(at, Operation::Compare(Comparison::Equal), vec![value, other])?.expression);
        } else if written.is_some() && self.follows_postgres() {
            // `EXISTS` ignores the select list, but its names must exist.
            for item in &inner.items {
                if let ast::Item::Named { value, .. } = item {
                    self.located(value)?;
                }
            }
        }
        if let (Some(_), Some(filter)) = (written, &inner.filter) {
            conditions.extend(self.condition(filter.tokens.start, &filter.expr)?.expression.conjuncts());
            self.check_correlation(filter, &conditions, table)?;
        }
        (self.scope.preferred, self.qualifiers) = (None, outer);
        let kind = if test.is_negated { JoinKind::Anti } else { JoinKind::Semi };
        let filter = inner.filter.as_ref().filter(|_| written.is_some() && test.value.is_none());
        let mut join =
            blocks::join(kind, self.source.text(filter.map_or(&inner.tokens, |filter| &filter.tokens)));
        join.conditions = conditions;
        let visible = &mut self.scope.tables[table];
        visible.qualifiers.clear();
        visible.table.join = Some(join);
        self.scope.joined_tests.push(at);
        Ok(())
    }

    /// Whether a condition of `WHERE` has become a join.
    pub(in crate::binding) fn is_joined_test(&self, condition: &Expr) -> bool {
        subquery::test(condition).is_some_and(|test| self.scope.joined_tests.contains(&test.at))
    }

    /// Refuses `EXISTS (… WHERE u.id = customer)` over a stream. The plain name would be a field of that stream,
    /// although the subquery then has no link to the outer row.
    fn check_correlation(
        &self,
        filter: &Located,
        conditions: &[Expression],
        table: usize,
    ) -> Result<(), SqlError> {
        let is_inner =
            |column: usize| self.scope.owners.get(&column).is_some_and(|(owner, _)| *owner == table);
        let is_stream = self.scope.tables[table].table.columns.is_none();
        let is_linked = conditions.iter().any(|condition| !outer_numbers(condition).is_empty());
        if !is_stream || is_linked || !conditions.iter().flat_map(Expression::columns).all(is_inner) {
            return Ok(());
        }
        let plain = subquery::conjuncts(&filter.expr).into_iter().find_map(|condition| match condition {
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
            Err(self.bind_error(self.position_of(name), message))
        })
    }

    /// The placeholder for the join of a table, if its rows depend on the earlier tables.
    pub(in crate::binding) fn lateral_condition(
        &mut self,
        at: usize,
        rows: &Rows,
    ) -> Result<Vec<Expression>, SqlError> {
        let outer_columns = self.outer_columns_of(rows);
        if !outer_columns
            .iter()
            .any(|number| self.placeholders.outer_columns[*number].level == self.outer.len())
        {
            return Ok(Vec::new());
        }
        self.require(at, feature::SUBQUERY)?;
        self.placeholders.needs_rewrite = true;
        Ok(vec![self.placeholder(at, Form::Lateral, rows, Vec::new())?])
    }

    /// Binds an expression if it is a subquery, or a comparison with the rows of one.
    pub(in crate::binding) fn subquery_expression(&mut self, expr: &Expr) -> Result<Option<Bound>, SqlError> {
        if let Some(at) = subquery::scalar(expr) {
            return self.scalar_subquery(at).map(Some);
        }
        if let Some(at) = subquery::array(expr) {
            let array = self.scalar_subquery(at)?;
            return self.or_empty(at, array).map(Some);
        }
        let (at, compared, is_negated) = match expr {
            Expr::Value(_) | Expr::In { .. } => match subquery::test(expr) {
                Some(test) => (test.at, test.value.map(|value| (value, Comparison::Equal)), test.is_negated),
                None => return Ok(None),
            },
            Expr::AnyOp { left, compare_op, right, .. } | Expr::AllOp { left, compare_op, right } => {
                let Some((at, comparison)) = quantified(right).zip(comparison(compare_op)) else {
                    return Ok(None);
                };
                let is_all = matches!(expr, Expr::AllOp { .. });
                (at, Some((&**left, if is_all { opposite(comparison) } else { comparison })), is_all)
            }
            _ => return Ok(None),
        };
        let (rows, _) = self.deferred_subquery(at)?;
        let expression = match compared {
            Some((value, comparison)) => self.any(at, value, comparison)?,
            None => {
                members(&rows).iter().for_each(|block| ignore_columns(&mut self.subqueries[*block]));
                self.placeholder(at, Form::Exists, &rows, Vec::new())?
            }
        };
        self.not_if(is_negated, Bound { expression, types: Types::of(Type::Boolean) }).map(Some)
    }

    fn deferred_subquery(&self, at: usize) -> Result<Resolved, SqlError> {
        match (self.scope.deferred.get(&at), self.no_columns) {
            (None, _) => Err(self.error(at, SqlState::Unsupported.fault(SUBQUERIES))),
            (Some(_), Some(_)) => Err(self
                .error(at, SqlState::Unsupported.fault("a subquery is not supported here: give a constant"))),
            (Some(resolved), None) => Ok(resolved.clone()),
        }
    }

    fn scalar_subquery(&mut self, at: usize) -> Result<Bound, SqlError> {
        let Some(table) = self.scope.scalars.get(&at).copied() else {
            let resolved = self.deferred_subquery(at)?;
            let [column] = &self.known_columns(at, &resolved)?[..] else {
                return Err(self.needs_columns(at, 1));
            };
            let expression = self.placeholder(at, Form::Value, &resolved.0, Vec::new())?;
            return Ok(Bound { expression, types: column.types });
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
            _ => Err(self.needs_columns(at, 1)),
        }
    }

    fn needs_columns(&self, at: usize, count: usize) -> SqlError {
        match count {
            1 => self.bind_error(at, "this subquery must select exactly one column"),
            _ => self.bind_error(at, format!("this subquery must select exactly {count} columns")),
        }
    }

    /// Binds `value comparison ANY (…)`. The value may be a row.
    fn any(&mut self, at: usize, value: &Expr, comparison: Comparison) -> Result<Expression, SqlError> {
        let row = if let Expr::Tuple(row) = value { row } else { std::slice::from_ref(value) };
        let resolved = self.deferred_subquery(at)?;
        let columns = self.known_columns(at, &resolved)?;
        if columns.len() != row.len() {
            return Err(self.needs_columns(at, row.len()));
        }
        let mut operands = Vec::new();
        let mut values = Vec::new();
        for (index, (operand, column)) in row.iter().zip(columns).enumerate() {
            let operand = self.bind(operand)?;
            if has_call(&operand.expression) {
                return Err(self.error(
                    at,
                    SqlState::UndefinedFunction.fault(
                        "a call with OVER cannot be compared with a subquery: move it to a subquery in FROM",
                    ),
                ));
            }
            self.note_key(column.types);
            // The comparison may convert either side. An outer column stands in for the subquery's meanwhile.
            let stand_in = outer_column(self.placeholders.outer_columns.len());
            let level = self.outer.len();
            let expression = Expression::Column(index);
            self.placeholders.outer_columns.push(OuterColumn {
                level,
                expression,
                is_declared: column.is_declared,
                number_type: None,
            });
            let sides = vec![operand.clone(), Bound { expression: stand_in.clone(), types: column.types }];
            let converted = match self.call(at, Operation::Compare(comparison), sides)?.expression {
                Expression::Call { operation: Operation::Compare(_), arguments, .. } => {
                    arguments.try_into().ok()
                }
                _ => None,
            };
            let [operand, mut value]: [Expression; 2] =
                converted.unwrap_or([operand.expression, stand_in.clone()]);
            replace(&mut value, &mut |part| (*part == stand_in).then_some(Expression::Column(index)));
            operands.push(operand);
            values.push(value);
        }
        self.placeholder(at, Form::Any(comparison, values), &resolved.0, operands)
    }

    fn placeholder(
        &mut self,
        at: usize,
        form: Form,
        rows: &Rows,
        mut arguments: Vec<Expression>,
    ) -> Result<Expression, SqlError> {
        let outer_columns = self.outer_columns_of(rows);
        if outer_columns.len() > MAX_OUTER_COLUMNS {
            return Err(self.error(at, format!("a subquery reads at most {MAX_OUTER_COLUMNS} outer columns")));
        }
        arguments.extend(outer_columns.iter().map(|number| {
            match &self.placeholders.outer_columns[*number] {
                OuterColumn { level, expression, .. } if *level == self.outer.len() => expression.clone(),
                _ => outer_column(*number),
            }
        }));
        let blocks = members(rows).to_vec();
        let is_declared = blocks
            .iter()
            .filter_map(|block| self.results.get(block))
            .flatten()
            .any(|column| column.is_declared);
        let subqueries = &mut self.placeholders.subqueries;
        let number = subqueries.iter().position(|known| known.at == at).unwrap_or_else(|| {
            subqueries.push(Subquery { at, form, blocks, outer_columns, is_declared });
            subqueries.len() - 1
        });
        Ok(placeholder::subquery(number, arguments))
    }

    /// Refuses an aggregate of outer columns alone. PostgreSQL computes it in the outer query.
    pub(in crate::binding) fn check_aggregates(&self, at: usize, block: &Block) -> Result<(), SqlError> {
        let mut aggregates = block.select.grouping.iter().flat_map(|grouping| &grouping.aggregates);
        let outer = aggregates.find(|aggregate| {
            aggregate.inputs.iter().all(|input| input.columns().is_empty())
                && aggregate.inputs.iter().any(|input| !outer_numbers(input).is_empty())
        });
        outer.map_or(Ok(()), |aggregate| {
            let message = format!(
                "{} reads only outer columns: compute it in a subquery in the outer FROM",
                aggregate.text
            );
            Err(self.bind_error(at, message))
        })
    }

    /// Replaces the placeholders of a query with joins. Returns its subqueries and its root.
    pub(in crate::binding) fn without_placeholders(
        &mut self,
        root: Block,
        purpose: Purpose,
    ) -> Result<(Vec<Block>, Block), SqlError> {
        let mut blocks = std::mem::take(&mut self.subqueries);
        let placeholders = std::mem::take(&mut self.placeholders);
        if !placeholders.needs_rewrite {
            return Ok((blocks, root));
        }
        let index = blocks.len();
        blocks.push(root);
        let rewriter = Rewriter {
            source: self.source,
            placeholders: &placeholders,
            features: &self.features,
            is_stream: (0..self.sources.len())
                .map(|source| purpose != Purpose::Read && self.is_known_stream(source))
                .collect(),
            blocks,
            keyed: HashMap::new(),
            totals: HashMap::new(),
            operations: 0,
        };
        let mut blocks = rewriter.run(index)?;
        let root =
            blocks.pop().ok_or_else(|| self.error(self.at, SqlState::Unsupported.fault(SUBQUERIES)))?;
        Ok((blocks, root))
    }
}

/// The name that qualifies the columns of a table.
fn ast_qualifier(table: &ast::Table) -> Option<String> {
    table
        .alias
        .clone()
        .or_else(|| if let ast::Rows::Named(name) = &table.rows { Some(name.clone()) } else { None })
}

/// Removes what has no effect on whether a block has rows.
fn ignore_columns(block: &mut Block) {
    let select = &mut block.select;
    if select.offset == 0 {
        select.items = vec![Item::Field("exists".to_owned(), TRUE)];
        (select.is_distinct, select.distinct_keys) = (false, 0);
        select.limit = select.limit.filter(|limit| *limit == 0);
        select.order.clear();
        block.starred.clear();
    }
}
