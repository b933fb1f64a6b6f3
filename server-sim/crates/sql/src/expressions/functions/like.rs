//! `LIKE`, `ILIKE` and `SIMILAR TO`.

use super::arguments::{BOOLEAN, TEXT, kernel, text};
use super::regexps::{compile, matcher};
use crate::expressions::function_entry::{Function, Kernel};
use crate::values::Value;
use hstreamdb_proto::sql_error::Fault;
use memchr::memmem::Finder;

pub(crate) static LIKE: Function =
    Function::compiling("LIKE", &[TEXT; 3], BOOLEAN, &[1, 2], |of| like(of, false)).optional(1);
pub(crate) static ILIKE: Function =
    Function::compiling("ILIKE", &[TEXT; 3], BOOLEAN, &[1, 2], |of| like(of, true)).optional(1);

pub(crate) static SIMILAR_TO: Function =
    Function::compiling("SIMILAR TO", &[TEXT; 3], BOOLEAN, &[1, 2], |of| {
        let mut pattern = String::new();
        let mut is_in_class = false;
        for (character, is_escaped) in characters(of)? {
            match character {
                _ if is_escaped && character.is_ascii_alphabetic() => pattern.extend(['\\', character]),
                _ if is_escaped => push_literal(&mut pattern, character),
                '%' if !is_in_class => pattern.push_str(".*"),
                '_' if !is_in_class => pattern.push('.'),
                '.' | '^' | '$' if !is_in_class => push_literal(&mut pattern, character),
                '\\' => push_literal(&mut pattern, character),
                _ => {
                    is_in_class = character == '[' || is_in_class && character != ']';
                    pattern.push(character);
                }
            }
        }
        matcher(compile(&format!("^(?:{pattern})$"), "")?)
    })
    .optional(1);

/// The characters of the pattern, and whether each is escaped.
fn characters(of: &[Value<'_>]) -> Result<Vec<(char, bool)>, Fault> {
    let mut escapes = of.get(2).map_or(Ok("\\"), text)?.chars();
    let (escape, None) = (escapes.next(), escapes.next()) else {
        return Err("the escape must be one character".into());
    };
    let mut pattern = text(&of[1])?.chars();
    let mut characters = Vec::new();
    while let Some(character) = pattern.next() {
        let is_escaped = Some(character) == escape;
        let character = if is_escaped {
            pattern.next().ok_or("the pattern ends with the escape character")?
        } else {
            character
        };
        characters.push((character, is_escaped));
    }
    Ok(characters)
}

fn push_literal(pattern: &mut String, character: char) {
    pattern.push_str(&regex::escape(character.encode_utf8(&mut [0; 4])));
}

fn like(of: &[Value<'_>], ignores_case: bool) -> Result<Kernel, Fault> {
    let characters = characters(of)?;
    if ignores_case || characters.contains(&('_', false)) {
        let mut pattern = String::from("^");
        for character in characters {
            match character {
                ('%', false) => pattern.push_str(".*"),
                ('_', false) => pattern.push('.'),
                (literal, _) => push_literal(&mut pattern, literal),
            }
        }
        return matcher(compile(&(pattern + "$"), if ignores_case { "i" } else { "" })?);
    }
    let parts = characters.split(|character| *character == ('%', false));
    let mut parts = parts.map(|part| part.iter().map(|(literal, _)| literal).collect::<String>());
    let prefix = parts.next().unwrap_or_default();
    let Some(suffix) = parts.next_back() else {
        return kernel(move |of| Ok(Value::Boolean(text(&of[0])? == prefix)));
    };
    let finders: Vec<_> = parts.map(|part| Finder::new(&part).into_owned()).collect();
    kernel(move |of| {
        let middle = text(&of[0])?.strip_prefix(&prefix).and_then(|rest| rest.strip_suffix(&suffix));
        let rest = middle.and_then(|middle| {
            finders.iter().try_fold(middle.as_bytes(), |rest, finder| {
                rest.get(finder.find(rest)? + finder.needle().len()..)
            })
        });
        Ok(Value::Boolean(rest.is_some()))
    })
}
