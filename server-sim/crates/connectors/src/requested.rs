//! Completes the request for a new connector, and compares it with an existing one.

use super::definition::Definition;
use super::manager::Connectors;
use super::registry::ConnectorKind;
use super::settings::Config;
use std::collections::BTreeSet;

const KEEP_POSITION: &str = "keep_position";

impl Connectors {
    /// Returns the configuration with `keep_position`, if it is that of an included database sink and lacks it.
    pub fn with_kept_position(&self, kind: &str, target: &str, config: &str) -> Option<String> {
        let kind = kind.parse().ok().filter(|kind: &ConnectorKind| *kind == ConnectorKind::Sink)?;
        let sink = Definition::new(String::new(), kind, self.context.resolve_target(kind, target), 0);
        let mut config = Config::read_as(kind, true, config).ok().filter(|_| sink.has_tables())?;
        let is_given = config.ours.insert(KEEP_POSITION.to_owned(), true.into()).is_some();
        (!is_given).then(|| config.join().to_string())
    }
}

impl Definition {
    /// Lists the parts of a request that differ from this connector. Secrets are not compared, so that a caller cannot
    /// test guesses.
    pub fn differences(&self, kind: &str, target: &str, config: &str) -> BTreeSet<String> {
        if !kind.eq_ignore_ascii_case(self.kind.name()) || target != self.type_name() {
            return ["type".to_owned()].into();
        }
        let Ok(wanted) = Config::read_as(self.kind, self.is_included(), config) else {
            return ["config".to_owned()].into();
        };
        let secret_paths = self.secret_paths();
        let masked = |config: &Config| secret_paths.masked(&config.own);
        let mut names = BTreeSet::new();
        for (given, stored) in [(&masked(&wanted), &masked(&self.config)), (&wanted.ours, &self.config.ours)]
        {
            let others = given.iter().filter(|(name, value)| stored.get(*name) != Some(*value));
            names.extend(others.map(|(name, _)| name.clone()));
        }
        names
    }
}
