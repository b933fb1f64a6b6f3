//! Binds `GROUPING()`, and rewrites grouping sets as the union of one `GROUP BY` for each set.

use super::bound::Bound;
use super::call::plain_arguments;
use super::derived::{read_subqueries, subquery_of};
use super::scope::Binder;
use crate::expressions::functions::Function;
use crate::expressions::{Expression, Operation};
use crate::logical::query::Block;
use crate::logical::select::{Aggregate, Grouping, Item};
use crate::syntax::ast;
use crate::values::{Type, Types, Value};
use hstream_query::engine::{SqlError, feature};

/// Maximum number of arguments of `GROUPING`, as in PostgreSQL.
const MAX_ARGUMENTS: usize = 31;

/// Without grouping sets, every group has all values. Otherwise the rewrite replaces each call.
static GROUPING: Function =
    Function::new("GROUPING", &[Types::ANY], Types::of(Type::Integer), |_| Ok(Value::Integer(0)))
        .variadic()
        .accepting_null();

/// Replaces each call of `GROUPING` with a column from `first` on, and collects the keys that it names in `calls`.
/// Returns `None` if an argument is not among the first `keys` columns.
fn take_calls(
    expression: &mut Expression,
    (keys, first): (usize, usize),
    calls: &mut Vec<Vec<usize>>,
) -> Option<()> {
    let Expression::Call { operation, arguments, .. } = expression else { return Some(()) };
    if operation.function() != Some(&GROUPING) {
        return arguments.iter_mut().try_for_each(|argument| take_calls(argument, (keys, first), calls));
    }
    let named = arguments.iter().map(|argument| match argument {
        Expression::Column(key) if *key < keys => Some(*key),
        _ => None,
    });
    calls.push(named.collect::<Option<_>>()?);
    *expression = Expression::Column(first + calls.len() - 1);
    Some(())
}

fn numbered(word: &str, count: usize) -> Vec<String> {
    (1..=count).map(|number| format!("{word} {number}")).collect()
}

