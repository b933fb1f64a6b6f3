//! Reads PostgreSQL's array literals with quotes, escapes and several levels, such as `'{a,"b c",NULL}'`.

use super::scope::Binder;
use crate::values::declared::{ColumnType, Scalar};
use crate::values::{Value, quoted};
use hstreamdb_proto::sql_error::Fault;

/// Converts a literal to a JSON array of strings, or of documents. Returns `None` if it is malformed.
pub(super) fn array_text(binder: &Binder<'_>, to: ColumnType, text: &str) -> Result<Option<String>, Fault> {
    let mut json = Ok(String::new());
    let is_complete = read(binder, text, to, &mut json) == Some("");
    json.map(|json| is_complete.then_some(json))
}

/// The array so far, or the reason why an element is refused.
type Output = Result<String, Fault>;

/// Converts one value, and returns the text after it.
fn read<'t>(binder: &Binder<'_>, text: &'t str, to: ColumnType, json: &mut Output) -> Option<&'t str> {
    let text = text.trim_ascii_start();
    let Some(element) = to.element() else { return read_element(binder, text, to.scalar, json) };
    let mut rest = text.strip_prefix('{')?.trim_ascii_start();
    json.as_mut().ok()?.push('[');
    if !rest.starts_with('}') {
        rest = read(binder, rest, element, json)?;
        while let Some(next) = rest.strip_prefix(',') {
            json.as_mut().ok()?.push(',');
            rest = read(binder, next, element, json)?;
        }
    }
    json.as_mut().ok()?.push(']');
    rest.strip_prefix('}').map(str::trim_ascii_start)
}

fn read_element<'t>(binder: &Binder<'_>, text: &'t str, to: Scalar, json: &mut Output) -> Option<&'t str> {
    let is_quoted = text.starts_with('"');
    let mut chars = text.char_indices().skip(is_quoted.into());
    // `kept` excludes the spaces after an element without quotes.
    let mut content = String::new();
    let mut kept = 0;
    let end = loop {
        let (offset, next) = chars.next()?;
        match (next, is_quoted) {
            ('"', true) => break offset + 1,
            (',' | '}', false) if offset > 0 => break offset,
            (',' | '}' | '{' | '"', false) => return None,
            ('\\', _) => content.push(chars.next()?.1),
            _ => content.push(next),
        }
        if is_quoted || !next.is_ascii_whitespace() {
            kept = content.len();
        }
    };
    match text[..end].trim_ascii_end().eq_ignore_ascii_case("NULL") {
        true => json.as_mut().ok()?.push_str("null"),
        false => match binder.scalar_text(to, &content[..kept]) {
            Ok(plain) if to == Scalar::Json => match Value::of_any_json(&plain) {
                Some(document) => document.write_json(json.as_mut().ok()?),
                None => *json = Err(Value::text(plain).type_error("JSON")),
            },
            Ok(plain) => json.as_mut().ok()?.push_str(&quoted(&plain)),
            Err(why) => *json = Err(why),
        },
    }
    Some(text[end..].trim_ascii_start())
}
