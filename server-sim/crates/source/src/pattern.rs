//! Qualified names with wildcards.

use crate::identifier::{self, Identifier};
use std::fmt;

/// In an unquoted part, `*` matches any text and case is ignored. A quoted part matches exactly.
#[derive(Debug, Clone)]
pub struct Pattern(Vec<Identifier>);

pub fn parse_list(text: &str) -> Option<Vec<Pattern>> {
    Some(identifier::split(text, &['"', '`'])?.into_iter().map(Pattern).collect())
}

impl Pattern {
    pub fn part_count(&self) -> usize {
        self.0.len()
    }

    /// Puts a pattern of one part into `schema`.
    pub fn qualified(mut self, schema: &str) -> Pattern {
        if self.0.len() == 1 {
            self.0.insert(0, Identifier { text: schema.to_owned(), is_quoted: true });
        }
        self
    }

    /// Compares the last parts of `name`, as many as the pattern has.
    pub fn matches(&self, name: &[&str]) -> bool {
        self.0.iter().rev().zip(name.iter().rev()).all(|(part, name)| match part.is_quoted {
            true => part.text == *name,
            false => matches(&part.text.to_lowercase(), &name.to_lowercase()),
        })
    }
}

impl fmt::Display for Pattern {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts: Vec<&str> = self.0.iter().map(|part| &*part.text).collect();
        formatter.write_str(&parts.join("."))
    }
}

fn matches(pattern: &str, name: &str) -> bool {
    let Some((first, rest)) = pattern.split_once('*') else { return pattern == name };
    let (middle, last) = rest.rsplit_once('*').unwrap_or(("", rest));
    let Some(inner) = name.strip_prefix(first).and_then(|name| name.strip_suffix(last)) else { return false };
    middle.split('*').try_fold(inner, |inner, piece| Some(inner.split_once(piece)?.1)).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stars_match_any_text_outside_of_quotes() {
        for (pattern, name, expected) in [
            ("*", "a", true),
            ("Tmp_*", "tmP_", true),
            ("tmp_*", "tmpx", false),
            ("a*a", "a", false),
            ("*b*c*", "abxcd", true),
            ("*c*b*", "abxcd", false),
            ("\"a*\"", "ab", false),
            ("`A.*`", "A.*", true),
        ] {
            assert_eq!(parse_list(pattern).unwrap()[0].matches(&["s", name]), expected, "{pattern} {name}");
        }
    }
}