impl Binder<'_> {
    pub(super) fn grouping_call(&mut self, function: &sqlparser::ast::Function) -> Result<Bound, SqlError> {
        let at = self.at;
        self.require(at, feature::GROUPING)?;
        if self.no_aggregates.is_some() || !self.scope.has_group_by {
            return Err(
                self.error(at, "GROUPING needs a GROUP BY, and is allowed only where an aggregate is")
            );
        }
        let is_plain = function.over.is_none() && function.filter.is_none();
        let written =
            plain_arguments(function).filter(|all| is_plain && (1..=MAX_ARGUMENTS).contains(&all.len()));
        let message = || format!("GROUPING takes 1 to {MAX_ARGUMENTS} values of GROUP BY");
        let arguments = self.bind_all(written.ok_or_else(|| self.error(at, message()))?)?;
        let arguments = arguments.into_iter().map(|argument| argument.expression).collect();
        let expression =
            Expression::call(Operation::Function(&GROUPING), arguments).ok_or_else(|| self.too_deep(at))?;
        Ok(Bound { expression, types: GROUPING.returns })
    }

    /// `block` is grouped by the values of all sets. Afterwards it reads their groups, and `HAVING` is its `WHERE`.
    pub(super) fn group_by_sets(&mut self, select: &ast::Select, block: &mut Block) -> Result<(), SqlError> {
        let at = select.group_by.first().map_or(select.tokens.start, |key| key.tokens.start);
        self.require(at, feature::GROUPING_SETS)?;
        let mut grouping = match block.select.grouping.take() {
            Some(grouping) if grouping.window.is_some() => {
                let message = "grouping sets cannot be combined with a window: group by DATE_TRUNC(…), or put the window in a subquery";
                return Err(self.error(at, message));
            }
            Some(grouping) if grouping.by.len() == select.group_by.len() && !grouping.is_distinct => grouping,
            _ => return Err(self.error(at, "grouping sets need a value to group by, or an aggregate")),
        };
        let keys = grouping.by.len();
        let having = grouping.having.take();
        // Expressions refer to the first of several keys that differ only in their spelling.
        let first_like = |key: &usize| {
            grouping
                .by
                .iter()
                .position(|other| other.expression == grouping.by[*key].expression)
                .unwrap_or(*key)
        };
        let sets: Vec<Vec<usize>> =
            select.grouping_sets.iter().map(|set| set.iter().map(first_like).collect()).collect();
        let (rows, inputs) = self.add_ungrouped_rows(block, &mut grouping, sets.len());

        block.select.filter = having;
        let width = keys + grouping.aggregates.len();
        let mut calls = Vec::new();
        let are_keys = block
            .row_expressions()
            .into_iter()
            .try_for_each(|one| take_calls(one, (keys, width), &mut calls));
        are_keys.ok_or_else(|| self.error(at, "each argument of GROUPING must be a value of GROUP BY"))?;
        let fields = numbered("group", width + calls.len());
        let mut members = Vec::new();
        for set in sets {
            let own: Vec<usize> = (0..keys).filter(|key| set.contains(key)).collect();
            let key = |key: usize| {
                own.iter()
                    .position(|own| *own == key)
                    .map_or(Expression::Constant(Value::Null), Expression::Column)
            };
            let aggregates = (own.len()..).take(grouping.aggregates.len()).map(Expression::Column);
            let masks = calls.iter().map(|named| {
                let mask = named.iter().fold(0, |mask, key| mask << 1 | i64::from(!own.contains(key)));
                Expression::Constant(Value::Integer(mask))
            });
            let values = (0..keys).map(key).chain(aggregates).chain(masks);
            let items = fields.iter().cloned().zip(values).map(|(name, value)| Item::Field(name, value));
            let mut member = subquery_of(block, items.collect());
            read_subqueries(&mut member, vec![rows], inputs.clone());
            member.select.query.is_grouped = true;
            member.select.grouping = Some(Grouping {
                by: own.iter().map(|key| grouping.by[*key].clone()).collect(),
                aggregates: grouping.aggregates.iter().map(copy).collect(),
                ttl: grouping.ttl,
                ..Grouping::default()
            });
            members.push(self.subqueries.len());
            self.subqueries.push(member);
        }
        read_subqueries(block, members, fields);
        Ok(())
    }

    /// Moves `FROM` and `WHERE` to a subquery that selects the keys and the inputs of the aggregates, and makes the
    /// grouping read those. Returns the subquery and its columns.
    fn add_ungrouped_rows(
        &mut self,
        block: &mut Block,
        grouping: &mut Grouping,
        uses: usize,
    ) -> (usize, Vec<String>) {
        let mut read = Vec::new();
        let keys = grouping.by.iter_mut().map(|key| &mut key.expression);
        for expression in
            keys.chain(grouping.aggregates.iter_mut().flat_map(|aggregate| &mut aggregate.inputs))
        {
            expression.substitute(&mut |column| {
                if !read.contains(&column) {
                    read.push(column);
                }
                Expression::Column(read.iter().position(|known| *known == column).unwrap_or_default())
            });
        }
        let names = numbered("input", read.len());
        let items = names
            .iter()
            .zip(read)
            .map(|(name, column)| Item::Field(name.clone(), Expression::Column(column)));
        let mut rows = Block { uses, ..subquery_of(block, items.collect()) };
        std::mem::swap(&mut rows.select.columns, &mut block.select.columns);
        std::mem::swap(&mut rows.select.filter, &mut block.select.filter);
        std::mem::swap(&mut rows.tables, &mut block.tables);
        std::mem::swap(&mut rows.owners, &mut block.owners);
        rows.select.query.is_grouped = false;
        self.subqueries.push(rows);
        (self.subqueries.len() - 1, names)
    }
}

fn copy(Aggregate { function, inputs, text, identity }: &Aggregate) -> Aggregate {
    Aggregate {
        function: function.clone(),
        inputs: inputs.clone(),
        text: text.clone(),
        identity: identity.clone(),
    }
}
