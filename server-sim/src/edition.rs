//! Turns the edition of a request or of the configuration into ordinary options.

use crate::query::Settings;
use hstreamdb_proto::edition::{Edition, Scope};
use hstreamdb_proto::metadata::EDITION;

/// The values of an edition. Without an edition, there are none.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct EditionValues(pub Option<Edition>);

impl EditionValues {
    /// # Errors
    /// The edition is unknown. The message begins with `origin`.
    pub(crate) fn of(origin: &str, year: Option<&str>) -> Result<EditionValues, String> {
        year.map(str::parse).transpose().map(EditionValues).map_err(|why| format!("{origin}: {why}"))
    }

    /// Like [`EditionValues::of`], for the header of a request.
    pub(crate) fn of_header(value: Option<&[u8]>) -> Result<EditionValues, String> {
        EditionValues::of(EDITION, value.map(String::from_utf8_lossy).as_deref())
    }

    /// Like [`EditionValues::of`], for the default of PostgreSQL sessions. It refuses an edition without their entries.
    pub(crate) fn of_sessions(origin: &str, year: Option<&str>) -> Result<EditionValues, String> {
        let values = EditionValues::of(origin, year)?;
        if let Some(edition) = values.0.filter(|edition| !edition.has_scope(Scope::Session)) {
            let newest = Edition::NEWEST;
            return Err(format!("{origin}: edition {edition} has no entries for sessions; use {newest}"));
        }
        Ok(values)
    }

    pub(crate) fn year(self) -> Option<u16> {
        self.0.map(Edition::year)
    }

    /// Whether the edition gives an option this value.
    pub(crate) fn is(self, scope: Scope, option: &str, value: &str) -> bool {
        self.0.is_some_and(|edition| edition.values(scope).any(|entry| entry == (option, value)))
    }

    /// Enters the values for statements and connectors in the settings of gRPC or REST.
    pub(crate) fn apply(self, settings: Settings) -> Settings {
        Settings {
            keeps_records: self.is(Scope::Statement, "DURATION", "UNLIMITED"),
            if_not_exists: self.is(Scope::Statement, "IF_NOT_EXISTS", "TRUE"),
            online: self.is(Scope::Statement, "ONLINE", "TRUE"),
            from_earliest: self.is(Scope::Statement, "START", "EARLIEST"),
            strict_over_tables: self.is(Scope::Statement, "STRICT", "TRUE"),
            wait: self.is(Scope::Statement, "WAIT", "TRUE"),
            keeps_totals: self.is(Scope::Statement, "STATE", "REBUILD"),
            keeps_position: self.is(Scope::Sink, "keep_position", "true"),
            ..settings
        }
    }

    /// Enters the values for statements and connectors in the settings of a PostgreSQL session. The session applies
    /// those for its own settings.
    pub(crate) fn apply_to_session(self, settings: Settings) -> Settings {
        Settings {
            keeps_records: self.is(Scope::Session, "DURATION", "UNLIMITED"),
            from_earliest: self.is(Scope::Session, "START", "EARLIEST"),
            keeps_totals: self.is(Scope::Session, "STATE", "REBUILD"),
            keeps_position: self.is(Scope::Session, "keep_position", "true"),
            ..settings
        }
    }
}
