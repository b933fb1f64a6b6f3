//! Names that are near to one that does not exist.

/// Most names that a text shows.
const MAX_LISTED_NAMES: usize = 10;
/// How much two near names have in common, between 0 and 1.
const MIN_SIMILARITY: f64 = 0.6;
/// Longer names, in bytes, are not compared: that takes the product of both lengths.
const MAX_NAME_BYTES: usize = 255;

/// How much a name has in common with the one that was asked for; `None` if that is little.
pub(super) fn similarity(asked: &str, name: &str) -> Option<f64> {
    if asked.len().max(name.len()) > MAX_NAME_BYTES {
        return None;
    }
    let (wanted, name) = (asked.to_lowercase(), name.to_lowercase());
    let within = wanted.len() > 2 && name.contains(&wanted) || name.len() > 2 && wanted.contains(&name);
    let similarity = if within { 1.0 } else { strsim::normalized_damerau_levenshtein(&wanted, &name) };
    Some(similarity).filter(|similarity| *similarity >= MIN_SIMILARITY)
}

/// The nearest names first, as a text; `None` if there is none.
pub(super) fn nearest(mut names: Vec<(f64, String)>) -> Option<String> {
    names.sort_by(|(a, _), (b, _)| b.total_cmp(a));
    (!names.is_empty()).then(|| list(names.into_iter().map(|(_, name)| name)))
}

/// The first of some names, and how many there are besides.
pub(super) fn list(names: impl Iterator<Item = String>) -> String {
    let names: Vec<String> = names.collect();
    let shown = names.iter().take(MAX_LISTED_NAMES).map(String::as_str).collect::<Vec<_>>().join(", ");
    match names.len().saturating_sub(MAX_LISTED_NAMES) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}
