//! Access control for connectors.
//!
//! A connector runs with the rights of the token that created it or last changed its configuration.
//! The rights are checked on create and alter, before each run, and during a run whenever the
//! tokens change.

use super::definition::Definition;
use super::registry::ConnectorKind;
use super::settings::Settings;
use super::view_feed::feed_name;
use hstream_streams::auth::{Principal, Right, StreamPattern, Tokens};
use hstream_streams::error::{Class, Result, ServerError};

impl Definition {
    /// Checks that `caller` has all the rights that this connector needs. Viewing or changing the
    /// connector requires the same rights.
    ///
    /// # Errors
    /// [`Class::PermissionDenied`], or [`Class::ConnectorCheckFailed`] for settings of another
    /// release.
    pub fn check_rights(&self, caller: &Principal) -> Result<()> {
        if caller.rights().are_all() {
            return Ok(());
        }
        self.check_moves(caller, self.valid_settings()?)
    }

    /// Like [`Definition::check_rights`], for a configuration without a name. A default prefix could then be any.
    /// The sink of a view is checked as if it had the view's name.
    ///
    /// # Errors
    /// As [`Definition::check_rights`].
    pub(super) fn check_rights_unnamed(&self, caller: &Principal) -> Result<()> {
        let mut settings = self.valid_settings()?;
        if let Some(view) = &settings.view {
            settings.streams = vec![feed_name(view)];
        }
        if self.kind == ConnectorKind::Sink || self.has_setting("prefix") {
            return self.check_moves(caller, settings);
        }
        settings.prefix.clear();
        match [Right::Write, Right::Manage]
            .into_iter()
            .find(|right| !caller.rights().allow_everywhere(*right))
        {
            Some(right) => {
                Err(caller.refused(right, "all streams, which a source without \"prefix\" and name needs"))
            }
            None => self.check_moves(caller, settings),
        }
    }

    fn valid_settings(&self) -> Result<Settings> {
        self.settings().map_err(|why| ServerError::new(Class::ConnectorCheckFailed, why))
    }

    fn check_moves(&self, caller: &Principal, settings: Settings) -> Result<()> {
        let errors = settings.error_stream.map(StreamPattern::One).map(|names| (Right::Write, names));
        let moved: Vec<_> = match self.kind {
            // A source may write to any stream with its prefix.
            ConnectorKind::Source => vec![(Right::Write, StreamPattern::Beginning(settings.prefix))],
            ConnectorKind::Sink => {
                settings.streams.into_iter().map(|name| (Right::Read, StreamPattern::One(name))).collect()
            }
        };
        for (right, names) in moved.into_iter().chain(errors) {
            caller.check_all(right, &names)?;
            caller.check_all(Right::Manage, &names)?;
        }
        Ok(())
    }

    /// Makes the connector run with the rights of `caller`.
    pub(super) fn belongs_to(&mut self, caller: &Principal) {
        self.maker = caller.as_maker();
    }

    /// Checks that the connector's token still has the necessary rights.
    ///
    /// # Errors
    /// A sentence with the reason and the remedy.
    pub(super) fn check_maker(&self, tokens: &Tokens) -> Result<(), String> {
        let remedy = "give the right to the token, or change the connector's configuration with another one";
        tokens.check_maker(self.maker.as_deref(), remedy, |maker| self.check_rights(maker))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::Config;

    fn connector(kind: ConnectorKind, config: &str) -> Definition {
        let mut definition = Definition::new("lake".into(), kind, "t".into(), 0);
        definition.config = Config::read(kind, config).unwrap();
        definition
    }

    fn tokens(rights: &str) -> Tokens {
        Tokens::new([format!("secret name=app {rights}")])
    }

    #[test]
    fn connector_requires_rights_to_the_streams_it_reads_and_writes() {
        let sink =
            connector(ConnectorKind::Sink, r#"{"stream": "orders", "error_stream": "failed", "config": {}}"#);
        let source = connector(ConnectorKind::Source, r#"{"prefix": "crm_", "config": {}}"#);
        let own = connector(ConnectorKind::Source, "{}");
        for (connector, rights, allowed) in [
            (&sink, "read manage write:failed", true),
            (&sink, "read:orders manage:orders,failed write:failed", true),
            (&sink, "read:orders manage:orders", false),
            (&sink, "read:orders write:failed", false),
            (&sink, "write manage", false),
            (&source, "write:crm_* manage:crm_*", true),
            (&source, "write:crm_people manage:crm_people", false),
            (&source, "write:crm_*", false),
            (&own, "write:lake_* manage:lake_*", true),
            (&own, "all", true),
        ] {
            let caller = tokens(rights).accept(Some("secret")).unwrap();
            assert_eq!(connector.check_rights(&caller).is_ok(), allowed, "{connector:?} {rights}");
        }
    }

    #[test]
    fn unnamed_source_needs_a_prefix_or_rights_to_all_streams() {
        let check = |config, rights| {
            let caller = tokens(rights).accept(Some("secret")).unwrap();
            connector(ConnectorKind::Source, config)
                .check_rights_unnamed(&caller)
                .map_err(|error| error.to_string())
        };
        assert!(check("{}", "write:lake_* manage:lake_*").unwrap_err().contains("prefix"));
        assert_eq!(check("{}", "write manage"), Ok(()));
        let prefixed = r#"{"prefix": "crm_", "config": {}}"#;
        assert_eq!(check(prefixed, "write:crm_* manage:crm_*"), Ok(()));
        assert!(check(prefixed, "write:lake_* manage:lake_*").is_err());
    }

    #[test]
    fn connector_runs_only_while_its_creator_has_the_rights() {
        let mut sink = connector(ConnectorKind::Sink, r#"{"stream": "orders"}"#);
        assert_eq!(sink.check_maker(&Tokens::default()), Ok(()), "earlier releases noted no maker");
        sink.belongs_to(&tokens("read manage").accept(Some("secret")).unwrap());
        assert_eq!(sink.check_maker(&tokens("read:orders manage:orders")), Ok(()));
        assert!(sink.check_maker(&tokens("read")).unwrap_err().contains("app may not manage orders"));
        assert!(sink.check_maker(&Tokens::default()).unwrap_err().contains("no token of that name"));
        sink.belongs_to(&Principal::anonymous());
        assert_eq!(sink.check_maker(&Tokens::default()), Ok(()));
    }
}
