//! Reads type labels from the tokens of a record, and from the values that remember theirs.

use hstreamdb::{
    SqlValue,
    bindings::{
        Converted, FieldPath, Token,
        label::{Label, name},
    },
};
use pyo3::{
    intern,
    prelude::*,
    sync::PyOnceLock,
    types::{PyDateTime, PyDelta, PyString, PyType},
};
use serde_json::{Map, Value as Json};

/// The remaining tokens of a record.
pub type Tokens<'t, 'a> = std::slice::Iter<'t, Token<'a>>;

/// Consumes the next value and returns it, if it is a type label.
pub fn take(tokens: &mut Tokens<'_, '_>) -> Option<SqlValue> {
    let (value, rest) = match tokens.as_slice() {
        [Token::Object(1), Token::Name(label), Token::Text(text), rest @ ..] => (parse(label, text)?, rest),
        [Token::Object(1), Token::Name(name::BINARY), Token::Object(count), rest @ ..] => {
            let (fields, rest) = rest.split_at_checked(2 * count)?;
            let fields = fields.chunks(2).map(|field| match field {
                [Token::Name(name), Token::Text(text)] => Some(((*name).to_owned(), Json::from(*text))),
                _ => None,
            });
            (of_field(name::BINARY, Json::Object(fields.collect::<Option<_>>()?))?, rest)
        }
        _ => return None,
    };
    *tokens = rest.iter();
    Some(value)
}

/// Returns the value of the object `{label: text}`. The frequent labels need no JSON value for that.
fn parse(label: &str, text: &str) -> Option<SqlValue> {
    let frequent = match Label::of_text(label, text)? {
        Label::Integer(number) => Some(SqlValue::Integer(number)),
        Label::Decimal(digits) => Some(SqlValue::Decimal(digits.to_owned())),
        Label::Timestamp(text) => text.parse().ok().map(SqlValue::Timestamp),
        _ => None,
    };
    frequent.or_else(|| of_field(label, text.into()))
}

fn of_field(name: &str, value: Json) -> Option<SqlValue> {
    SqlValue::from_label(&Map::from_iter([(name.to_owned(), value)]))
}

/// Wraps the nearest Python value for `stored`, so that it is written as `stored` again. See `hstreamdb._labelled`.
pub fn remember<'py>(nearest: &Bound<'py, PyAny>, stored: &SqlValue) -> PyResult<Bound<'py, PyAny>> {
    static REMEMBER: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    let label = stored.to_labelled();
    let label = label.as_object().and_then(|label| label.iter().next());
    let Some((name, Json::String(text))) = label else { return Ok(nearest.clone()) };
    REMEMBER.import(nearest.py(), "hstreamdb._labelled", "remember")?.call1((nearest, (name, text)))
}

/// Converts a value that differs from its base class: a result of [`remember`], or a missing time or a duration with
/// nanoseconds of pandas. Returns `None` for all other values.
pub fn exact_value(value: &Bound<'_, PyAny>) -> PyResult<Option<Converted>> {
    static LABELLED: PyOnceLock<Py<PyType>> = PyOnceLock::new();
    let py = value.py();
    let class = value.get_type();
    if class.is_subclass(LABELLED.import(py, "hstreamdb._labelled", "Labelled")?)? {
        let label: Option<(String, String)> = value.getattr(intern!(py, "_label"))?.extract()?;
        return Ok(label.and_then(|(label, text)| parse(&label, &text)).map(Ok));
    }
    if value.is_instance_of::<PyString>() {
        return Ok(None);
    }
    // `NaT` is the only `datetime` that differs from itself.
    if value.is_instance_of::<PyDateTime>() && !value.eq(value)? {
        return Ok(Some(Ok(SqlValue::Null)));
    }
    if value.is_instance_of::<PyDelta>()
        && !class.is(py.get_type::<PyDelta>())
        && let Some(nanos) = value.getattr_opt(intern!(py, "nanoseconds"))?
        && nanos.is_truthy()?
    {
        let reason = "an INTERVAL has no nanoseconds; round the duration to microseconds";
        return Ok(Some(Err((FieldPath::default(), reason.to_owned()))));
    }
    Ok(None)
}
