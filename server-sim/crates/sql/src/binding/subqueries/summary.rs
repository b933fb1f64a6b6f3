//! Reduces the rows of a subquery to one for each key.

use super::blocks;
use super::expressions::{TRUE, ZERO, compare};
use super::rewriter::{Rewriter, Site};
use crate::binding::derived::subquery_of;
use crate::binding::identity;
use crate::expressions::{Comparison, Expression, aggregates};
use crate::logical::feature_use::FeatureUse;
use crate::logical::query::{Block, Rows, Table, names};
use crate::logical::select::{Aggregate, Grouping, Item};
use crate::values::Types;
use crate::values::record::Column;
use hstream_query::engine::SqlError;
use hstreamdb_proto::sql_error::Fault;

/// A fact about the values that a subquery has for one key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fact {
    HasRows,
    HasNull,
    Rows,
    Last,
    Min,
    Max,
    /// The summary has a row for each distinct value instead. It must be the only fact.
    EachValue,
}

/// Adds an aggregate to the grouping of a block, and returns its column.
fn aggregate(block: &mut Block, name: &str, value: &Expression) -> Result<Expression, Fault> {
    let arguments = vec![(value.clone(), Types::ANY)];
    let call = aggregates::Call { name: name.to_owned(), arguments, ..aggregates::Call::default() };
    let (function, inputs, _) = aggregates::bind(call)?;
    let identity = identity::of_aggregate(&function, &inputs, &block.select.columns);
    let grouping = block.select.grouping.get_or_insert_default();
    let known = grouping.aggregates.iter().position(|known| known.identity == identity);
    let index = known.unwrap_or_else(|| {
        let text = format!("{name}({})", if *value == TRUE { "*" } else { "value" });
        grouping.aggregates.push(Aggregate { function, inputs, text, identity });
        grouping.aggregates.len() - 1
    });
    Ok(Expression::Column(grouping.first_aggregate() + index))
}

/// Turns the `DISTINCT` of a block without a grouping into `GROUP BY`.
pub(super) fn group_distinct(block: &mut Block, features: &FeatureUse) -> Result<(), Fault> {
    let mut items = std::mem::take(&mut block.select.items);
    let mut order = std::mem::take(&mut block.select.order);
    (block.select.is_distinct, block.select.grouping) = (false, Some(Grouping::default()));
    for value in items.iter_mut().filter_map(Item::expression) {
        blocks::group_by(block, features.key_of(value.clone()), None);
    }
    // Unlike a key, an aggregate keeps the type of a number.
    for value in
        items.iter_mut().filter_map(Item::expression).chain(order.iter_mut().map(|key| &mut key.expression))
    {
        *value = aggregate(block, "LAST", value)?;
    }
    (block.select.items, block.select.order) = (items, order);
    Ok(())
}

fn fact(block: &mut Block, fact: Fact, value: &Expression) -> Result<(&'static str, Expression), Fault> {
    Ok(match fact {
        Fact::HasRows => ("has rows", compare(aggregate(block, "COUNT", &TRUE)?, Comparison::Greater, ZERO)),
        Fact::HasNull => {
            let rows = aggregate(block, "COUNT", &TRUE)?;
            let values = aggregate(block, "COUNT", value)?;
            ("has NULL", compare(rows, Comparison::Greater, values))
        }
        Fact::Rows => ("rows", aggregate(block, "COUNT", &TRUE)?),
        Fact::Last => ("value", aggregate(block, "LAST", value)?),
        Fact::Min => ("minimum", aggregate(block, "MIN", value)?),
        Fact::Max => ("maximum", aggregate(block, "MAX", value)?),
        Fact::EachValue => ("value", blocks::group_by(block, value.clone(), None)),
    })
}

impl Rewriter<'_> {
    /// Adds a block with these facts about `value`, an expression over the columns of a subquery, and then its `keys`
    /// keys.
    pub(super) fn summary(
        &mut self,
        site: &Site,
        (subquery, keys): (usize, usize),
        value: &Expression,
        facts: &[Fact],
    ) -> Result<usize, SqlError> {
        let columns = names(&self.blocks[subquery].select.items);
        let mut block = subquery_of(&self.blocks[subquery], Vec::new());
        block.select.columns = columns.iter().cloned().map(Column::Field).collect();
        block.owners = vec![None; columns.len()];
        block.select.grouping = Some(Grouping::default());
        let keys = columns.len() - keys..columns.len();
        let keys: Vec<Expression> =
            keys.map(|key| blocks::group_by(&mut block, Expression::Column(key), None)).collect();
        let alias = "subquery".to_owned();
        let columns = self.blocks[subquery].columns();
        block.tables.push(Table { alias, rows: Rows::Blocks(vec![subquery]), columns, join: None });
        let key = self.features.key_of(value.clone());
        for wanted in facts {
            let value = if *wanted == Fact::EachValue { &key } else { value };
            let (name, expression) = fact(&mut block, *wanted, value).map_err(|why| self.error(site, why))?;
            blocks::add_item(&mut block, name, expression);
        }
        for (number, key) in (1..).zip(keys) {
            blocks::add_item(&mut block, &format!("key {number}"), key);
        }
        Ok(self.push(block))
    }
}
