//! The description of a call in the audit log.

use std::fmt::{self, Write as _};

/// Maximum number of characters that the log keeps of one value.
const MAX_VALUE_CHARS: usize = 1000;

/// A call that deletes or configures something. It must hold no token and no configuration of a connector.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Change {
    pub(super) operation: &'static str,
    pub(super) resource: String,
    parameters: Vec<(String, String)>,
    /// A statement that is logged only if the call succeeds.
    unchecked_sql: Option<String>,
}

impl Change {
    /// Describes an operation on the resource with this name, which is empty if there is none.
    pub(crate) fn new(operation: &'static str, resource: &str) -> Change {
        Change { operation, resource: shortened(resource), parameters: Vec::new(), unchecked_sql: None }
    }

    /// Adds a parameter.
    pub(crate) fn with(mut self, name: &str, value: impl fmt::Display) -> Change {
        self.parameters.push((name.to_owned(), shortened(&value.to_string())));
        self
    }

    /// Adds a parameter if it has a value.
    pub(crate) fn with_some(self, name: &str, value: Option<impl fmt::Display>) -> Change {
        match value {
            Some(value) => self.with(name, value),
            None => self,
        }
    }

    /// Adds a statement that has not been parsed. If the call refuses it, it may be one that configures a connector.
    pub(crate) fn with_unchecked_sql(self, sql: &str) -> Change {
        Change { unchecked_sql: Some(shortened(sql)), ..self }
    }

    /// Formats the parameters as `{name=value name="quoted value"}`, without control characters.
    pub(super) fn parameters(&self, has_succeeded: bool) -> String {
        let sql = self.unchecked_sql.as_ref().filter(|_| has_succeeded).map(|sql| ("sql", sql));
        let mut text = String::new();
        for (name, value) in self.parameters.iter().map(|(name, value)| (name.as_str(), value)).chain(sql) {
            let is_plain =
                !value.is_empty() && value.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
            // Writing to a string does not fail.
            let _ =
                if is_plain { write!(text, " {name}={value}") } else { write!(text, " {name}={value:?}") };
        }
        format!("{{{}}}", text.trim_start())
    }
}

fn shortened(text: &str) -> String {
    let mut chars = text.chars();
    let mut kept: String = chars.by_ref().take(MAX_VALUE_CHARS).collect();
    kept.extend(chars.next().map(|_| '…'));
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_cannot_end_the_line_or_pose_as_parameters() {
        let change =
            Change::new("x", "y").with("force", true).with("to", "a\n\u{1b}\u{2028}\" b=c}").with("id", "");
        assert_eq!(change.parameters(true), r#"{force=true to="a\n\u{1b}\u{2028}\" b=c}" id=""}"#);
    }

    #[test]
    fn long_values_are_cut() {
        let change = Change::new("x", &"é".repeat(MAX_VALUE_CHARS + 1));
        assert_eq!(change.resource, "é".repeat(MAX_VALUE_CHARS) + "…");
    }

    #[test]
    fn a_refused_statement_is_left_out() {
        let change = Change::new("x", "y").with_unchecked_sql("SELECT 1");
        assert_eq!([change.parameters(true), change.parameters(false)], [r#"{sql="SELECT 1"}"#, "{}"]);
    }
}
