//! Adapts the text of the core's tables to each language: spelling of names and line wrapping.

/// Splits a doc comment into lines and removes their leading space.
pub fn lines(doc: &str) -> Vec<String> {
    doc.trim_end().lines().map(|line| line.strip_prefix(' ').unwrap_or(line).to_owned()).collect()
}

/// Applies `spell` to every snake-case name in backquotes, such as `shard_id`. Other text is unchanged.
pub fn respell(text: &str, spell: impl Fn(&str) -> String) -> String {
    let is_name = |part: &str| {
        part.contains('_')
            && part
                .chars()
                .all(|letter| letter.is_ascii_lowercase() || letter.is_ascii_digit() || letter == '_')
    };
    let parts = text
        .split('`')
        .enumerate()
        .map(|(index, part)| if index % 2 == 1 && is_name(part) { spell(part) } else { part.to_owned() });
    parts.collect::<Vec<_>>().join("`")
}

/// Converts `shard_id` to `shardId`.
pub fn camel(name: &str) -> String {
    let mut parts = name.split('_');
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |name, part| {
        let mut letters = part.chars();
        name + &letters
            .next()
            .map(|letter| letter.to_ascii_uppercase())
            .into_iter()
            .chain(letters)
            .collect::<String>()
    })
}

/// Wraps text to `width` columns without breaking words.
#[allow(dead_code, reason = "for languages whose lines have a limit")]
pub fn wrap(text: &str, width: usize) -> Vec<String> {
    let mut lines = vec![String::new()];
    for word in text.split_whitespace() {
        let last = lines.last_mut().expect("there is one");
        if last.is_empty() {
            last.push_str(word);
        } else if last.chars().count() + 1 + word.chars().count() <= width {
            last.push(' ');
            last.push_str(word);
        } else {
            lines.push(word.to_owned());
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn respell_changes_only_backquoted_names() {
        let text = "With `ignore_missing` and `force`; `server stats stream_counter` stays, so does a_b.";
        let expected = "With `ignoreMissing` and `force`; `server stats stream_counter` stays, so does a_b.";
        assert_eq!(respell(text, camel), expected);
    }

    #[test]
    fn lines_are_broken_between_words() {
        assert_eq!(wrap("one two  three\nfour", 9), ["one two", "three", "four"]);
    }
}
