//! A statement before and after it is parsed.

use super::settings::Settings;
use crate::cluster::NodeId;
use crate::cluster::ownership::Ownership;
use crate::error::{Class, Result, ServerError};
use hstream_query::engine::feature::SESSION_ZONES;
use hstream_query::engine::{Context, Outline, ServerOptions, SessionRules, TypedParameters};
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

/// Everything about a parsed statement but its action.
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
    /// Whether a new sink has got the option `keep_position` as a default.
    pub keeps_position: bool,
}

impl Parsed {
    /// The statement as it was given, to parse it again after its table has changed.
    pub(crate) fn request(&self) -> SqlText<'_> {
        let Parsed { text, namespace, settings, context, .. } = self;
        let typed_parameters = context.typed_parameters.as_ref();
        SqlText { text, parameters: &context.parameters, typed_parameters, namespace, settings: *settings }
    }

    /// Whether the statement succeeds without an effect if its resource exists.
    pub(crate) fn accepts_existing(&self) -> bool {
        self.options.if_not_exists.unwrap_or(self.settings.if_not_exists) && !self.outline.replaces
    }

    /// Whether only the default accepts an existing resource, and needs an equal one.
    pub(crate) fn refuses_differences(&self) -> bool {
        self.settings.refuses_differences && self.options.if_not_exists.is_none()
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
