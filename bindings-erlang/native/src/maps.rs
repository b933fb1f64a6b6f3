//! Builds map terms.

use rustler::{Env, Term};

/// A map of these pairs.
pub fn map<'a>(env: Env<'a>, pairs: impl IntoIterator<Item = (Term<'a>, Term<'a>)>) -> Term<'a> {
    let (keys, values): (Vec<_>, Vec<_>) = pairs.into_iter().unzip();
    Term::map_from_term_arrays(env, &keys, &values).unwrap_or_else(|_| {
        // A key is duplicated. The last value wins.
        keys.iter()
            .zip(&values)
            .fold(Term::map_new(env), |map, (key, value)| map.map_put(*key, *value).unwrap_or(map))
    })
}
