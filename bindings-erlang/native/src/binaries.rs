//! Builds binary terms.

use rustler::{Env, NewBinary, Term};
use std::collections::HashMap;

/// A binary with a copy of the bytes.
pub fn binary_term<'a>(env: Env<'a>, bytes: &[u8]) -> Term<'a> {
    NewBinary::from_slice(env, bytes).into()
}

/// The field names of a sequence of maps. Equal names share one binary.
pub struct Names<'a> {
    env: Env<'a>,
    terms: HashMap<String, Term<'a>>,
}

impl<'a> Names<'a> {
    pub fn new(env: Env<'a>) -> Self {
        Names { env, terms: HashMap::new() }
    }

    pub fn term(&mut self, name: String) -> Term<'a> {
        *self.terms.entry(name).or_insert_with_key(|name| binary_term(self.env, name.as_bytes()))
    }
}
