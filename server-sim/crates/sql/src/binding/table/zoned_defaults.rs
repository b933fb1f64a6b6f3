//! Computes defaults such as `CURRENT_DATE` in the time zone of the session that writes a row.

use super::definition::with_definition;
use crate::binding::scope::Binder;
use crate::expressions::{Expression, Operation};
use crate::logical::table::{TableColumn, TablePlan};
use crate::values::declared::Scalar;
use hstream_query::engine::{Context, SqlError};
use std::sync::Arc;

fn may_depend_on_zone(column: &TableColumn) -> bool {
    match &column.default {
        Some(Expression::Call { operation: Operation::Now, .. }) => {
            column.declared.data_type != Some(Scalar::TimestampTz.into())
        }
        default => default.as_ref().is_some_and(Expression::uses_now),
    }
}

impl Binder<'_> {
    /// Binds the defaults of a table again if they read the clock. Constants keep the value of the definition.
    pub(super) fn with_zoned_defaults(
        &self,
        table: Arc<TablePlan>,
        definition: &str,
    ) -> Result<Arc<TablePlan>, SqlError> {
        let Some(zone) = self.zone().filter(|_| table.columns.iter().any(may_depend_on_zone)) else {
            return Ok(table);
        };
        with_definition(definition, |written, source| {
            let mut table = Arc::unwrap_or_clone(table);
            let mut binder = Binder::new(source, &Context::latest())?;
            (binder.is_postgres, binder.rules.session.zone) = (true, zone);
            for (column, written) in table.columns.iter_mut().zip(&written.columns.columns) {
                if let Some(default) = written.default.as_ref().filter(|_| may_depend_on_zone(column)) {
                    let value = binder.without_columns(default)?;
                    column.default =
                        Some(binder.zoned_for(written.at, value, column.declared.data_type)?.expression);
                }
            }
            Ok(Arc::new(table))
        })
    }
}
