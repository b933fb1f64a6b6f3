//! String functions. Positions count characters from 1.

use super::arguments::{
    ANY, BINARY, BOOLEAN, INTEGER, JSON, NUMBER, TEXT, array, bytes, check_size, count, integer, join,
    kernel, substring, text, whole_number,
};
use crate::expressions::function_entry::{Function, Outcome};
use crate::values::{Value, json, quoted};
use std::collections::HashMap;

/// The edit distance takes quadratic time. PostgreSQL has the same limit.
const MAX_EDITED_CHARS: usize = 255;

pub(super) static FUNCTIONS: &[Function] = &[
    Function::new("ASCII", &[TEXT], INTEGER, |of| {
        integer(text(&of[0])?.chars().next().map_or(0, |first| first as usize))
    })
    .alias(&["UNICODE"])
    .doc("string", "The Unicode code point of the first character, or 0 for an empty string.")
    .example("ASCII('a')", "97"),
    Function::new("BIT_LENGTH", &[BINARY], INTEGER, |of| integer(8 * bytes(&of[0])?.len()))
        .doc("string", "Length in bits.")
        .example("BIT_LENGTH('ab')", "16"),
    Function::new("CHR", &[NUMBER], TEXT, |of| {
        let character = u32::try_from(whole_number(&of[0])?).ok().and_then(char::from_u32);
        Ok(Value::text(character.ok_or_else(|| of[0].type_error("a Unicode code point"))?.to_string()))
    })
    .doc("code", "The character with a Unicode code point.")
    .example("CHR(252)", r#""ü""#),
    Function::new("CHUNKSOF", &[NUMBER, TEXT], JSON, |of| {
        let count = count(&of[0])?;
        let mut rest = text(&of[1])?;
        array(std::iter::from_fn(|| {
            let (chunk, after) = rest.split_at(offset(rest, count));
            rest = after;
            (!chunk.is_empty()).then(|| quoted(chunk))
        }))
    })
    .doc("n, string", "Splits a string into an array of chunks of up to `n` characters.")
    .example("CHUNKSOF(2, 'abcde')", r#"["ab","cd","e"]"#),
    Function::new("CONCAT", &[ANY], TEXT, |of| concatenate(of, ""))
        .variadic()
        .accepting_null()
        .doc("value, …", "Joins values of any type into a string, ignoring NULLs.")
        .example("CONCAT('U', 2, NULL)", r#""U2""#),
    Function::new("CONCAT_WS", &[TEXT, ANY], TEXT, |of| match &of[0] {
        Value::Null => Ok(Value::Null),
        separator => concatenate(&of[1..], text(separator)?),
    })
    .variadic()
    .accepting_null()
    .doc("separator, value, …", "Like `CONCAT`, with a separator between the values.")
    .example("CONCAT_WS('-', 'a', NULL, 1)", r#""a-1""#),
    Function::new("CONTAINS", &[TEXT, TEXT], BOOLEAN, |of| {
        Ok(Value::Boolean(text(&of[0])?.contains(text(&of[1])?)))
    })
    .doc("string, part", "Whether the string contains the part.")
    .example("CONTAINS('stream', 're')", "true"),
    Function::new("DROP", &[NUMBER, TEXT], TEXT, |of| {
        cut(&of[1], count(&of[0])?, |text, n| &text[offset(text, n)..])
    })
    .doc("n, string", "Removes the first `n` characters.")
    .example("DROP(2, 'stream')", r#""ream""#),
    Function::new("DROPEND", &[NUMBER, TEXT], TEXT, |of| {
        cut(&of[1], count(&of[0])?, |text, n| &text[..offset_from_end(text, n)])
    })
    .doc("n, string", "Removes the last `n` characters.")
    .example("DROPEND(2, 'stream')", r#""stre""#),
    Function::new("ENDS_WITH", &[TEXT, TEXT], BOOLEAN, |of| {
        Ok(Value::Boolean(text(&of[0])?.ends_with(text(&of[1])?)))
    })
    .alias(&["ENDSWITH"])
    .doc("string, suffix", "Whether the string ends with the suffix.")
    .example("ENDS_WITH('stream', 'am')", "true"),
    Function::new("FORMAT", &[TEXT, ANY], TEXT, format)
        .optional(1)
        .variadic()
        .accepting_null()
        .doc(
            "template, value, …",
            "Replaces each `%s` with the next value, and `%%` with `%`. NULL gives an empty string.",
        )
        .example("FORMAT('%s is %s%%', 'a', 7)", r#""a is 7%""#),
    Function::new("INITCAP", &[TEXT], TEXT, |of| {
        let mut result = String::new();
        let mut is_in_word = false;
        for character in text(&of[0])?.chars() {
            if is_in_word {
                result.extend(character.to_lowercase())
            } else {
                result.extend(character.to_uppercase())
            }
            is_in_word = character.is_alphanumeric();
        }
        Ok(Value::text(result))
    })
    .doc("string", "Converts the first letter of each word to upper case, and the others to lower case.")
    .example("INITCAP('hi THERE')", r#""Hi There""#),
    Function::new("LEFT", &[TEXT, NUMBER], TEXT, |of| match whole_number(&of[1])? {
        n @ 0.. => cut(&of[0], magnitude(n), |text, n| &text[..offset(text, n)]),
        n => cut(&of[0], magnitude(n), |text, n| &text[..offset_from_end(text, n)]),
    })
    .doc("string, n", "The first `n` characters. A negative `n` removes characters from the end.")
    .example("LEFT('stream', 2)", r#""st""#),
    Function::new("LENGTH", &[BINARY.or(JSON)], INTEGER, |of| match &of[0] {
        Value::Bytes(bytes) => integer(bytes.len()),
        Value::Json(list) if list.starts_with('[') => integer(json::elements(list).count()),
        other => integer(text(other)?.chars().count()),
    })
    .alias(&["LEN", "CHAR_LENGTH", "CHARACTER_LENGTH"])
    .doc("value", "The number of characters in a string, of bytes in a BYTEA, or of elements in an array.")
    .example("LENGTH('Zürich')", "6"),
    Function::new("LEVENSHTEIN", &[TEXT; 2], INTEGER, |of| {
        let (from, to) = (text(&of[0])?, text(&of[1])?);
        if [from, to].iter().any(|text| text.chars().nth(MAX_EDITED_CHARS).is_some()) {
            return Err(format!("a string has more than {MAX_EDITED_CHARS} characters").into());
        }
        integer(strsim::levenshtein(from, to))
    })
    .doc("a, b", "The edit distance between two strings of up to 255 characters.")
    .example("LEVENSHTEIN('kitten', 'sitting')", "3"),
    Function::new("LOCATE", &[TEXT, TEXT, NUMBER], INTEGER, |of| {
        position(text(&of[1])?, text(&of[0])?, of.get(2).map_or(Ok(1), count)?.saturating_sub(1))
    })
    .optional(1)
    .doc("part, string [, start]", "Like `STRPOS`, with the part first, and searching from `start`.")
    .example("LOCATE('a', 'banana', 3)", "4"),
    Function::new("LPAD", &[TEXT, NUMBER, TEXT], TEXT, |of| pad(of, |text, padding| padding + text))
        .optional(1)
        .doc(
            "string, length [, fill]",
            "Pads the start with spaces or `fill`, or cuts the string to the length.",
        )
        .example("LPAD('7', 3, '0')", r#""007""#),
    Function::new("LEFT_TRIM", &[TEXT, TEXT], TEXT, |of| trim(of, |text, set| text.trim_start_matches(set)))
        .optional(1)
        .alias(&["LTRIM"])
        .doc("string [, characters]", "Removes leading whitespace, or the given characters.")
        .example("LEFT_TRIM(' a ')", r#""a ""#),
    Function::new("OCTET_LENGTH", &[BINARY], INTEGER, |of| integer(bytes(&of[0])?.len()))
        .doc("string", "Length in bytes.")
        .example("OCTET_LENGTH('Zürich')", "7"),
    Function::new("OVERLAY", &[TEXT, TEXT, NUMBER, NUMBER], TEXT, |of| {
        let whole = text(&of[0])?;
        let part = text(&of[1])?;
        let start = count(&of[2])?.checked_sub(1).ok_or_else(|| of[2].type_error("a position from 1"))?;
        let (before, rest) = whole.split_at(offset(whole, start));
        let replaced = of.get(3).map_or_else(|| Ok(part.chars().count()), count)?;
        Ok(Value::text([before, part, &rest[offset(rest, replaced)..]].concat()))
    })
    .optional(1)
    .doc(
        "string PLACING part FROM start [FOR count]",
        "Replaces `count` characters from `start`, by default as many as the part has.",
    )
    .example("OVERLAY('stream' PLACING 'c' FROM 2)", r#""scream""#),
    Function::compiling("PRINTF", &[TEXT, ANY], TEXT, &[0], super::printf::compile)
        .optional(1)
        .variadic()
        .doc(
            "template, value, …",
            "Formats values with `%s`, `%d`, `%f` and `%x`, which take the flags `-` and `0`, a width and a precision.",
        )
        .example("PRINTF('%03d: %.2f', 7, 1.5)", r#""007: 1.50""#),
    Function::new("REPEAT", &[TEXT, NUMBER], TEXT, |of| {
        let text = text(&of[0])?;
        let count = count(&of[1])?;
        check_size(text.len().saturating_mul(count))?;
        Ok(Value::text(text.repeat(count)))
    })
    .doc("string, n", "Repeats the string `n` times.")
    .example("REPEAT('ab', 2)", r#""abab""#),
    Function::new("REPLACE", &[TEXT; 3], TEXT, |of| match (text(&of[0])?, text(&of[1])?, text(&of[2])?) {
        (_, "", _) => Ok(of[0].clone()),
        (whole, from, to) => Ok(Value::text(join(whole.split(from), to)?)),
    })
    .doc("string, from, to", "Replaces every occurrence of `from`.")
    .example("REPLACE('a-b-c', '-', '+')", r#""a+b+c""#),
    Function::new("REVERSE", &[TEXT], TEXT, |of| {
        Ok(Value::text(text(&of[0])?.chars().rev().collect::<String>()))
    })
    .doc("string", "Reverses the order of the characters.")
    .example("REVERSE('abc')", r#""cba""#),
    Function::new("RIGHT", &[TEXT, NUMBER], TEXT, |of| match whole_number(&of[1])? {
        n @ 0.. => cut(&of[0], magnitude(n), |text, n| &text[offset_from_end(text, n)..]),
        n => cut(&of[0], magnitude(n), |text, n| &text[offset(text, n)..]),
    })
    .doc("string, n", "The last `n` characters. A negative `n` removes characters from the start.")
    .example("RIGHT('stream', 2)", r#""am""#),
    Function::new("RIGHT_TRIM", &[TEXT, TEXT], TEXT, |of| trim(of, |text, set| text.trim_end_matches(set)))
        .optional(1)
        .alias(&["RTRIM"])
        .doc("string [, characters]", "Removes trailing whitespace, or the given characters.")
        .example("RIGHT_TRIM('1.500', '0')", r#""1.5""#),
    Function::new("RPAD", &[TEXT, NUMBER, TEXT], TEXT, |of| {
        pad(of, |text, padding| format!("{text}{padding}"))
    })
    .optional(1)
    .doc("string, length [, fill]", "Pads the end with spaces or `fill`, or cuts the string to the length.")
    .example("RPAD('a', 4, 'xy')", r#""axyx""#),
    Function::new("SPLIT", &[TEXT, TEXT], JSON, |of| match text(&of[0])? {
        "" => Err("the separator is empty".into()),
        separator => array(text(&of[1])?.split(separator).map(quoted)),
    })
    .doc(
        "separator, string",
        "Splits a string into an array at a non-empty separator. The separator comes first.",
    )
    .example("SPLIT('/', 'a/b')", r#"["a","b"]"#),
    Function::new("SPLIT_INDEX", &[TEXT, TEXT, NUMBER], TEXT, |of| {
        let separator = text(&of[1])?;
        let index = usize::try_from(whole_number(&of[2])?).ok();
        substring(&of[0], |text| nth_part(text, separator, index?, false))
    })
    .doc("string, separator, index", "The part with an index from 0, or NULL if there is none.")
    .example("SPLIT_INDEX('a/b/c', '/', 1)", r#""b""#),
    Function::new("SPLIT_PART", &[TEXT, TEXT, NUMBER], TEXT, |of| {
        let separator = text(&of[1])?;
        let n = whole_number(&of[2])?;
        let index = magnitude(n).checked_sub(1).ok_or("parts are numbered from 1")?;
        substring(&of[0], |text| nth_part(text, separator, index, n < 0).or(Some("")))
    })
    .doc(
        "string, separator, n",
        "The `n`th part, or an empty string if there is none. A negative `n` counts from the end.",
    )
    .example("SPLIT_PART('a/b/c', '/', 1)", r#""a""#),
    Function::new("STARTS_WITH", &[TEXT, TEXT], BOOLEAN, |of| {
        Ok(Value::Boolean(text(&of[0])?.starts_with(text(&of[1])?)))
    })
    .alias(&["STARTSWITH"])
    .doc("string, prefix", "Whether the string starts with the prefix.")
    .example("STARTS_WITH('stream', 'st')", "true"),
    Function::new("STRING_TO_ARRAY", &[TEXT, TEXT], JSON, |of| match (text(&of[0])?, text(&of[1])?) {
        ("", _) => Ok(Value::Json("[]".into())),
        (whole, "") => array([quoted(whole)]),
        (whole, separator) => array(whole.split(separator).map(quoted)),
    })
    .alias(&["STRING_SPLIT", "STR_SPLIT"])
    .doc("string, separator", "Splits a string into an array.")
    .example("STRING_TO_ARRAY('a,b', ',')", r#"["a","b"]"#),
    Function::new("STRLEN", &[TEXT], INTEGER, |of| integer(text(&of[0])?.chars().count()))
        .doc("string", "Length in characters (Unicode code points).")
        .example("STRLEN('Zürich')", "6"),
    Function::new("STRPOS", &[TEXT, TEXT], INTEGER, |of| position(text(&of[0])?, text(&of[1])?, 0))
        .alias(&["INSTR"])
        .doc("string, part", "The position of the part, or 0. Also written `POSITION(part IN string)`.")
        .example("STRPOS('Zürich', 'r')", "3"),
    Function::new("SUBSTRING", &[TEXT, NUMBER, NUMBER], TEXT, |of| {
        let start = whole_number(&of[1])?.saturating_sub(1);
        let length = match of.get(2).map(whole_number).transpose()? {
            Some(..0) => return Err("the length is negative".into()),
            Some(length) => magnitude((length + start.min(0)).max(0)),
            None => usize::MAX,
        };
        substring(&of[0], |text| {
            let rest = &text[offset(text, magnitude(start.max(0)))..];
            Some(&rest[..offset(rest, length)])
        })
    })
    .optional(1)
    .alias(&["SUBSTR"])
    .doc(
        "string, start [, count]",
        "The characters from `start`. Also written `SUBSTRING(string FROM start FOR count)`. With a constant regular expression as `start`, its first group or its match.",
    )
    .example("SUBSTRING('stream', 2, 3)", r#""tre""#),
    Function::new("TAKE", &[NUMBER, TEXT], TEXT, |of| {
        cut(&of[1], count(&of[0])?, |text, n| &text[..offset(text, n)])
    })
    .doc("n, string", "Returns the first `n` characters.")
    .example("TAKE(2, 'stream')", r#""st""#),
    Function::new("TAKEEND", &[NUMBER, TEXT], TEXT, |of| {
        cut(&of[1], count(&of[0])?, |text, n| &text[offset_from_end(text, n)..])
    })
    .doc("n, string", "Returns the last `n` characters.")
    .example("TAKEEND(2, 'stream')", r#""am""#),
    Function::new("TO_LOWER", &[TEXT], TEXT, |of| Ok(Value::text(text(&of[0])?.to_lowercase())))
        .alias(&["LOWER", "LCASE"])
        .doc("string", "Converts to lower case.")
        .example("LOWER('Zürich')", r#""zürich""#),
    Function::new("TO_STR", &[ANY], TEXT, |of| Ok(Value::text(of[0].to_text().into_owned())))
        .doc("value", "Converts a value of any type to a string.")
        .example("TO_STR(7.5)", r#""7.5""#),
    Function::new("TO_UPPER", &[TEXT], TEXT, |of| Ok(Value::text(text(&of[0])?.to_uppercase())))
        .alias(&["UPPER", "UCASE"])
        .doc("string", "Converts to upper case.")
        .example("UPPER('Zürich')", r#""ZÜRICH""#),
    Function::compiling("TRANSLATE", &[TEXT; 3], TEXT, &[1, 2], |of| {
        let mut replacements = HashMap::new();
        let mut to = text(&of[2])?.chars();
        for from in text(&of[1])?.chars() {
            replacements.entry(from).or_insert(to.next());
        }
        kernel(move |of| {
            let characters =
                text(&of[0])?.chars().filter_map(|old| replacements.get(&old).copied().unwrap_or(Some(old)));
            Ok(Value::text(characters.collect::<String>()))
        })
    })
    .doc(
        "string, from, to",
        "Replaces each character of `from` with the matching one of `to`, or removes it if there is none.",
    )
    .example("TRANSLATE('1,5 €', ', €', '.')", r#""1.5""#),
    Function::new("TRIM", &[TEXT, TEXT], TEXT, |of| trim(of, |text, set| text.trim_matches(set)))
        .optional(1)
        .alias(&["BTRIM"])
        .doc("string [, characters]", "Removes leading and trailing whitespace, or the given characters.")
        .example("TRIM(' a ')", r#""a""#),
    Function::new("VERSION", &[], TEXT, |_| Ok(Value::text(concat!("HStreamDB ", env!("CARGO_PKG_VERSION")))))
        .doc("", "The name and version of the server.")
        .example("LEFT(VERSION(), 9)", r#""HStreamDB""#),
];

fn magnitude(number: i64) -> usize {
    number.unsigned_abs().try_into().unwrap_or(usize::MAX)
}

fn cut<'a>(value: &Value<'a>, count: usize, part: fn(&str, usize) -> &str) -> Outcome<'a> {
    substring(value, |text| Some(part(text, count)))
}

/// Byte offset after the first `count` characters.
fn offset(text: &str, count: usize) -> usize {
    if count >= text.len() {
        return text.len();
    }
    text.char_indices().nth(count).map_or(text.len(), |(offset, _)| offset)
}

/// Byte offset of the last `count` characters.
fn offset_from_end(text: &str, count: usize) -> usize {
    match count.checked_sub(1) {
        Some(before) => text.char_indices().rev().nth(before).map_or(0, |(offset, _)| offset),
        None => text.len(),
    }
}

/// The position of `part` after the first `skipped` characters, or 0.
fn position<'a>(whole: &str, part: &str, skipped: usize) -> Outcome<'a> {
    let start = offset(whole, skipped);
    integer(whole[start..].find(part).map_or(0, |found| whole[..start + found].chars().count() + 1))
}

fn nth_part<'t>(whole: &'t str, separator: &str, index: usize, is_from_end: bool) -> Option<&'t str> {
    if separator.is_empty() {
        return (index == 0).then_some(whole);
    }
    // Searching backwards would split overlapping separators differently.
    let index = if is_from_end { whole.matches(separator).count().checked_sub(index)? } else { index };
    whole.split(separator).nth(index)
}

fn concatenate<'a>(values: &[Value<'_>], separator: &str) -> Outcome<'a> {
    Ok(Value::text(join(values.iter().filter(|value| !value.is_null()).map(Value::to_text), separator)?))
}

fn format<'a>(of: &[Value<'a>]) -> Outcome<'a> {
    if of[0].is_null() {
        return Ok(Value::Null);
    }
    let mut result = String::new();
    let mut rest = text(&of[0])?;
    let mut arguments = of[1..].iter();
    while let Some((before, after)) = rest.split_once('%') {
        result.push_str(before);
        match after.as_bytes().first() {
            Some(b'%') => result.push('%'),
            Some(b's') => match arguments.next().ok_or("the template has more %s than there are values")? {
                Value::Null => {}
                value => result.push_str(&value.to_text()),
            },
            _ => return Err(of[0].type_error("a template with only %s and %%")),
        }
        check_size(result.len())?;
        rest = &after[1..];
    }
    Ok(Value::text(result + rest))
}

fn pad<'a>(of: &[Value<'a>], combine: fn(&str, String) -> String) -> Outcome<'a> {
    let whole = text(&of[0])?;
    let length = count(&of[1])?;
    let fill = of.get(2).map_or(Ok(" "), text)?;
    check_size(length)?;
    let padding = fill.chars().cycle().take(length.saturating_sub(whole.chars().count()));
    Ok(Value::text(combine(&whole[..offset(whole, length)], padding.collect())))
}

fn trim<'a>(of: &[Value<'a>], trim: for<'t> fn(&'t str, &dyn Fn(char) -> bool) -> &'t str) -> Outcome<'a> {
    let Some(characters) = of.get(1) else {
        return substring(&of[0], |text| Some(trim(text, &char::is_whitespace)));
    };
    let mut set: Vec<char> = text(characters)?.chars().collect();
    set.sort_unstable();
    substring(&of[0], |text| Some(trim(text, &|character| set.binary_search(&character).is_ok())))
}
