//! The names that PostgreSQL gives to result columns.

use super::scope::Binder;
use crate::syntax::ast::{self, Located};
use crate::syntax::subquery;
use hstreamdb_proto::sql_value::pg_type::PgType;
use sqlparser::ast::{AccessExpr, DataType, Expr, TrimWhereField};

const UNNAMED: &str = "?column?";

impl Binder<'_> {
    /// The name of a select item. An alias without quotes is in lower case.
    pub(super) fn label(&self, select: &ast::Select, value: &Located, alias: Option<&str>) -> String {
        let Some(alias) = alias else { return self.derived_label(select, &value.expr) };
        let has_keyword = self.source.token(value.tokens.end).eq_ignore_ascii_case("AS");
        match self.source.token(value.tokens.end + usize::from(has_keyword)) == alias {
            true => alias.to_ascii_lowercase(),
            false => alias.to_owned(),
        }
    }

    /// The name of a column or a function wins over that of the outermost cast or `CASE` around it.
    fn derived_label(&self, select: &ast::Select, mut expr: &Expr) -> String {
        let mut weak = None;
        loop {
            expr = match expr {
                Expr::Nested(inner) | Expr::Collate { expr: inner, .. } => inner,
                Expr::Cast { expr, data_type, .. } => {
                    weak.get_or_insert_with(|| type_name(data_type));
                    expr
                }
                Expr::Case { else_result, .. } => {
                    let name = weak.get_or_insert_with(|| "case".to_owned());
                    let Some(otherwise) = else_result else { return name.clone() };
                    otherwise
                }
                Expr::CompoundFieldAccess { root, access_chain } => {
                    let field = access_chain.iter().rev().find_map(|access| match access {
                        AccessExpr::Dot(field) => Some(field),
                        AccessExpr::Subscript(_) => None,
                    });
                    field.unwrap_or(root)
                }
                Expr::TypedString(literal) => return weak.unwrap_or_else(|| type_name(&literal.data_type)),
                Expr::Interval(_) => return weak.unwrap_or_else(|| "interval".to_owned()),
                _ => return self.own_label(select, expr).or(weak).unwrap_or_else(|| UNNAMED.to_owned()),
            };
        }
    }

    fn own_label(&self, select: &ast::Select, expr: &Expr) -> Option<String> {
        let name = match expr {
            Expr::Identifier(name) => &name.value,
            Expr::CompoundIdentifier(names) => &names.last()?.value,
            Expr::Function(call) => return Some(call.name.0.last()?.as_ident()?.value.to_ascii_lowercase()),
            Expr::Array(_) => "array",
            Expr::Extract { .. } => "extract",
            Expr::Ceil { .. } => "ceil",
            Expr::Floor { .. } => "floor",
            Expr::Position { .. } => "position",
            Expr::Substring { shorthand: true, .. } => "substr",
            Expr::Substring { .. } => "substring",
            Expr::Overlay { .. } => "overlay",
            Expr::AtTimeZone { .. } => "timezone",
            Expr::Trim { trim_where: Some(TrimWhereField::Leading), .. } => "ltrim",
            Expr::Trim { trim_where: Some(TrimWhereField::Trailing), .. } => "rtrim",
            Expr::Trim { .. } => "btrim",
            Expr::Value(_) if subquery::array(expr).is_some() => "array",
            Expr::Value(_) if subquery::test(expr).is_some() => "exists",
            _ => {
                let (_, inner) =
                    select.subqueries.iter().find(|(at, _)| Some(*at) == subquery::scalar(expr))?;
                let ast::Item::Named { value, alias } = inner.items.first()? else { return None };
                return Some(self.label(inner, value, alias.as_deref()));
            }
        };
        Some(name.to_owned())
    }

    /// The label that a subquery has given to its column of this name, or else the name.
    pub(super) fn inherited_label(&self, name: &str) -> String {
        let column = self.scope.tables.iter().flat_map(|table| &table.known).find(|known| known.name == name);
        column.and_then(|known| known.label.clone()).unwrap_or_else(|| name.to_owned())
    }
}

fn type_name(data_type: &DataType) -> String {
    let written = data_type.to_string();
    PgType::named(&written).map_or(written.to_ascii_lowercase(), |known| known.base.entry().name.to_owned())
}
