//! Regular expressions, which match in linear time.

use super::arguments::{
    BOOLEAN, INTEGER, JSON, NUMBER, TEXT, array, check_size, integer, kernel, substring, text, whole_number,
};
use crate::expressions::function_entry::{Function, Kernel};
use crate::values::{Value, quoted};
use hstreamdb_proto::sql_error::{Fault, SqlState};
use regex::{Regex, RegexBuilder};

const MAX_PATTERN_BYTES: usize = 32 << 10;
/// Limits of the compiled form of one pattern, and of its cache.
const MAX_PROGRAM_BYTES: usize = 4 << 20;
const MAX_CACHE_BYTES: usize = 1 << 20;
/// The memory of a search grows with the product of the groups and the size of the program.
const MAX_GROUPS: usize = 50;

/// `x ~ pattern`
pub(crate) static REGEX_MATCH: Function =
    Function::compiling("~", &[TEXT; 2], BOOLEAN, &[1], |of| matcher(compile(text(&of[1])?, "")?));

/// `x ~* pattern`
pub(crate) static REGEX_IMATCH: Function =
    Function::compiling("~*", &[TEXT; 2], BOOLEAN, &[1], |of| matcher(compile(text(&of[1])?, "i")?));

/// `SUBSTRING(x FROM pattern)`, which is the first group if the pattern has one.
pub(crate) static SUBSTRING_MATCH: Function =
    Function::compiling("REGEXP_SUBSTRING", &[TEXT; 2], TEXT, &[1], |of| {
        let regex = pattern(of, 2)?;
        let group = usize::from(regex.captures_len() > 1);
        kernel(move |of| substring(&of[0], |text| Some(regex.captures(text)?.get(group)?.as_str())))
    });

