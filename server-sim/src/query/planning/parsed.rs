//! A statement before and after it is parsed, and its text for a definition or another node.

use super::settings::Settings;
use crate::cluster::NodeId;
use crate::cluster::ownership::Ownership;
use crate::error::{Class, Result, ServerError};
use hstream_query::engine::Context;
use hstream_query::internal::feature::SESSION_ZONES;
use hstream_query::internal::{Outline, ServerOptions, SessionRules, StatePolicy, TypedParameters};
use hstreamdb_proto::parse::sql::with_option;
use hstreamdb_proto::sql_error::SqlState;
use std::sync::Arc;

/// A statement as a client sent it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SqlText<'a> {
    pub text: &'a str,
    /// As in [`Context::parameters`].
    pub parameters: &'a str,
    pub typed_parameters: Option<&'a TypedParameters>,
    /// Prefix for the stream names in the statement.
    pub namespace: &'a str,
    pub settings: Settings,
}

impl<'a> SqlText<'a> {
    /// A statement without parameters and without a namespace.
    pub(crate) fn new(text: &'a str, settings: Settings) -> SqlText<'a> {
        SqlText { text, parameters: "", typed_parameters: None, namespace: "", settings }
    }

    /// Continues the statement of a session that has these parameters and rules, such as on the owner of its table.
    pub(crate) fn in_session(self, (typed, rules): &'a (TypedParameters, SessionRules)) -> SqlText<'a> {
        let settings = Settings { session: *rules, ..self.settings };
        SqlText { parameters: "", typed_parameters: Some(typed), settings, ..self }
    }
}

/// Everything about a parsed statement but its command.
#[derive(Debug, Clone)]
pub(crate) struct Parsed {
    pub text: Arc<str>,
    /// The text without the options for the server. The engine parses it, and a definition stores it.
    pub plain_text: Arc<str>,
    pub namespace: String,
    pub settings: Settings,
    pub outline: Arc<Outline>,
    /// The options of the text, and the defaults that apply to it.
    pub options: ServerOptions,
    pub context: Context,
    /// Whether the readers of an altered stream are refreshed afterwards.
    pub refreshes_readers: bool,
}

impl Parsed {
    /// The statement as it was given, to parse it again after its table has changed.
    pub(crate) fn request(&self) -> SqlText<'_> {
        let Parsed { text, namespace, settings, context, .. } = self;
        let typed_parameters = context.typed_parameters.as_ref();
        SqlText { text, parameters: &context.parameters, typed_parameters, namespace, settings: *settings }
    }

    /// The text with its defaults as options. It means the same without the settings.
    pub(crate) fn rendered(&self) -> String {
        rendered(&self.text, self.outline.options, self.options)
    }

    /// Whether the statement succeeds without an effect if its resource exists.
    pub(crate) fn accepts_existing(&self) -> bool {
        self.options.if_not_exists.unwrap_or(self.settings.if_not_exists) && !self.outline.replaces
    }

    /// The parameters for another node.
    ///
    /// # Errors
    /// That node would ignore the time zone of the session.
    pub(crate) fn parameters_for(&self, owner: NodeId, ownership: &Ownership) -> Result<String> {
        let Context { parameters, typed_parameters, .. } = &self.context;
        let rules = self.settings.session;
        if !rules.zone.is_utc()
            && let Err(shortfall) = ownership.check_features(&[SESSION_ZONES.0.to_owned()].into())
            && shortfall.nodes.contains(&owner)
        {
            let text = format!(
                "the statement was not run, because it needs {shortfall}; until then, SET TIME ZONE 'UTC'"
            );
            return Err(ServerError::new(Class::InvalidSqlStatement, text).with_state(SqlState::Unsupported));
        }
        Ok(typed_parameters.as_ref().map_or_else(|| parameters.clone(), |typed| typed.encode(rules)))
    }
}

/// Ends a text with those of `all` options that are not `written`. Its tokens keep their positions.
pub(super) fn rendered(text: &str, written: ServerOptions, all: ServerOptions) -> String {
    let word = |is_set| if is_set { "TRUE" } else { "FALSE" };
    let defaults = [
        ("STRICT", all.strict.xor(written.strict).map(word)),
        ("WAIT", all.wait.xor(written.wait).map(word)),
        ("STATE", all.state.xor(written.state).map(StatePolicy::name)),
        ("CASCADE", all.cascade.xor(written.cascade).map(word)),
        ("HOLD_RECORDS", all.holds_records.xor(written.holds_records).map(word)),
        ("DURATION", all.keeps_records.xor(written.keeps_records).map(|_| "UNLIMITED")),
        ("SKIP_ERRORS", all.skip_errors.xor(written.skip_errors).map(word)),
        ("ONLINE", all.online.xor(written.online).map(word)),
    ];
    let defaults = defaults.into_iter().filter_map(|(name, value)| Some((name, value?)));
    defaults.fold(text.to_owned(), |text, (name, value)| with_option(&text, name, value))
}
