//! The calls with which strict mode gives an operation PostgreSQL's meaning. Statements cannot name them.

use super::arguments::{ANY, BOOLEAN, JSON, TEXT, array, join, values};
use super::postgres_text::POSTGRES_TEXT;
use crate::expressions::function_entry::{Function, Outcome};
use crate::values::Value;
use crate::values::declared::{ColumnType, Scalar};
use hstreamdb_proto::sql_error::Fault;

/// Reads a string literal as the type of an undeclared value. The arguments are that value and the literal.
pub(crate) static LITERAL_FOR: Function = Function::new("LITERAL FOR", &[ANY; 2], ANY, |of| {
    let scalar = match &of[0] {
        Value::Boolean(_) => Scalar::Boolean,
        Value::Float(_) => Scalar::Double,
        Value::Integer(_) | Value::Decimal(_) => Scalar::Numeric,
        _ => return Ok(of[1].clone()),
    };
    ColumnType::from(scalar).convert(of[1].clone())
})
.accepting_null();

/// Refuses a string with a fraction or an exponent before its cast to an integer.
pub(crate) static WHOLE_DIGITS: Function = Function::new("CAST", &[ANY], ANY, |of| match &of[0] {
    Value::Text(text) if text.contains(['.', 'e', 'E']) => Err(of[0].type_error("an integer")),
    other => Ok(other.clone()),
});

/// `ARRAY_REMOVE(array, NULL)`
pub(crate) static WITHOUT_NULLS: Function = Function::new("WITHOUT NULLS", &[JSON], JSON, |of| {
    array(of[0].elements()?.into_iter().filter(|element| *element != "null"))
});

/// Like [`POSTGRES_TEXT`], in the form that PostgreSQL prints: `t` for TRUE, and `{1,2}` for an array.
pub(crate) static PRINTED: Function =
    Function::new("PRINTED", &[ANY, BOOLEAN], TEXT, |of| printed(&of[0], &of[1]));

/// Reverses the sign in a zone such as `+02:00` or `UTC+2`, which PostgreSQL counts westwards.
pub(crate) static POSIX_ZONE: Function = Function::new("POSIX ZONE", &[ANY], ANY, |of| {
    let Value::Text(zone) = &of[0] else { return Ok(of[0].clone()) };
    let reversed = [('+', '-'), ('-', '+')].into_iter().find_map(|(sign, opposite)| {
        let (name, offset) = zone.split_once(sign)?;
        ["", "UTC", "GMT"]
            .iter()
            .any(|known| known.eq_ignore_ascii_case(name))
            .then(|| format!("{name}{opposite}{offset}"))
    });
    Ok(reversed.map_or_else(|| of[0].clone(), Value::text))
});

fn is_array(value: &Value<'_>) -> bool {
    matches!(value, Value::Json(json) if json.starts_with('['))
}

fn printed(value: &Value<'_>, shows_zone: &Value<'_>) -> Outcome<'static> {
    let element = |element: &Value<'_>| {
        if element.is_null() {
            return Ok("NULL".to_owned());
        }
        let text = printed(element, shows_zone)?.to_text().into_owned();
        let is_special = |c: char| c.is_ascii_whitespace() || "{},\"\\".contains(c);
        let needs_quotes = text.is_empty() || text.eq_ignore_ascii_case("NULL") || text.contains(is_special);
        Ok(match needs_quotes && !is_array(element) {
            true => format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\"")),
            false => text,
        })
    };
    match value {
        Value::Boolean(truth) => Ok(Value::text(if *truth { "t" } else { "f" })),
        _ if is_array(value) => {
            let elements = values(value)?.iter().map(element).collect::<Result<Vec<_>, Fault>>()?;
            Ok(Value::text(format!("{{{}}}", join(elements, ",")?)))
        }
        _ => POSTGRES_TEXT.run(&[value.borrowed(), shows_zone.borrowed()]).map(Value::into_owned),
    }
}
