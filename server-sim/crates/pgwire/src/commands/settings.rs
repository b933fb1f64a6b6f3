//! The values of a session's settings.

use super::definitions::{self, DEFINITIONS, READ_ONLY, TIME_ZONE, TRANSACTION_MODES, USER};
use crate::error::{Error, Result, code};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The limit on the memory of the settings that a session has changed.
const MAX_BYTES: usize = 16 * 1024;

/// The values of all settings. Clones share them until one is changed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Settings {
    /// By the name in the definition. A custom setting has a dot in its name, which is in lower case.
    changed: Arc<BTreeMap<String, String>>,
}

impl Settings {
    /// Applies the parameters of a startup message.
    pub(super) fn at_startup(parameters: &[(&str, &str)], warnings: &mut Vec<Error>) -> Result<Settings> {
        let mut settings = Settings::default();
        for (_, options) in parameters.iter().filter(|(name, _)| *name == "options") {
            settings.set_options(options)?;
        }
        for &(name, value) in parameters {
            match name {
                "user" => settings.store(USER, value),
                "database" | "options" => {}
                "replication" if matches!(value, "false" | "off" | "no" | "0") => {}
                "replication" => {
                    return Err(Error::new(
                        code::FEATURE_NOT_SUPPORTED,
                        "replication connections are not supported",
                    ));
                }
                _ if name.starts_with("_pq_.") => {}
                _ => match settings.set(name, value) {
                    // JDBC always sends the zone of its machine, and then follows the one that the server reports.
                    Err(error) if name.eq_ignore_ascii_case(TIME_ZONE) => {
                        let message = format!("{}, so this session uses UTC", error.message);
                        warnings.push(Error { code: code::WARNING, message, ..error });
                    }
                    result => result?,
                },
            }
        }
        settings.reset_transaction_modes();
        Ok(settings)
    }

    /// Applies arguments such as `-c name=value --name=value`, in which a backslash escapes a space.
    fn set_options(&mut self, options: &str) -> Result<()> {
        let mut letters = options.chars().peekable();
        let mut words = std::iter::from_fn(|| {
            while letters.next_if(char::is_ascii_whitespace).is_some() {}
            let mut word = String::new();
            while let Some(letter) = letters.next_if(|letter| !letter.is_ascii_whitespace()) {
                word.extend(if letter == '\\' { letters.next() } else { Some(letter) });
            }
            (!word.is_empty()).then_some(word)
        });
        while let Some(mut word) = words.next() {
            if word == "-c" {
                word.extend(words.next());
            }
            let assignment = word.strip_prefix("-c").or_else(|| word.strip_prefix("--"));
            let (name, value) = assignment.and_then(|text| text.split_once('=')).ok_or_else(|| {
                Error::new(
                    code::SYNTAX_ERROR,
                    format!("invalid argument \"{word}\" in options: write -c name=value"),
                )
            })?;
            self.set(&name.replace('-', "_"), value)?;
        }
        Ok(())
    }

    /// Returns the value of a setting, whose name may have any letter case.
    pub fn get(&self, name: &str) -> Option<&str> {
        match definitions::find(name) {
            Some(definition) => Some(self.stored(definition.name).unwrap_or(definition.default)),
            None => self.stored(&name.to_ascii_lowercase()),
        }
    }

    /// Returns the name, value and description of each setting. Custom settings come last, and have no description.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str, &'static str)> {
        let custom = self.changed.iter().filter(|(name, _)| is_custom(name));
        DEFINITIONS
            .iter()
            .map(|known| (known.name, self.stored(known.name).unwrap_or(known.default), known.description))
            .chain(custom.map(|(name, value)| (name.as_str(), value.as_str(), "")))
    }

    /// Changes a setting, unless it is unknown or the server cannot honour the value.
    pub fn set(&mut self, name: &str, value: &str) -> Result<()> {
        let replaced = self.stored(name).map_or(0, |old| entry_bytes(name, old));
        if self.bytes() - replaced + entry_bytes(name, value) > MAX_BYTES {
            let message = format!("the settings of a session can have at most {MAX_BYTES} bytes");
            return Err(Error::new(code::PROGRAM_LIMIT_EXCEEDED, message));
        }
        match definitions::find(name) {
            Some(known) => {
                self.store(known.name, &known.normalize(value, self.get(name).unwrap_or_default())?)
            }
            None if name.contains('.') => self.store(&name.to_ascii_lowercase(), value),
            None => return Err(unknown(name)),
        }
        Ok(())
    }

    /// Whether the option `ONLINE` is the default of this session.
    pub fn replaces_online(&self) -> bool {
        self.stored(definitions::ONLINE) == Some("on")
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

    pub(super) fn is_read_only(&self) -> bool {
        self.stored(READ_ONLY) == Some("on")
    }

    /// Resets all but the modes of the transaction. As in PostgreSQL, a custom setting remains, with an empty value.
    pub(super) fn reset_to(&mut self, initial: &Settings) {
        let before = std::mem::replace(self, initial.clone());
        self.copy_transaction_modes(&before);
        for name in before.changed.keys().filter(|name| is_custom(name) && initial.stored(name).is_none()) {
            self.store(name, "");
        }
    }

    /// Gives the modes the values with which a transaction starts.
    pub(super) fn reset_transaction_modes(&mut self) {
        for (mode, default) in TRANSACTION_MODES {
            self.replace(mode, self.changed.get(default).cloned());
        }
    }

    pub(super) fn copy_transaction_modes(&mut self, from: &Settings) {
        for (mode, _) in TRANSACTION_MODES {
            self.replace(mode, from.changed.get(mode).cloned());
        }
    }

    /// Whether both use the same memory.
    pub(super) fn is_shared_with(&self, other: &Settings) -> bool {
        Arc::ptr_eq(&self.changed, &other.changed)
    }

    pub(super) fn bytes(&self) -> usize {
        self.changed.iter().map(|(name, value)| entry_bytes(name, value)).sum()
    }

    fn timeout(&self, name: &str) -> Option<Duration> {
        let milliseconds = definitions::milliseconds(self.stored(name)?)?;
        (milliseconds > 0).then(|| Duration::from_millis(milliseconds.into()))
    }

    fn stored(&self, name: &str) -> Option<&str> {
        self.changed.get(name).map(String::as_str)
    }

    fn store(&mut self, name: &str, value: &str) {
        self.replace(name, Some(value.to_owned()));
    }

    fn replace(&mut self, name: &str, value: Option<String>) {
        if self.changed.get(name) != value.as_ref() {
            let changed = Arc::make_mut(&mut self.changed);
            changed.remove(name);
            changed.extend(value.map(|value| (name.to_owned(), value)));
        }
    }
}

fn is_custom(name: &str) -> bool {
    name.contains('.') && definitions::find(name).is_none()
}

fn entry_bytes(name: &str, value: &str) -> usize {
    size_of::<(String, String)>() + name.len() + value.len()
}

pub(super) fn unknown(name: &str) -> Error {
    Error::new(code::UNDEFINED_OBJECT, format!("unrecognized configuration parameter \"{name}\""))
        .with_hint("SHOW ALL lists the settings of this server.")
}
