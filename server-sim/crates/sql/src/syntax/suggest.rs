//! Suggests names in error messages.

/// Longer words are not compared.
const MAX_WORD_BYTES: usize = 255;
/// Minimum similarity, from 0 to 1, for suggesting a name.
const MIN_SIMILARITY: f64 = 0.6;

/// Suggests the closest known name, as a suffix for an error message.
pub(crate) fn nearest<'n>(word: &str, names: impl IntoIterator<Item = &'n str>) -> String {
    if word.len() > MAX_WORD_BYTES {
        return String::new();
    }
    let word = word.to_lowercase();
    let similarity = |name: &str| strsim::normalized_damerau_levenshtein(&word, &name.to_lowercase());
    let near = names
        .into_iter()
        .map(|name| (similarity(name), name))
        .filter(|(similarity, _)| *similarity >= MIN_SIMILARITY);
    match near.max_by(|(left, _), (right, _)| left.total_cmp(right)) {
        Some((_, name)) => format!("; did you mean {name}?"),
        None => String::new(),
    }
}

/// Suggests a string for an unknown name that the statement compares with, as in `item = "tea"`.
pub(crate) fn as_string(name: &str, statement: &str) -> Option<String> {
    let quoted = format!("\"{name}\"");
    let is_compared = statement.match_indices(quoted.as_str()).any(|(at, _)| {
        let before = statement[..at].trim_end();
        before.ends_with('=') || before.ends_with("<>")
    });
    is_compared.then(|| "; put strings in single quotes".to_owned())
}

/// Formats alternatives as `A, B or ","`.
pub(crate) fn listed(names: &[&str]) -> String {
    let shown = |name: &&str| match name.chars().all(|c| c.is_alphanumeric() || c == ' ' || c == '_') {
        true => (*name).to_owned(),
        false => format!("\"{name}\""),
    };
    match names {
        [names @ .., last] if !names.is_empty() => {
            format!("{} or {}", names.iter().map(shown).collect::<Vec<_>>().join(", "), shown(last))
        }
        _ => names.iter().map(shown).collect(),
    }
}
