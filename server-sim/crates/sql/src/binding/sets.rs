//! Rewrites `INTERSECT` and `EXCEPT` as a `GROUP BY` over the union of both members, which counts the rows of each.

use super::bound::Bound;
use super::coercion::number_type;
use super::derived;
use super::determined::represent;
use super::identity;
use super::purpose::Purpose;
use super::scope::Binder;
use crate::expressions::{Arithmetic, Comparison, Expression, Operation, aggregates};
use crate::logical::operator_plans::JoinKind;
use crate::logical::query::{Block, Join, Rows, Table};
use crate::logical::select::{Aggregate, GroupKey, Grouping, Item};
use crate::logical::series::BOUNDS;
use crate::syntax::ast::{self, SetOperator};
use crate::values::record::Column;
use crate::values::{Type, Types, Value};
use hstream_query::engine::{Feature, SqlError, feature};
use hstreamdb_proto::sql_error::Fault;

/// Maximum number of tables in one `FROM` of a continuous query.
const MAX_CONTINUOUS_TABLES: usize = 16;

/// The subqueries that a block reads as its only table.
fn members(block: &Block) -> &[usize] {
    match &block.tables[..] {
        [Table { rows: Rows::Blocks(members), .. }] => members,
        _ => &[],
    }
}

/// A call over columns and constants, which is far below the maximum depth.
fn call<const N: usize>(operation: Operation, arguments: [Expression; N]) -> Expression {
    let depth = 1 + arguments.iter().map(Expression::depth).max().unwrap_or(0);
    Expression::Call { operation, arguments: arguments.into(), depth }
}

fn integer(number: i64) -> Expression {
    Expression::Constant(Value::Integer(number))
}

fn compare(comparison: Comparison, left: &Expression, right: &Expression) -> Expression {
    call(Operation::Compare(comparison), [left.clone(), right.clone()])
}

/// How often the result has a row that the members have `left` and `right` times. It may be negative.
fn copies(operator: SetOperator, [left, right]: [Expression; 2]) -> Expression {
    match (operator.is_except, operator.is_all) {
        (false, _) => call(Operation::Case, [compare(Comparison::Less, &left, &right), left, right]),
        (true, false) => {
            call(Operation::Case, [compare(Comparison::Equal, &right, &integer(0)), left, integer(0)])
        }
        (true, true) => call(Operation::Arithmetic(Arithmetic::Subtract), [left, right]),
    }
}

/// Makes a block over one subquery emit each row as often as the subquery's column `count` says.
fn repeat(block: &mut Block, count: String) {
    let alias = block.tables[0].alias.clone();
    block.select.columns.push(Column::Field(count));
    block.owners = block.select.columns.iter().map(|column| Some((0, column.clone()))).collect();
    for column in &mut block.select.columns {
        *column = Column::Field(format!("{alias}.{}", column.name()));
    }
    let bounds = [integer(1), Expression::Column(block.select.columns.len() - 1)];
    let rows = Rows::Unnest(call(Operation::Function(&BOUNDS), bounds), "the copies of a row".to_owned());
    let join = Join {
        kind: JoinKind::Inner,
        conditions: Vec::new(),
        text: String::new(),
        within_ms: None,
        nested: 0,
    };
    block
        .tables
        .push(Table { join: Some(join), ..derived::table("copies", rows, vec!["number".to_owned()]) });
}

