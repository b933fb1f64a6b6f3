//! Binds the option `CHANGE_KEY`: the columns by which the reader of a changelog identifies its rows.

use super::scope::Binder;
use crate::logical::query::Block;
use crate::syntax::ast::Setting;
use crate::values::Value;
use hstream_query::engine::{SqlError, feature};

impl Binder<'_> {
    pub(super) fn bind_change_key(&mut self, setting: &Setting) -> Result<(), SqlError> {
        let columns = match self.word(setting, "a column name, or an array of them") {
            Ok(column) => vec![column],
            Err(error) => {
                let Ok(Value::Json(array)) = self.evaluated(&setting.value) else { return Err(error) };
                serde_json::from_str::<Vec<String>>(&array).ok().filter(|all| !all.is_empty()).ok_or(error)?
            }
        };
        self.change_key = Some((setting.at, columns));
        Ok(())
    }

    /// Checks the option against the result of the query, and returns its columns.
    pub(super) fn take_change_key(&mut self, root: &Block) -> Result<Vec<String>, SqlError> {
        let Some((at, columns)) = self.change_key.take() else { return Ok(Vec::new()) };
        let unknown = root.columns().and_then(|known| columns.iter().find(|name| !known.contains(name)));
        let problem = match unknown {
            _ if self.change_column.is_none() => "CHANGE_KEY needs the option CHANGE_COLUMN".to_owned(),
            Some(name) => format!("CHANGE_KEY names {name}, which is not a column of the result"),
            None => {
                // The planner refuses a query that may not use the feature.
                let _ = self.features.try_use(feature::CHANGE_KEY);
                return Ok(columns);
            }
        };
        Err(self.error(at, problem))
    }
}
