//! Names that are near to one that does not exist.

/// Most names that a text shows.
const SHOWN: usize = 10;
/// How much two near names have in common, between 0 and 1.
const NEAR: f64 = 0.6;
/// Longer names, in bytes, are not compared: that takes the product of both lengths.
const LONGEST: usize = 255;

/// How much a name has in common with the one that was asked for; `None` if that is little.
pub(super) fn likeness(asked: &str, name: &str) -> Option<f64> {
    if asked.len().max(name.len()) > LONGEST {
        return None;
    }
    let (wanted, name) = (asked.to_lowercase(), name.to_lowercase());
    let within = wanted.len() > 2 && name.contains(&wanted) || name.len() > 2 && wanted.contains(&name);
    let likeness = if within { 1.0 } else { strsim::normalized_damerau_levenshtein(&wanted, &name) };
    Some(likeness).filter(|likeness| *likeness >= NEAR)
}

/// The nearest names first, as a text; `None` if there is none.
pub(super) fn nearest(mut names: Vec<(f64, String)>) -> Option<String> {
    names.sort_by(|(a, _), (b, _)| b.total_cmp(a));
    (!names.is_empty()).then(|| list(names.into_iter().map(|(_, name)| name)))
}

/// The first of some names, and how many there are besides.
pub(super) fn list(names: impl Iterator<Item = String>) -> String {
    let names: Vec<String> = names.collect();
    let shown = names.iter().take(SHOWN).map(String::as_str).collect::<Vec<_>>().join(", ");
    match names.len().saturating_sub(SHOWN) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}
