//! The output of an admin command and its JSON encoding.

use serde_json::json;

/// The output of a command that ran.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum CommandOutput {
    /// A table with column headers.
    Table { headers: Vec<String>, rows: Vec<Vec<String>> },
    /// A plain-text message.
    Plain(String),
    /// An error message.
    Error(String),
}

impl CommandOutput {
    pub(super) fn ok() -> Self {
        CommandOutput::Plain("OK".to_owned())
    }

    pub(super) fn not_found() -> Self {
        CommandOutput::Plain("Not Found".to_owned())
    }

    pub(super) fn table<const N: usize>(
        headers: [&str; N],
        rows: impl IntoIterator<Item = [String; N]>,
    ) -> Self {
        CommandOutput::Table {
            headers: headers.map(str::to_owned).to_vec(),
            rows: rows.into_iter().map(Vec::from).collect(),
        }
    }

    pub(super) fn to_json(&self) -> String {
        let answer = match self {
            CommandOutput::Table { headers, rows } => {
                json!({ "type": "table", "content": { "headers": headers, "rows": rows } })
            }
            CommandOutput::Plain(text) => json!({ "type": "plain", "content": text }),
            CommandOutput::Error(text) => json!({ "type": "error", "content": text }),
        };
        answer.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_are_json_with_a_type_and_a_content() {
        let table = CommandOutput::table(["a", "b"], [["1".to_owned(), "\"2\"".to_owned()]]);
        assert_eq!(
            table.to_json(),
            r#"{"content":{"headers":["a","b"],"rows":[["1","\"2\""]]},"type":"table"}"#
        );
        assert_eq!(CommandOutput::ok().to_json(), r#"{"content":"OK","type":"plain"}"#);
        assert_eq!(CommandOutput::Error("no".into()).to_json(), r#"{"content":"no","type":"error"}"#);
    }
}
