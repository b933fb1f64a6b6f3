//! Writes options into the text of a statement. That text is stored or forwarded, and must mean the same on any node.
//!
//! Released nodes compare stored texts, so the order of the options and their spaces are part of the stored format.

use super::parsed::Parsed;
use hstream_query::engine::{ServerOptions, StatePolicy, quoted_name};
use hstreamdb_proto::parse::sql::with_option;

/// The defaults of a new query that its stored text must have.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Defaults {
    /// `START = EARLIEST`
    pub from_earliest: bool,
    /// `DURATION = UNLIMITED`
    pub keeps_records: bool,
    /// `IF_NOT_EXISTS = TRUE`
    pub if_not_exists: bool,
}

impl Parsed {
    /// The text with its defaults as options. It means the same without the settings.
    pub(crate) fn rendered(&self) -> String {
        let text = with_options(&self.text, [("keep_position", self.keeps_position.then_some("TRUE"))]);
        rendered(&text, self.outline.options, self.options)
    }

    /// The text of a new query with further defaults.
    pub(super) fn rendered_with(&self, defaults: Defaults) -> String {
        let text = if defaults.from_earliest { self.rendered() } else { self.text.to_string() };
        let options = [
            ("START", defaults.from_earliest.then_some("EARLIEST")),
            ("DURATION", defaults.keeps_records.then_some("UNLIMITED")),
            ("IF_NOT_EXISTS", defaults.if_not_exists.then_some("TRUE")),
        ];
        with_options(&text, options)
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
    with_options(text, defaults)
}

/// Returns the statement with which a cascade refreshes one query. `state` is the value of the option `STATE`.
pub(crate) fn refresh_statement(id: &str, state: Option<&str>, is_online: bool) -> String {
    let text = format!("REFRESH QUERY {};", quoted_name(id));
    with_options(&text, [("STATE", state), ("ONLINE", is_online.then_some("TRUE"))])
}

/// Adds the options that have a value, in order.
pub(super) fn with_options<const N: usize>(text: &str, options: [(&str, Option<&str>); N]) -> String {
    let mut text = text.to_owned();
    for (name, value) in options {
        if let Some(value) = value {
            text = with_option(&text, name, value);
        }
    }
    text
}
