//! Reads PostgreSQL's array literals with quotes, escapes and several levels, such as `'{a,"b c",NULL}'`.

use super::scope::Binder;
use super::time_literal::{check_year, without_offset};
use crate::values::declared::{ColumnType, Scalar};
use crate::values::quoted;
use hstream_query::engine::SqlError;
use std::borrow::Cow;

impl Binder<'_> {
    /// In a PostgreSQL session, converts a literal for an array or a time to the text that casts read. Other text stays as it is.
    pub(super) fn literal_text<'t>(
        &self,
        at: usize,
        to: ColumnType,
        text: &'t str,
    ) -> Result<Cow<'t, str>, SqlError> {
        if !self.rules.session {
            return Ok(text.into());
        }
        check_year(to, text).map_err(|why| self.bind_error(at, &why))?;
        let mut json = String::new();
        Ok(match to.levels {
            0 => without_offset(to.scalar, text).into(),
            _ if read(text, to, &mut json) == Some("") => json.into(),
            _ => text.into(),
        })
    }
}

/// Converts one value, and returns the text after it.
fn read<'t>(text: &'t str, to: ColumnType, json: &mut String) -> Option<&'t str> {
    let text = text.trim_ascii_start();
    let Some(element) = to.element() else { return read_element(text, to.scalar, json) };
    let mut rest = text.strip_prefix('{')?.trim_ascii_start();
    json.push('[');
    if !rest.starts_with('}') {
        rest = read(rest, element, json)?;
        while let Some(next) = rest.strip_prefix(',') {
            json.push(',');
            rest = read(next, element, json)?;
        }
    }
    json.push(']');
    rest.strip_prefix('}').map(str::trim_ascii_start)
}

fn read_element<'t>(text: &'t str, to: Scalar, json: &mut String) -> Option<&'t str> {
    let is_quoted = text.starts_with('"');
    let mut chars = text.char_indices().skip(is_quoted.into());
    // `kept` excludes the spaces after an element without quotes.
    let (mut content, mut kept) = (String::new(), 0);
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
        true => json.push_str("null"),
        false => json.push_str(&quoted(without_offset(to, &content[..kept]))),
    }
    Some(text[end..].trim_ascii_start())
}
