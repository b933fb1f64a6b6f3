//! Converts record ids to and from terms.

use hstreamdb::RecordId;
use rustler::{Atom, Encoder, Env, NifResult, Term};

mod atoms {
    rustler::atoms! { record_id }
}

/// `#record_id{}`.
pub fn id_term<'a>(env: Env<'a>, id: &RecordId) -> Term<'a> {
    Ids::new(env).term(id)
}

/// A list of `#record_id{}`.
pub fn id_list<'a>(env: Env<'a>, ids: &[RecordId]) -> Term<'a> {
    let mut terms = Ids::new(env);
    ids.iter().rfold(Term::list_new_empty(env), |list, id| list.list_prepend(terms.term(id)))
}

/// Encodes a sequence of ids. The ids of a batch share their shard and batch terms, which are bignums.
pub struct Ids<'a> {
    env: Env<'a>,
    /// The shard and batch of the previous id, and their terms.
    last: Option<((u64, u64), (Term<'a>, Term<'a>))>,
}

impl<'a> Ids<'a> {
    pub fn new(env: Env<'a>) -> Self {
        Ids { env, last: None }
    }

    /// `#record_id{}`.
    pub fn term(&mut self, id: &RecordId) -> Term<'a> {
        let batch = (id.shard_id, id.batch_id);
        let terms = match self.last {
            Some((last, terms)) if last == batch => terms,
            _ => (id.shard_id.encode(self.env), id.batch_id.encode(self.env)),
        };
        self.last = Some((batch, terms));
        (atoms::record_id(), terms.0, terms.1, id.batch_index).encode(self.env)
    }
}

/// A list of `#record_id{}`.
pub fn ids_from(term: Term<'_>) -> NifResult<Vec<RecordId>> {
    term.decode::<Vec<Term<'_>>>()?.into_iter().map(id_from).collect()
}

/// `#record_id{}`.
pub fn id_from(term: Term<'_>) -> NifResult<RecordId> {
    let (tag, shard_id, batch_id, batch_index): (Atom, u64, u64, u32) = term.decode()?;
    if tag == atoms::record_id() {
        Ok(RecordId { shard_id, batch_id, batch_index })
    } else {
        Err(rustler::Error::BadArg)
    }
}
