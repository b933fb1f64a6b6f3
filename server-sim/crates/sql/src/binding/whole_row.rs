//! Binds the name `record`, under which a PostgreSQL session shows `*` of an undeclared stream.
//!
//! A field of that name wins in the rows that have it. The name means only that field wherever a whole row would be of
//! no use, so `record = 1` and `SUM(record)` keep their meaning.

use super::call::name_of;
use super::json_operands::without_parentheses;
use super::scope::Binder;
use crate::syntax::ast;
use crate::values::record::WHOLE_ROW;
use sqlparser::ast::{BinaryOperator as Op, DataType, Expr};

/// Returns [`Binder::reads_json`] for the operands of an expression. `outer` is its value for the expression itself.
pub(super) fn reads_json(expr: &Expr, outer: Option<bool>) -> Option<bool> {
    Some(match expr {
        Expr::Identifier(_) | Expr::CompoundIdentifier(_) | Expr::Nested(_) => return outer,
        // These take any value, as a select list does.
        Expr::Subquery(_) | Expr::IsNull(_) | Expr::IsNotNull(_) => return None,
        Expr::Function(call) if name_of(call) == "COUNT" => return None,
        Expr::BinaryOp { op, .. } => {
            matches!(
                op,
                Op::Arrow
                    | Op::LongArrow
                    | Op::HashArrow
                    | Op::HashLongArrow
                    | Op::AtArrow
                    | Op::ArrowAt
                    | Op::Question
            )
        }
        Expr::Cast { data_type, .. } => {
            matches!(data_type, DataType::JSON | DataType::JSONB | DataType::Text)
        }
        Expr::Function(call) => name_of(call).contains("JSON"),
        Expr::CompoundFieldAccess { .. } => true,
        _ => false,
    })
}

/// Whether a `SELECT` groups by the name, directly or through its select list.
pub(super) fn is_group_key(select: &ast::Select) -> bool {
    let items = select
        .items
        .iter()
        .filter_map(|item| if let ast::Item::Named { value, .. } = item { Some(value) } else { None });
    let is_name = |value: &ast::Located| match without_parentheses(&value.expr) {
        Expr::Identifier(name) => name.value == WHOLE_ROW,
        Expr::CompoundIdentifier(names) => names.last().is_some_and(|name| name.value == WHOLE_ROW),
        _ => false,
    };
    !select.group_by.is_empty() && select.group_by.iter().chain(items).any(is_name)
}

impl Binder<'_> {
    /// Whether a field of a table without known columns stands for the whole row here.
    pub(super) fn means_whole_row(&self, field: &str) -> bool {
        // A definition is bound again without its session.
        let is_shown = self.rules.session.column_labels && !self.is_definition;
        let is_whole_row = match self.reads_json {
            _ if self.scope.groups_by_record => is_shown,
            Some(reads_json) => reads_json && (is_shown || self.rules.strict),
            None => is_shown,
        };
        field == WHOLE_ROW && self.levels > 0 && is_whole_row && self.corrects()
    }
}
