//! Builds map terms.

use rustler::{
    Env, Term,
    sys::{ErlNifTerm, enif_make_map_from_arrays},
};

/// A map with at most this many pairs is built without an allocation.
const MAX_INLINE_PAIRS: usize = 16;

/// A map of these pairs, whose terms belong to `env`. If a key is duplicated, the last value wins.
pub fn map<'a>(env: Env<'a>, pairs: impl IntoIterator<Item = (Term<'a>, Term<'a>)>) -> Term<'a> {
    let mut pairs = pairs.into_iter().map(|(key, value)| (key.as_c_arg(), value.as_c_arg()));
    let [mut keys, mut values] = [[ErlNifTerm::default(); MAX_INLINE_PAIRS]; 2];
    for count in 0..MAX_INLINE_PAIRS {
        match pairs.next() {
            Some(pair) => (keys[count], values[count]) = pair,
            // SAFETY: the arrays hold the terms of `pairs` up to `count`.
            None => return unsafe { from_arrays(env, &keys[..count], &values[..count]) },
        }
    }
    let (keys, values): (Vec<_>, Vec<_>) = keys.into_iter().zip(values).chain(pairs).unzip();
    // SAFETY: the vectors hold the terms of `pairs`.
    unsafe { from_arrays(env, &keys, &values) }
}

/// # Safety
/// The slices must have the same length, and hold terms of `env`.
unsafe fn from_arrays<'a>(env: Env<'a>, keys: &[ErlNifTerm], values: &[ErlNifTerm]) -> Term<'a> {
    // SAFETY: the VM reads `keys.len()` valid terms from each array, and sets `map` if it succeeds.
    unsafe {
        let mut map = ErlNifTerm::default();
        if enif_make_map_from_arrays(env.as_c_arg(), keys.as_ptr(), values.as_ptr(), keys.len(), &raw mut map)
            != 0
        {
            return Term::new(env, map);
        }
        keys.iter().zip(values).fold(Term::map_new(env), |map, (key, value)| {
            map.map_put(Term::new(env, *key), Term::new(env, *value)).unwrap_or(map)
        })
    }
}