pub(super) static FUNCTIONS: &[Function] = &[
    Function::compiling("REGEXP_COUNT", &[TEXT; 2], INTEGER, &[1], |of| {
        let regex = pattern(of, 2)?;
        kernel(move |of| integer(regex.find_iter(text(&of[0])?).count()))
    })
    .doc("string, pattern", "The number of matches.")
    .example(r"REGEXP_COUNT('a1b22', '\d+')", "2"),
    Function::compiling("REGEXP_EXTRACT", &[TEXT, TEXT, NUMBER], TEXT, &[1, 2], |of| {
        let (regex, group) = with_group(of)?;
        kernel(move |of| {
            substring(&of[0], |text| {
                let found = if group == 0 { regex.find(text) } else { regex.captures(text)?.get(group) };
                found.map(|found| found.as_str())
            })
        })
    })
    .optional(1)
    .doc("string, pattern [, group]", "The first match or one of its groups, or NULL if there is none.")
    .example(r"REGEXP_EXTRACT('id=42', 'id=(\d+)', 1)", r#""42""#),
    Function::compiling("REGEXP_EXTRACT_ALL", &[TEXT, TEXT, NUMBER], JSON, &[1, 2], |of| {
        let (regex, group) = with_group(of)?;
        kernel(move |of| array(regex.captures_iter(text(&of[0])?).map(|groups| json_of(groups.get(group)))))
    })
    .optional(1)
    .doc("string, pattern [, group]", "An array of all matches, or of one group of each.")
    .example(r"REGEXP_EXTRACT_ALL('a1b22', '\d+')", r#"["1","22"]"#),
    Function::compiling("REGEXP_LIKE", &[TEXT; 3], BOOLEAN, &[1, 2], |of| matcher(pattern(of, 2)?))
        .optional(1)
        .alias(&["REGEXP_MATCHES", "REGEXP"])
        .doc("string, pattern [, flags]", "Whether the pattern matches anywhere in the string.")
        .example("REGEXP_LIKE('Stream', '^s', 'i')", "true"),
    Function::compiling("REGEXP_MATCH", &[TEXT; 3], JSON, &[1, 2], |of| {
        let regex = pattern(of, 2)?;
        kernel(move |of| match regex.captures(text(&of[0])?) {
            Some(groups) => array(groups.iter().skip(usize::from(groups.len() > 1)).map(json_of)),
            None => Ok(Value::Null),
        })
    })
    .optional(1)
    .doc("string, pattern [, flags]", "An array of the groups of the first match, or NULL if there is none.")
    .example(r"REGEXP_MATCH('a=1', '(\w)=(\d)')", r#"["a","1"]"#),
    Function::compiling("REGEXP_REPLACE", &[TEXT; 4], TEXT, &[1, 3], replacer)
        .optional(1)
        .doc(
            "string, pattern, replacement [, flags]",
            r"Replaces the first match, or all with the flag `g`. In the replacement, `\1` to `\9` are groups, and `\&` is the match.",
        )
        .example(r"REGEXP_REPLACE('a1b2', '(\d)', '<\1>', 'g')", r#""a<1>b<2>""#),
    Function::compiling("REGEXP_SPLIT_TO_ARRAY", &[TEXT; 3], JSON, &[1, 2], |of| {
        let regex = pattern(of, 2)?;
        kernel(move |of| {
            let whole = text(&of[0])?;
            let mut start = 0;
            let separators = regex.find_iter(whole).map(|found| found.range());
            let parts = separators.map(Some).chain([None]).filter_map(|separator| match separator {
                // An empty match does not split at the ends of the string, or directly after a separator.
                Some(range) if range.is_empty() && [start, whole.len()].contains(&range.start) => None,
                Some(range) => Some(&whole[std::mem::replace(&mut start, range.end)..range.start]),
                None => Some(&whole[start..]),
            });
            array(parts.map(quoted))
        })
    })
    .optional(1)
    .alias(&["STRING_SPLIT_REGEX"])
    .doc("string, pattern [, flags]", "Splits a string into an array at each match.")
    .example(r"REGEXP_SPLIT_TO_ARRAY('a, b,c', ',\s*')", r#"["a","b","c"]"#),
    Function::compiling("REGEXP_SUBSTR", &[TEXT; 2], TEXT, &[1], |of| {
        let regex = pattern(of, 2)?;
        kernel(move |of| substring(&of[0], |text| Some(regex.find(text)?.as_str())))
    })
    .doc("string, pattern", "The first match, or NULL if there is none.")
    .example(r"REGEXP_SUBSTR('a12b', '\d+')", r#""12""#),
];

/// Compiles a pattern with the flags of PostgreSQL, where `.` matches a line break by default.
pub(super) fn compile(pattern: &str, flags: &str) -> Result<Regex, Fault> {
    if pattern.len() > MAX_PATTERN_BYTES {
        return Err(format!("the pattern is longer than {MAX_PATTERN_BYTES} bytes").into());
    }
    let mut builder = RegexBuilder::new(pattern);
    builder.size_limit(MAX_PROGRAM_BYTES).dfa_size_limit(MAX_CACHE_BYTES).dot_matches_new_line(true);
    for flag in flags.chars() {
        match flag {
            'i' | 'c' => builder.case_insensitive(flag == 'i'),
            'm' | 'n' | 's' => builder.multi_line(flag != 's').dot_matches_new_line(flag == 's'),
            'x' => builder.ignore_whitespace(true),
            'g' => &mut builder,
            _ => return Err(format!("there is no flag {flag}: use c, g, i, m, n, s or x").into()),
        };
    }
    let regex = builder.build().map_err(|error| {
        let error = error.to_string();
        let reason = error.lines().last().unwrap_or_default().trim_start_matches("error: ");
        SqlState::InvalidRegularExpression
            .fault(format!("{}: {reason}", Value::text(pattern).type_error("a regular expression")))
    })?;
    if regex.captures_len() > MAX_GROUPS + 1 {
        return Err(format!(
            "the pattern has more than {MAX_GROUPS} groups: write (?:…) for those that you do not extract"
        )
        .into());
    }
    Ok(regex)
}

/// Compiles the second argument, with the optional flags at the given index.
fn pattern(of: &[Value<'_>], flags: usize) -> Result<Regex, Fault> {
    compile(text(&of[1])?, of.get(flags).map_or(Ok(""), text)?)
}

fn with_group(of: &[Value<'_>]) -> Result<(Regex, usize), Fault> {
    let regex = compile(text(&of[1])?, "")?;
    let group = of.get(2).map_or(Ok(0), whole_number)?;
    let index = usize::try_from(group).ok().filter(|index| *index < regex.captures_len());
    Ok((regex, index.ok_or_else(|| format!("the pattern has no group {group}"))?))
}

pub(super) fn matcher(regex: Regex) -> Result<Kernel, Fault> {
    kernel(move |of| Ok(Value::Boolean(regex.is_match(text(&of[0])?))))
}

fn json_of(group: Option<regex::Match<'_>>) -> String {
    group.map_or_else(|| "null".to_owned(), |group| quoted(group.as_str()))
}

fn replacer(of: &[Value<'_>]) -> Result<Kernel, Fault> {
    let regex = pattern(of, 3)?;
    let limit = if of.get(3).map_or(Ok(""), text)?.contains('g') { usize::MAX } else { 1 };
    kernel(move |of| {
        let whole = text(&of[0])?;
        let replacement = text(&of[2])?;
        let mut result = String::new();
        let mut end = 0;
        for groups in regex.captures_iter(whole).take(limit) {
            let found = groups.get_match();
            result.push_str(&whole[std::mem::replace(&mut end, found.end())..found.start()]);
            let mut rest = replacement;
            while let Some((before, after)) = rest.split_once('\\') {
                let (inserted, length) = match after.as_bytes().first() {
                    Some(digit @ b'0'..=b'9') => {
                        (groups.get(usize::from(digit - b'0')).map_or("", |group| group.as_str()), 1)
                    }
                    Some(b'&') => (found.as_str(), 1),
                    next => ("\\", usize::from(next == Some(&b'\\'))),
                };
                result.extend([before, inserted]);
                check_size(result.len())?;
                rest = &after[length..];
            }
            result.push_str(rest);
            check_size(result.len())?;
        }
        Ok(Value::text(result + &whole[end..]))
    })
}
