//! Refuses dates such as `03-04-24` where no `DateStyle` gives the order of their fields.
//!
//! A stored query without the feature [`FULL_YEARS`] reads the first number as the year.

use super::bound::Bound;
use super::json_operands::string_literal;
use super::scope::Binder;
use crate::expressions::cast::{Modifier, Target, check_year};
use crate::expressions::functions::revised::FULL_YEAR;
use crate::expressions::{Expression, Operation};
use crate::syntax::ast::Located;
use crate::values::declared::DeclaredColumn;
use crate::values::{Type, Value};
use hstream_query::engine::SqlError;
use hstream_query::engine::feature::FULL_YEARS;
use hstreamdb_proto::sql_error::Fault;

impl Binder<'_> {
    fn needs_full_year(&self, to: Type) -> bool {
        matches!(to, Type::Date | Type::Timestamp) && !self.has_date_style()
    }

    /// Adds the check to a cast, if its operand can have a short year.
    pub(super) fn checking_year(&self, target: Target, operand: &Bound) -> Target {
        let may_be_short = match &operand.expression {
            Expression::Constant(value) => check_year(value).is_err(),
            Expression::Call { operation: Operation::Function(function), .. } if **function == FULL_YEAR => {
                false
            }
            _ => operand.types.may_be(Type::Text),
        };
        if may_be_short && self.needs_full_year(target.to) && self.features.try_use(FULL_YEARS) {
            return Target { modifier: Modifier::FullYear, ..target };
        }
        target
    }

    /// Checks a literal of an expression.
    pub(super) fn check_literal_year(&self, at: usize, to: Type, text: &str) -> Result<(), SqlError> {
        match check_year(&Value::text(text)) {
            Err(why) if self.needs_full_year(to) && self.features.try_use(FULL_YEARS) => {
                Err(self.bind_error(at, why))
            }
            _ => Ok(()),
        }
    }

    /// Checks the `DEFAULT` of a new column. A stored table is bound without the feature.
    pub(super) fn check_default_year(
        &self,
        default: &Located,
        column: &DeclaredColumn,
    ) -> Result<(), SqlError> {
        let (Some(to), Some(text)) = (column.types().only(), string_literal(&default.expr)) else {
            return Ok(());
        };
        self.check_literal_year(default.tokens.start, to, text)
    }

    /// Checks a value that a statement writes to a column.
    pub(super) fn check_written_year(&self, to: Option<Type>, value: &Value<'_>) -> Result<(), Fault> {
        if to.is_some_and(|to| self.needs_full_year(to)) && !self.is_definition {
            check_year(value)?;
        }
        Ok(())
    }
}
