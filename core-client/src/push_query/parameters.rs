//! [`Parameters`]: the values for the placeholders of a statement.

use crate::error::{Error, ErrorKind, Result};
use hstreamdb_proto::label::SqlValue;
use serde_json::Value as Json;
use std::fmt;

/// The values for the placeholders of a statement. The default has none.
///
/// The server binds the values. They never become part of the statement's text, so they need no quoting.
///
/// ```
/// use hstreamdb::{Parameters, SqlValue};
///
/// // For `WHERE city = $1 AND n > $2`, or `WHERE city = ? AND n > ?`.
/// let by_position = Parameters::positional([SqlValue::from("Ulm"), SqlValue::from(5)]);
/// // For `WHERE city = $city`, or `WHERE city = :city`.
/// let by_name = Parameters::named([("city", "Ulm")]);
/// ```
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Parameters {
    /// A JSON array or object with type labels. Empty if there are no values.
    json: String,
}

impl Parameters {
    /// Creates values for `$1`, `$2` and so on, or for `?`.
    pub fn positional(values: impl IntoIterator<Item = impl Into<SqlValue>>) -> Self {
        Parameters::of(
            values.into_iter().map(|value| value.into().to_labelled()).collect::<Json>().to_string(),
        )
    }

    /// Creates values for `$name` or `:name`. The names have no prefix.
    pub fn named(values: impl IntoIterator<Item = (impl Into<String>, impl Into<SqlValue>)>) -> Self {
        let fields = values.into_iter().map(|(name, value)| (name.into(), value.into().to_labelled()));
        Parameters::of(Json::Object(fields.collect()).to_string())
    }

    /// Parses a JSON array of positional values, or an object of named values. A value can have a type label, such
    /// as `{"$timestamp": "2026-01-01T00:00:00Z"}`.
    ///
    /// # Errors
    /// `InvalidArgument` for any other text.
    pub fn from_json(text: &str) -> Result<Self> {
        let reason = match serde_json::from_str(text) {
            // Keep the text, because parsing rounds long numbers.
            Ok(Json::Array(values)) if !values.is_empty() => return Ok(Parameters::of(text.to_owned())),
            Ok(Json::Object(values)) if !values.is_empty() => return Ok(Parameters::of(text.to_owned())),
            Ok(Json::Array(_) | Json::Object(_)) => return Ok(Parameters::default()),
            Ok(_) => "the parameters must be a JSON array or object".to_owned(),
            Err(error) => format!("the parameters are not JSON: {error}"),
        };
        Err(Error::new(ErrorKind::InvalidArgument, "query").with_message(reason))
    }

    fn of(json: String) -> Self {
        if json == "[]" || json == "{}" { Parameters::default() } else { Parameters { json } }
    }

    /// Returns whether there are no values.
    pub fn is_empty(&self) -> bool {
        self.json.is_empty()
    }

    pub(super) fn json(&self) -> &str {
        &self.json
    }

    /// Refuses the values for a server that cannot bind them.
    pub(super) fn refuse_unless_empty(&self) -> Result<()> {
        if self.is_empty() {
            return Ok(());
        }
        Err(Error::new(ErrorKind::Unimplemented, "query")
            .with_message("this server cannot bind parameters; upgrade all nodes of the cluster"))
    }
}

/// Omits the values, to keep user data out of logs.
impl fmt::Debug for Parameters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Parameters").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_keep_their_types_and_can_be_empty() {
        let values =
            Parameters::positional([SqlValue::from(i64::MAX), 2.0.into(), "a'b".into(), SqlValue::Null]);
        assert_eq!(
            values.json(),
            r#"[{"$numberLong":"9223372036854775807"},{"$numberDouble":"2.0"},"a'b",null]"#
        );
        assert_eq!(Parameters::named([("a", true)]).json(), r#"{"a":true}"#);
        assert!(
            Parameters::positional([0; 0]).is_empty() && Parameters::from_json("{ }").unwrap().is_empty()
        );
        for text in ["1", "[1"] {
            assert_eq!(Parameters::from_json(text).unwrap_err().kind(), ErrorKind::InvalidArgument);
        }
    }
}
