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
    /// Checks that `caller` has the rights to this connector's streams. Viewing, pausing or deleting the
    /// connector requires them.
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

    /// Checks that `caller` may configure the connector and run its program. An included connector needs the right
    /// `connectors` in addition to the rights to its streams.
    ///
    /// # Errors
    /// As [`Definition::check_rights`].
    pub(super) fn check_use(&self, caller: &Principal) -> Result<()> {
        self.check_type(caller)?;
        self.check_rights(caller)
    }

    fn check_type(&self, caller: &Principal) -> Result<()> {
        if !self.is_included() || caller.rights().allow_connectors() {
            return Ok(());
        }
        let token = caller.name();
        let kind = self.kind;
        let name = self.type_name();
        let text =
            format!("{token} may not use the included {kind} {name:?}, which needs the right \"connectors\"");
        Err(ServerError::new(Class::PermissionDenied, text))
    }

    /// Like [`Definition::check_use`], for a configuration without a name. A default prefix could then be any.
    /// The sink of a view is checked as if it had the view's name.
    ///
    /// # Errors
    /// As [`Definition::check_rights`].
    pub(super) fn check_rights_unnamed(&self, caller: &Principal) -> Result<()> {
        self.check_type(caller)?;
        let mut settings = self.valid_settings()?;
        if let Some(view) = &settings.view {
            settings.streams = vec![feed_name(view)];
        }
        if self.kind == ConnectorKind::Sink || self.has_setting("prefix") || settings.stream.is_some() {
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
            // A source without an exact stream may write to any stream with its prefix.
            ConnectorKind::Source => {
                vec![(
                    Right::Write,
                    settings.stream.map_or(StreamPattern::Beginning(settings.prefix), StreamPattern::One),
                )]
            }
            ConnectorKind::Sink => {
                let mirrored = self.mirrored.clone().map(|source| {
                    source.stream.map_or(StreamPattern::Beginning(source.prefix), StreamPattern::One)
                });
                let streams = settings.streams.into_iter().map(StreamPattern::One);
                streams.chain(mirrored).map(|names| (Right::Read, names)).collect()
            }
        };
        for (right, names) in moved.into_iter().chain(errors) {
            caller.check_all(right, &names)?;
            caller.check_all(Right::Manage, &names)?;
        }
        Ok(())
    }

    /// Returns the name of the token whose rights the connector runs with, unless it depends on no token.
    pub fn owner(&self) -> Option<&str> {
        self.maker.as_deref()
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
        let remedy = "give the right to the token, or choose another one with ALTER CONNECTOR … OWNER TO";
        tokens.check_maker(self.maker.as_deref(), remedy, |maker| self.check_use(maker))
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
    fn included_connector_needs_its_right_and_rights_to_its_one_stream() {
        let mut source = connector(ConnectorKind::Source, r#"{"stream": "orders", "config": {}}"#);
        let caller = |rights| tokens(rights).accept(Some("secret")).unwrap();
        let (streams, both) = ("write:orders manage:orders", "write:orders manage:orders connectors");
        assert_eq!(source.check_use(&caller(streams)), Ok(()), "a registered program needs no new right");
        source.target = crate::registry::included_name("postgresql");
        for (rights, allowed) in
            [(streams, false), (both, true), ("all", true), ("write:lake_* manage:lake_* connectors", false)]
        {
            assert_eq!(source.check_use(&caller(rights)).is_ok(), allowed, "{rights}");
            assert_eq!(source.check_rights_unnamed(&caller(rights)).is_ok(), allowed, "{rights}");
        }
        source.belongs_to(&caller(both));
        assert_eq!(source.check_maker(&tokens(both)), Ok(()));
        assert!(source.check_maker(&tokens(streams)).unwrap_err().contains("needs the right \"connectors\""));
        assert_eq!(source.check_rights(&caller(streams)), Ok(()), "the token can still see the failure");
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
