//! The parsed response to an admin command.

use crate::error::{Error, ErrorKind};
use serde::Deserialize;
use std::str::FromStr;

/// The response to [`admin_command`](crate::Client::admin_command). Parse it from the JSON text with [`str::parse`].
///
/// ```
/// use hstreamdb::admin::AdminAnswer;
/// let answer: AdminAnswer = r#"{"type":"plain","content":"OK"}"#.parse()?;
/// assert_eq!(answer, AdminAnswer::Plain("OK".into()));
/// # Ok::<(), hstreamdb::Error>(())
/// ```
#[non_exhaustive]
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(tag = "type", content = "content", rename_all = "lowercase")]
pub enum AdminAnswer {
    /// A table of strings.
    Table {
        /// The column names.
        headers: Vec<String>,
        /// The rows, each with one string per column.
        rows: Vec<Vec<String>>,
    },
    /// A plain message.
    Plain(String),
    /// An error message.
    Error(String),
}

impl FromStr for AdminAnswer {
    type Err = Error;

    /// # Errors
    /// `Codec` if the text is not a valid response.
    fn from_str(text: &str) -> Result<Self, Error> {
        serde_json::from_str(text).map_err(|error| {
            Error::new(ErrorKind::Codec, "read admin answer")
                .with_message(format!("the text is not an admin command response: {error}"))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn admin_answer_parses_tables_and_errors() {
        let table = r#"{"content":{"headers":["a"],"rows":[["1"],["2"]]},"type":"table"}"#;
        let rows = vec![vec!["1".to_owned()], vec!["2".to_owned()]];
        assert_eq!(
            table.parse::<AdminAnswer>().unwrap(),
            AdminAnswer::Table { headers: vec!["a".into()], rows }
        );
        let error = r#"{"type":"error","content":"no"}"#;
        assert_eq!(error.parse::<AdminAnswer>().unwrap(), AdminAnswer::Error("no".into()));
        for text in ["", "{}", r#"{"type":"song","content":""}"#, r#"{"type":"plain"}"#] {
            assert_eq!(text.parse::<AdminAnswer>().unwrap_err().kind(), ErrorKind::Codec, "{text}");
        }
    }
}
