//! [`Parameters`]: the values for the placeholders of a statement.

use crate::error::{Error, ErrorKind, Result};
use crate::value::Value;
use hstreamdb_proto::label::SqlValue;
use serde::Serialize;
use serde_json::{Map, Value as Json};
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

    /// Internal. Adds the same parameters, in which each time without a zone is a string instead of an instant. The
    /// server uses that string where the parameter meets a stored time without a zone.
    #[doc(hidden)]
    #[must_use]
    pub fn with_wall_clock(self, wall_clock: &Parameters) -> Self {
        let mut values = self.by_name();
        let mut times = wall_clock.by_name();
        times.retain(|name, time| values.get(name) != Some(time));
        if times.is_empty() {
            return self;
        }
        values.insert("@wall_clock".to_owned(), Json::Object(times));
        Parameters::of(Json::Object(values).to_string())
    }

    fn by_name(&self) -> Map<String, Json> {
        match serde_json::from_str(&self.json) {
            Ok(Json::Array(values)) => (1_usize..).map(|number| number.to_string()).zip(values).collect(),
            Ok(Json::Object(values)) => values,
            _ => Map::new(),
        }
    }

    fn of(json: String) -> Self {
        if json == "[]" || json == "{}" { Parameters::default() } else { Parameters { json } }
    }

    /// Returns whether there are no values.
    pub fn is_empty(&self) -> bool {
        self.json.is_empty()
    }

    pub(crate) fn json(&self) -> &str {
        &self.json
    }

    /// Refuses the values for a server that cannot bind them.
    pub(crate) fn refuse_unless_empty(&self) -> Result<()> {
        if self.is_empty() {
            return Ok(());
        }
        Err(Error::new(ErrorKind::Unimplemented, "query")
            .with_message("this server cannot bind parameters; write the values into the statement"))
    }
}

/// The values that [`Client::execute`](crate::Client::execute) takes: `()` for none, a tuple or a slice for `$1` and
/// `?`, a serde struct or map for `$name` and `:name`, or [`Parameters`].
pub trait IntoParameters {
    /// Converts the values.
    ///
    /// # Errors
    /// As for [`Parameters::from_serialize`].
    fn into_parameters(self) -> Result<Parameters>;
}

impl<T: Serialize> IntoParameters for T {
    fn into_parameters(self) -> Result<Parameters> {
        let is_unit = size_of::<T>() == 0 && serde_json::to_value(&self).is_ok_and(|value| value.is_null());
        if is_unit { Ok(Parameters::default()) } else { Parameters::from_serialize(&self) }
    }
}

impl IntoParameters for Parameters {
    fn into_parameters(self) -> Result<Parameters> {
        Ok(self)
    }
}

impl IntoParameters for &Parameters {
    fn into_parameters(self) -> Result<Parameters> {
        Ok(self.clone())
    }
}

/// Converts the parameters to the argument of a [call by name](crate::Client::call).
impl From<Parameters> for Value {
    fn from(parameters: Parameters) -> Value {
        if parameters.is_empty() { Value::Null } else { Value::Text(parameters.json) }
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
    fn only_times_without_a_zone_get_a_second_form() {
        let given = Parameters::from_json(r#"[7, {"$timestamp": "2026-01-01T17:00:00Z"}]"#).unwrap();
        assert_eq!(given.clone().with_wall_clock(&given), given);
        let both = given.with_wall_clock(&Parameters::from_json(r#"[7, "2026-01-01T12:00:00"]"#).unwrap());
        assert_eq!(
            both.json(),
            r#"{"1":7,"2":{"$timestamp":"2026-01-01T17:00:00Z"},"@wall_clock":{"2":"2026-01-01T12:00:00"}}"#
        );
    }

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
