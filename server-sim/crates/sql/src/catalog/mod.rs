//! PostgreSQL's catalog: the relations of `pg_catalog` and `information_schema`, and the functions that go with them.
//!
//! Binding needs only their declarations. Rows and values come from the [`Session`] of a run.
//!
//! | file | job |
//! | --- | --- |
//! | `objects` | the declarations in `relations.txt`, and all relations of a session |
//! | `rows` | encodes the columns that a statement reads |
//! | `pg_catalog`, `information_schema` | the rows of each relation |
//! | `dependencies`, `keywords`, `settings`, `statistics` | the rows of further parts of `pg_catalog` |
//! | `privileges` | the rights of a token as privileges |
//! | `pg_types` | the properties of types |
//! | `names` | identifiers, and the conversions of types such as `regclass` |
//! | `functions` | the table of functions |

mod dependencies;
pub(crate) mod functions;
mod information_schema;
mod keywords;
pub(crate) mod names;
pub(crate) mod objects;
mod pg_catalog;
mod pg_types;
mod privileges;
mod rows;
mod settings;
mod statistics;

use bytes::Bytes;
use hstream_query::engine::{Relation, Session, SessionUse, SqlError};
use objects::PG_CATALOG;
use std::sync::OnceLock;

/// The reason why any other statement cannot read the catalog or the session.
pub(crate) const ONLY_IN_READS: &str =
    "is supported only in a SELECT without EMIT CHANGES, and not in VALUES or LIMIT";

/// The read of one relation. All its uses in a statement share the rows.
#[derive(Debug)]
pub(crate) struct CatalogScan {
    pub(crate) relation: &'static Relation,
    /// Whether the statement may read each column.
    pub(crate) is_read: Vec<bool>,
    records: OnceLock<Result<Vec<Bytes>, SqlError>>,
}

impl CatalogScan {
    pub(crate) fn new(relation: &'static Relation, is_read: Vec<bool>) -> CatalogScan {
        CatalogScan { relation, is_read, records: OnceLock::new() }
    }

    pub(crate) fn needs(&self) -> SessionUse {
        match self.relation.name.as_str() {
            // Drivers read these when they connect.
            "pg_type" | "pg_namespace" | "pg_settings" | "pg_show_all_settings" | "pg_get_keywords" => {
                SessionUse::Facts
            }
            "pg_prepared_statements" | "pg_cursors" => SessionUse::Handles,
            _ => SessionUse::Relations,
        }
    }

    /// Returns the rows for one use, and charges the session for the copy that this use makes.
    pub(crate) fn records(&self, session: &Session) -> Result<Vec<Bytes>, SqlError> {
        let Relation { namespace, name, .. } = self.relation;
        let fill = if *namespace == PG_CATALOG { pg_catalog::fill } else { information_schema::fill };
        let records = self.records.get_or_init(|| {
            let mut rows = rows::Rows::new(self.relation, &self.is_read, session);
            fill(name, session, &mut rows);
            rows.finish()
        });
        session.charge(records.iter().flatten().map(|record| rows::held_bytes(record)).sum())?;
        records.clone()
    }
}
