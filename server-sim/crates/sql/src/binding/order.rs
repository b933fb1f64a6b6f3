//! Binds `ORDER BY` and `DISTINCT ON`.

use super::bound::Bound;
use super::call::sort_key;
use super::grouping::{Selected, contains, ordinal};
use super::scope::{Aliases, Binder};
use crate::expressions::Expression;
use crate::logical::select::{GroupKey, Item, SortKey};
use crate::syntax::ast;
use crate::values::Value;
use hstream_query::engine::SqlError;
use hstreamdb_proto::sql_error::SqlState;
use sqlparser::ast::{Expr, OrderByExpr};

/// Sort keys and their positions.
type SortKeys = Vec<(usize, SortKey)>;

impl Binder<'_> {
    /// Makes the values of `DISTINCT ON` the leading sort keys, and returns their number.
    pub(super) fn with_distinct_keys(
        &self,
        mut order: SortKeys,
        mut distinct: SortKeys,
    ) -> Result<(SortKeys, usize), SqlError> {
        let has = |keys: &[(usize, SortKey)], key: &SortKey| {
            keys.iter().any(|(_, other)| other.expression == key.expression)
        };
        let leading = order.iter().take_while(|(_, key)| has(&distinct, key)).count();
        distinct.retain(|(_, key)| !has(&order[..leading], key));
        if let (Some((at, _)), false) = (order.get(leading), distinct.is_empty()) {
            return Err(self.error(
                *at,
                SqlState::InvalidColumnReference.fault("ORDER BY must begin with the values of DISTINCT ON"),
            ));
        }
        let count = leading + distinct.len();
        order.extend(distinct);
        Ok((order, count))
    }

    /// Binds `ORDER BY` or `DISTINCT ON`. A bare name is a result column if there is one, as in PostgreSQL.
    pub(super) fn sort_keys(
        &mut self,
        written: &[(usize, OrderByExpr)],
        select: &ast::Select,
        items: &[Selected],
        by: &[GroupKey],
    ) -> Result<SortKeys, SqlError> {
        let has_all = items.iter().any(|selected| selected.item == Item::All);
        // Within an expression, a name that the select list or GROUP BY reads is a column of the source.
        let read = items.iter().filter_map(Selected::expression).chain(by.iter().map(|key| &key.expression));
        let is_column =
            |name: &str| read.clone().any(|one| contains(one, &|part| self.field_name(part) == Some(name)));
        if !written.is_empty() {
            self.aliases = self.aliases_of(items, Aliases::Visible, |name, _| !is_column(name));
        }
        let mut keys = Vec::new();
        for (at, key) in written {
            let named = |is_name: &dyn Fn(&str) -> bool| {
                items.iter().find(|one| matches!(&one.item, Item::Field(known, _) if is_name(known)))
            };
            let item = match (ordinal(&key.expr), &key.expr) {
                // Only the executor knows the columns that `*` stands for.
                (Some(number), _) if has_all => {
                    keys.push((*at, sort_key(key, Expression::Constant(Value::Integer(number as i64)))));
                    continue;
                }
                (Some(number), _) => Some(self.item_at(*at, "ORDER BY", number, items)?),
                (None, Expr::Identifier(name)) => named(&|known| known == name.value)
                    .or_else(|| named(&|known| self.is_spelling(name, known))),
                (None, _) => None,
            };
            self.at = *at;
            let Bound { expression, types } = match item.and_then(Selected::bound) {
                Some(bound) => self.copy(*at, &bound)?,
                None => self.bind(&key.expr)?,
            };
            let is_selected = has_all || items.iter().any(|item| item.expression() == Some(&expression));
            match expression {
                Expression::Constant(_) if item.is_some() => {}
                // PostgreSQL refuses only a literal.
                Expression::Constant(_)
                    if self.rules.session.syntax && !matches!(key.expr, Expr::Value(_)) => {}
                Expression::Constant(_) => {
                    return Err(self.error(
                        *at,
                        "ORDER BY a constant has no effect: name a column, without single quotes",
                    ));
                }
                _ if select.distinct.is_some() && !is_selected => {
                    return Err(self.error(
                        *at,
                        SqlState::InvalidColumnReference
                            .fault("with DISTINCT, each ORDER BY value must be in the select list"),
                    ));
                }
                expression => keys.push((*at, sort_key(key, self.as_key(Bound { expression, types })))),
            }
        }
        Ok(keys)
    }
}
