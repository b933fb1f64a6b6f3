//! The values of a session's settings.

use super::definitions::{
    self, APPLICATION, BYTEA_OUTPUT, DATE_STYLE, ENCODING, EXIT_ON_ERROR, FLOAT_DIGITS, INTERVAL_STYLE,
    ISOLATION, READ_ONLY, REPEATABLE_READ, SEARCH_PATH, SKIP_ERRORS, TIME_ZONE, TRANSACTION_MODES,
    TRANSACTION_WRITES,
};
use super::quantity::MILLISECONDS;
use super::search_path;
use crate::encoding::Encoding;
use crate::error::{Error, Result, code};
use crate::types::Style;
use hstream_zone::Zone;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The limit on the memory of the settings that a session has changed.
const MAX_BYTES: usize = 16 * 1024;

/// The values of all settings. Clones share them until one is changed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Settings(Arc<Values>);

#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Values {
    /// By the name in the definition. A custom setting has a dot in its name, which is in lower case.
    changed: BTreeMap<String, String>,
    /// The same after the login. `RESET` returns to these.
    initial: Arc<BTreeMap<String, String>>,
    // These follow from `changed`, so that no statement parses them.
    style: Style,
    encoding: Option<Encoding>,
    hides_public: bool,
}

impl Settings {
    /// Returns the value of a setting, whose name may have any letter case.
    pub fn get(&self, name: &str) -> Option<&str> {
        match definitions::find(name) {
            Some(definition) => Some(self.stored(definition.name).unwrap_or(definition.default)),
            None => self.stored(&name.to_ascii_lowercase()),
        }
    }

