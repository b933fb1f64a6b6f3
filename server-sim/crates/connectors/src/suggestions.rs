//! Suggests similar names for a name that does not exist.

/// Maximum number of names in a message.
const MAX_LISTED_NAMES: usize = 10;
/// Minimum similarity of a suggestion, from 0 to 1.
const MIN_SIMILARITY: f64 = 0.6;
/// Longer names are not compared, because the cost is the product of both lengths.
const MAX_NAME_BYTES: usize = 255;

/// Returns the similarity of `name` to `asked`, or `None` if it is too low.
pub(super) fn similarity(asked: &str, name: &str) -> Option<f64> {
    if asked.len().max(name.len()) > MAX_NAME_BYTES {
        return None;
    }
    let wanted = asked.to_lowercase();
    let name = name.to_lowercase();
    let within = wanted.len() > 2 && name.contains(&wanted) || name.len() > 2 && wanted.contains(&name);
    let similarity = if within { 1.0 } else { strsim::normalized_damerau_levenshtein(&wanted, &name) };
    Some(similarity).filter(|similarity| *similarity >= MIN_SIMILARITY)
}

/// Lists the names, most similar first. Returns `None` if there are none.
pub(super) fn nearest(mut names: Vec<(f64, String)>) -> Option<String> {
    names.sort_by(|(a, _), (b, _)| b.total_cmp(a));
    (!names.is_empty()).then(|| list(names.into_iter().map(|(_, name)| name)))
}

/// Lists the first names and counts the rest.
pub(super) fn list(names: impl Iterator<Item = String>) -> String {
    let names: Vec<String> = names.collect();
    let shown = names.iter().take(MAX_LISTED_NAMES).map(String::as_str).collect::<Vec<_>>().join(", ");
    match names.len().saturating_sub(MAX_LISTED_NAMES) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}
