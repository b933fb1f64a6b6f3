//! The settings of a PostgreSQL session, as a statement reads them.

use std::fmt::Debug;

/// The settings when the statement began. A name may have any letter case.
pub trait SessionSettings: Debug + Send + Sync {
    /// Returns a value as `SHOW` prints it.
    fn get(&self, name: &str) -> Option<&str>;

    /// Returns the result of [`get`](Self::get) after a change to `value`, or after `RESET` for `None`. An invalid
    /// value is returned as it is, and the connection refuses it.
    fn normalized(&self, name: &str, value: Option<&str>) -> String;

    /// Returns the names in `search_path`. They need not exist.
    fn search_path(&self) -> &[String];

    /// Returns the rows of `pg_settings`.
    fn rows(&self) -> Vec<SettingRow>;
}

/// A row of `pg_settings`.
#[derive(Debug)]
pub struct SettingRow {
    /// The name and the value of each text column that is not NULL.
    pub columns: Vec<(&'static str, String)>,
    /// The column `enumvals`, which is NULL if there are none.
    pub choices: &'static [&'static str],
}
