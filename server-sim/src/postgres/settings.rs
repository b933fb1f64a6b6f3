//! Passes the settings of a session to its statements.

use crate::query;
use hstream_pgwire::{Error, Settings, code};
use hstream_query::engine::{SessionSettings, SettingRow};
use hstreamdb_proto::parse::sql;

/// The settings with which a statement is bound.
pub(super) fn for_statement(settings: &Settings) -> query::Settings {
    let chosen = query::Settings {
        skips_errors: settings.skips_errors(),
        online: settings.replaces_online(),
        refuses_utc_dates: !settings.allows_utc_dates(),
        ..query::Settings::POSTGRESQL
    };
    chosen.in_zone(settings.style().zone).with_date_order(settings.style().order)
}

/// The error for a name without a schema at the start of `text`, if the path lacks `public`.
pub(super) fn outside_search_path(text: &str) -> Error {
    let name = sql::code(text).next().map_or("", |token| token.text);
    Error::new(
        code::UNDEFINED_TABLE,
        format!("the name {name} needs its schema, because search_path lacks public"),
    )
    .with_hint(format!("Write public.{name}, or run SET search_path = public."))
}

/// The settings for the catalog's functions and relations.
#[derive(Debug)]
pub(super) struct CatalogSettings {
    settings: Settings,
    search_path: Vec<String>,
}

impl CatalogSettings {
    pub(super) fn new(settings: &Settings) -> CatalogSettings {
        CatalogSettings { settings: settings.clone(), search_path: settings.search_path() }
    }
}

impl SessionSettings for CatalogSettings {
    fn get(&self, name: &str) -> Option<&str> {
        self.settings.get(name)
    }

    fn normalized(&self, name: &str, value: Option<&str>) -> String {
        let value = value.unwrap_or_else(|| self.settings.initial(name));
        self.settings.normalize(name, value).unwrap_or_else(|_| value.to_owned())
    }

    fn search_path(&self) -> &[String] {
        &self.search_path
    }

    fn rows(&self) -> Vec<SettingRow> {
        self.settings.catalog_rows().map(|(columns, choices)| SettingRow { columns, choices }).collect()
    }
}