    /// Returns the name, value and description of each setting. Custom settings come last, and have no description.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str, &'static str)> {
        let mut known = Vec::from_iter(definitions::all());
        known.sort_by_cached_key(|known| known.name.to_ascii_lowercase());
        known
            .into_iter()
            .map(|known| (known.name, self.stored(known.name).unwrap_or(known.default), known.description))
            .chain(self.custom().map(|(name, value)| (name, value, "")))
    }

    pub(super) fn custom(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0
            .changed
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str()))
            .filter(|(name, _)| is_custom(name))
    }

    /// Returns the value after `RESET`.
    pub fn initial(&self, name: &str) -> &str {
        let default = || definitions::find(name).map_or("", |known| known.default);
        self.0.initial.get(&key(name)).map_or_else(default, String::as_str)
    }

    /// Returns a new value as `SHOW` would print it, unless the setting is unknown or the server cannot honour it.
    pub fn normalize(&self, name: &str, value: &str) -> Result<String> {
        match definitions::find(name) {
            Some(known) => known.normalize(value, self.get(name).unwrap_or_default()),
            None if name.contains('.') => Ok(value.to_owned()),
            None => Err(unknown(name)),
        }
    }

    /// Changes a setting.
    pub fn set(&mut self, name: &str, value: &str) -> Result<()> {
        let key = key(name);
        let replaced = self.stored(&key).map_or(0, |old| entry_bytes(name, old));
        if self.bytes() - replaced + entry_bytes(name, value) > MAX_BYTES {
            let message = format!("the settings of a session can have at most {MAX_BYTES} bytes");
            return Err(Error::new(code::PROGRAM_LIMIT_EXCEEDED, message));
        }
        self.replace(&key, Some(self.normalize(name, value)?));
        Ok(())
    }

    /// Changes a setting, or resets it for `None`.
    pub(crate) fn assign(&mut self, name: &str, value: Option<&str>) -> Result<()> {
        let new = value.unwrap_or_else(|| self.initial(name)).to_owned();
        self.set(name, &new)?;
        if value.is_none() {
            self.reset(&key(name));
        }
        Ok(())
    }

    /// The time zone and the text forms of values.
    pub fn style(&self) -> Style {
        self.0.style
    }

    /// `None` if text needs no conversion.
    pub(crate) fn encoding(&self) -> Option<Encoding> {
        self.0.encoding
    }

    /// The names in `search_path`.
    pub fn search_path(&self) -> Vec<String> {
        search_path::schemas(self.get(SEARCH_PATH).unwrap_or_default())
    }

    /// Whether the name of a resource needs `public.`.
    pub fn hides_public(&self) -> bool {
        self.0.hides_public
    }

    pub fn skips_errors(&self) -> bool {
        self.stored(SKIP_ERRORS) == Some("on")
    }

    pub(crate) fn application(&self) -> &str {
        self.stored(APPLICATION).unwrap_or_default()
    }

    pub(crate) fn exits_on_error(&self) -> bool {
        self.stored(EXIT_ON_ERROR) == Some("on")
    }

    pub(crate) fn allows_transaction_writes(&self) -> bool {
        self.stored(TRANSACTION_WRITES) != Some("off")
    }

    pub(crate) fn is_repeatable_read(&self) -> bool {
        self.stored(ISOLATION) == Some(REPEATABLE_READ)
    }

    /// Whether the option `ONLINE` is the default of this session.
    pub fn replaces_online(&self) -> bool {
        self.stored(definitions::ONLINE) != Some("off")
    }

    /// The value of `hstream.utc_dates`.
    pub fn allows_utc_dates(&self) -> bool {
        self.stored(definitions::UTC_DATES) == Some("on")
    }

    /// The value of `hstream.max_source_outage`.
    pub fn max_source_outage(&self) -> Duration {
        let chosen = self.stored(definitions::MAX_SOURCE_OUTAGE);
        duration(chosen.unwrap_or(definitions::DEFAULT_SOURCE_OUTAGE)).unwrap_or_default()
    }

    pub fn statement_timeout(&self) -> Option<Duration> {
        self.timeout("statement_timeout")
    }

    pub(crate) fn idle_timeout(&self, in_transaction: bool) -> Option<Duration> {
        self.timeout(if in_transaction {
            "idle_in_transaction_session_timeout"
        } else {
            "idle_session_timeout"
        })
    }

    pub(crate) fn shows_warnings(&self) -> bool {
        self.stored("client_min_messages") != Some("error")
    }

    pub(crate) fn is_read_only(&self) -> bool {
        self.stored(READ_ONLY) == Some("on")
    }

    /// Makes these values the target of `RESET`.
    pub(super) fn into_initial(mut self) -> Settings {
        let values = Arc::make_mut(&mut self.0);
        values.initial = Arc::new(values.changed.clone());
        self
    }

    /// Resets all but the modes of the transaction.
    pub(crate) fn reset_all(&mut self) {
        let before = self.clone();
        before.0.changed.keys().for_each(|key| self.reset(key));
        self.copy_transaction_modes(&before);
    }

    /// As in PostgreSQL, a custom setting remains, with an empty value.
    fn reset(&mut self, key: &str) {
        self.replace(key, self.0.initial.get(key).cloned().or_else(|| is_custom(key).then(String::new)));
    }

    /// Gives the modes the values with which a transaction starts.
    pub(crate) fn reset_transaction_modes(&mut self) {
        for (mode, default) in TRANSACTION_MODES {
            self.replace(mode, self.0.changed.get(default).cloned());
        }
    }

    pub(crate) fn copy_transaction_modes(&mut self, from: &Settings) {
        for (mode, _) in TRANSACTION_MODES {
            self.replace(mode, from.0.changed.get(mode).cloned());
        }
    }

    /// Whether both use the same memory.
    pub(crate) fn is_shared_with(&self, other: &Settings) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    pub(crate) fn bytes(&self) -> usize {
        self.0.changed.iter().map(|(name, value)| entry_bytes(name, value)).sum()
    }

    fn timeout(&self, name: &str) -> Option<Duration> {
        duration(self.stored(name)?)
    }

    fn stored(&self, name: &str) -> Option<&str> {
        self.0.changed.get(name).map(String::as_str)
    }

    pub(super) fn store(&mut self, name: &str, value: &str) {
        self.replace(name, Some(value.to_owned()));
    }

    fn replace(&mut self, name: &str, value: Option<String>) {
        if self.stored(name) == value.as_deref() {
            return;
        }
        let changed = &mut Arc::make_mut(&mut self.0).changed;
        changed.remove(name);
        changed.extend(value.map(|value| (name.to_owned(), value)));
        self.derive_from(name);
    }

    /// Updates the parsed form of a setting.
    fn derive_from(&mut self, name: &str) {
        let value = |name| self.get(name).unwrap_or_default();
        match name {
            TIME_ZONE | DATE_STYLE | INTERVAL_STYLE | FLOAT_DIGITS | BYTEA_OUTPUT => {
                let style = Style::new(
                    Zone::of_setting(value(TIME_ZONE)).unwrap_or_default().0,
                    value(DATE_STYLE),
                    value(INTERVAL_STYLE),
                    value(FLOAT_DIGITS).parse().unwrap_or(1),
                    value(BYTEA_OUTPUT) == "escape",
                );
                Arc::make_mut(&mut self.0).style = style;
            }
            ENCODING => {
                let encoding = Encoding::named(value(ENCODING)).and_then(|(_, encoding)| encoding);
                Arc::make_mut(&mut self.0).encoding = encoding;
            }
            SEARCH_PATH => {
                let hides_public = self.search_path().iter().all(|schema| schema != "public");
                Arc::make_mut(&mut self.0).hides_public = hides_public;
            }
            _ => {}
        }
    }
}

/// Returns `None` for 0.
fn duration(value: &str) -> Option<Duration> {
    let milliseconds = MILLISECONDS.parse(value)? as u64;
    (milliseconds > 0).then(|| Duration::from_millis(milliseconds))
}

/// The name under which a setting is stored.
fn key(name: &str) -> String {
    definitions::find(name).map_or_else(|| name.to_ascii_lowercase(), |known| known.name.to_owned())
}

fn is_custom(name: &str) -> bool {
    name.contains('.') && definitions::find(name).is_none()
}

fn entry_bytes(name: &str, value: &str) -> usize {
    size_of::<(String, String)>() + name.len() + value.len()
}

pub(crate) fn unknown(name: &str) -> Error {
    Error::new(code::UNDEFINED_OBJECT, format!("unrecognized configuration parameter \"{name}\""))
        .with_hint("SHOW ALL lists the settings of this server.")
}

/// Returns the warning for an unknown name with this server's prefix. It is valid as a custom setting.
pub(crate) fn misspelled(name: &str) -> Option<Error> {
    let has_prefix = name.split('.').next().is_some_and(|prefix| prefix.eq_ignore_ascii_case("hstream"));
    (has_prefix && is_custom(name)).then(|| Error { code: code::WARNING, ..unknown(name) })
}