impl Binder<'_> {
    /// Completes a bound `SELECT`: rewrites its set operator or its grouping sets, and checks its joins.
    pub(super) fn expand_sets(
        &mut self,
        select: &ast::Select,
        mut block: Block,
        purpose: Purpose,
    ) -> Result<Block, SqlError> {
        let tables = select.from.as_ref().map_or(&[][..], |from| &from.tables);
        if let Some(extra) = tables.get(MAX_CONTINUOUS_TABLES).filter(|_| purpose != Purpose::Read) {
            let message = format!("in a continuous query, FROM has at most {MAX_CONTINUOUS_TABLES} tables");
            return Err(self.error(extra.at, message));
        }
        if let Some(table) = tables.iter().find(|table| table.begins_nesting) {
            self.require(table.at, feature::NESTED_JOIN)?;
        }
        if let Some(operator) = select.set_operator {
            self.combine(select.tokens.start, operator, &mut block)?;
        } else if !select.grouping_sets.is_empty() {
            self.group_by_sets(select, &mut block)?;
        }
        Ok(block)
    }

    /// `outer` selects all columns of a subquery, which selects all columns of the members.
    fn combine(&mut self, at: usize, operator: SetOperator, outer: &mut Block) -> Result<(), SqlError> {
        let used @ Feature(name) = if operator.is_except { feature::EXCEPT } else { feature::INTERSECT };
        self.require(at, used)?;
        let (&[inner], Some(mut names)) = (members(outer), outer.columns()) else {
            let message =
                format!("{name} compares columns by position, and a stream has none: list them instead of *");
            return Err(self.bind_error(at, message));
        };
        let mut marker = "member".to_owned();
        while names.contains(&marker) {
            marker.push('_');
        }
        let members = members(&self.subqueries[inner]).to_vec();
        for (number, member) in (0..).zip(&members) {
            self.subqueries[*member].select.items.push(Item::Field(marker.clone(), integer(number)));
        }
        let width = names.len();
        let fields = names
            .iter()
            .enumerate()
            .map(|(index, name)| Item::Field(name.clone(), Expression::Column(index)));
        let mut items: Vec<Item> = fields.collect();
        names.push(marker.clone());
        derived::read_subqueries(&mut self.subqueries[inner], members, names);

        let columns = &self.subqueries[inner].select.columns;
        let key = |index: usize| {
            let expression = Expression::Column(index);
            let text = columns[index].name().to_owned();
            let known = self.result.get(index).filter(|known| known.is_declared);
            let number_type = known.and_then(|known| number_type(known.types));
            let expression =
                self.as_key(Bound { expression, types: known.map_or(Types::ANY, |known| known.types) });
            GroupKey { identity: identity::of(&expression, columns), expression, text, number_type }
        };
        let count = |(number, member): (i64, &str)| {
            let (function, inputs, _) = aggregates::bind(aggregates::Call {
                name: "COUNT".to_owned(),
                arguments: vec![(Expression::Constant(Value::Boolean(true)), Types::of(Type::Boolean))],
                filter: Some(compare(Comparison::Equal, &Expression::Column(width), &integer(number))),
                ..aggregates::Call::default()
            })?;
            let identity = identity::of_aggregate(&function, &inputs, columns);
            Ok(Aggregate { function, inputs, text: format!("the count in the {member} member"), identity })
        };
        let counts: Result<Vec<_>, Fault> = [(0, "first"), (1, "second")].into_iter().map(count).collect();
        let copies = copies(operator, [width, width + 1].map(Expression::Column));
        let mut grouping = Grouping {
            by: (0..width).map(key).collect(),
            aggregates: counts.map_err(|why| self.error(at, why))?,
            having: Some((compare(Comparison::Greater, &copies, &integer(0)), name.to_owned())),
            ..Grouping::default()
        };
        for (key, value) in items.iter_mut().filter_map(Item::expression).enumerate() {
            if grouping.by[key].interval().is_some() {
                let index =
                    represent(&mut grouping, "FIRST", value, columns).map_err(|why| self.error(at, why))?;
                *value = Expression::Column(width + index);
            }
        }
        if operator.is_all {
            items.push(Item::Field(marker.clone(), copies));
            repeat(outer, marker);
        }
        let select = &mut self.subqueries[inner].select;
        (select.items, select.grouping, select.query.is_grouped) = (items, Some(grouping), true);
        Ok(())
    }
}
