//! Binds `ARRAY(SELECT …)` as a subquery with `ARRAY_AGG` over the rows of that `SELECT`.

use super::blocks;
use crate::binding::bound::Bound;
use crate::binding::scope::Binder;
use crate::binding::visible::{Known, Resolved};
use crate::binding::{derived, identity};
use crate::expressions::{Expression, Operation, aggregates};
use crate::logical::query::{Rows, names};
use crate::logical::select::{Aggregate, Grouping, Item};
use crate::values::Value;
use hstream_query::engine::{SqlError, feature};

const COLUMN: &str = "array";

impl Binder<'_> {
    /// Returns a subquery whose only value is the array of another subquery's rows, in their order.
    pub(super) fn collected(&mut self, at: usize, rows: &Resolved) -> Result<Resolved, SqlError> {
        self.require(at, feature::ARRAY_SUBQUERY)?;
        let columns = self.known_columns(at, rows)?;
        let ([element], Rows::Blocks(members)) = (&columns[..], &rows.0) else {
            return Err(self.bind_error(at, "this subquery must select exactly one column"));
        };
        let inner = &mut self.subqueries[members[0]];
        let select = &mut inner.select;
        let order_picks_rows = select.limit.is_some() || select.offset > 0 || select.distinct_keys > 0;
        let mut order =
            if order_picks_rows { select.order.clone() } else { std::mem::take(&mut select.order) };
        for (column, key) in (1..).zip(&mut order) {
            blocks::add_item(
                inner,
                "order",
                std::mem::replace(&mut key.expression, Expression::Column(column)),
            );
        }
        let mut block =
            derived::subquery_of(inner, vec![Item::Field(COLUMN.to_owned(), Expression::Column(0))]);
        derived::read_subqueries(&mut block, members.clone(), names(&inner.select.items));

        let call = aggregates::Call {
            name: "ARRAY_AGG".to_owned(),
            arguments: vec![(Expression::Column(0), element.types)],
            order,
            declared: element.is_declared.then_some(element.types),
            ..aggregates::Call::default()
        };
        let (function, inputs, types) = aggregates::bind(call).map_err(|why| self.error(at, why))?;
        let identity = identity::of_aggregate(&function, &inputs, &block.select.columns);
        let aggregates = vec![Aggregate { function, inputs, text: "ARRAY(…)".to_owned(), identity }];
        (block.select.grouping, block.select.query.is_grouped) =
            (Some(Grouping { aggregates, ..Grouping::default() }), true);
        let index = self.subqueries.len();
        self.subqueries.push(block);
        self.results.insert(index, vec![Known::new(COLUMN, types, element.is_declared)]);
        Ok((Rows::Blocks(vec![index]), Some(vec![COLUMN.to_owned()])))
    }

    /// `ARRAY_AGG` of no rows is NULL, where `ARRAY` is empty.
    pub(super) fn or_empty(&self, at: usize, array: Bound) -> Result<Bound, SqlError> {
        let types = array.types;
        let empty = Bound::constant(Value::Json("[]".into()));
        Ok(Bound { types, ..self.plain_call(at, Operation::StrictCoalesce, vec![array, empty])? })
    }
}
