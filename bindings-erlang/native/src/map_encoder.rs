//! Encodes maps directly to the wire format of structured records.
//!
//! It handles the terms that have a JSON counterpart. Other terms, such as Elixir structs, and all errors are left to
//! [`json_from`](crate::value::json_from).

use crate::budget::{Budget, Declined};
use hstreamdb::bindings::{StructEncoder, label::MAX_PLAIN_INTEGER};
use rustler::{Atom, Binary, MapIterator, Term, TermType};
use std::cell::RefCell;

mod atoms {
    rustler::atoms! { undefined, null, nil, yes = "true", no = "false", struct_name = "__struct__" }
}

/// A thread keeps the encoder's buffers only after a record of at most this size.
pub const MAX_RETAINED_BYTES: usize = 1 << 20;
/// The number of atoms whose text a thread caches.
const ATOM_SLOTS: usize = 251;

thread_local! {
    static ENCODER: RefCell<MapEncoder> = RefCell::new(MapEncoder::new());
}

/// Appends the payload for `map` to `out`. On an error, `out` is unchanged.
pub fn encode_map(map: Term<'_>, budget: &mut Budget, out: &mut Vec<u8>) -> Result<(), Declined> {
    ENCODER.with_borrow_mut(|encoder| {
        let start = out.len();
        let encoded = encoder.object(map, budget).map(|()| out.extend_from_slice(encoder.wire.finish()));
        if encoded.is_err() || out.len() - start > MAX_RETAINED_BYTES {
            encoder.wire = StructEncoder::default();
        }
        encoded
    })
}

struct MapEncoder {
    wire: StructEncoder,
    atoms: AtomTexts,
}

impl MapEncoder {
    fn new() -> Self {
        MapEncoder { wire: StructEncoder::default(), atoms: AtomTexts::new() }
    }

    fn object(&mut self, map: Term<'_>, budget: &mut Budget) -> Result<(), Declined> {
        let mut key_type = None;
        self.wire.begin_object();
        for (key, value) in MapIterator::new(map).ok_or(Declined::NotPlain)? {
            // Keys of two types could have the same name.
            let this_type = key.get_type();
            match *key_type.get_or_insert(this_type) {
                first if first != this_type => return Err(Declined::NotPlain),
                TermType::Atom => {
                    let atom: Atom = key.decode()?;
                    if atom == atoms::struct_name() {
                        return Err(Declined::NotPlain);
                    }
                    self.wire.name(self.atoms.text(atom, key)?);
                }
                _ => self.wire.name(text(key, budget)?),
            }
            self.value(value, budget)?;
        }
        self.wire.end_plain().map_err(|_| Declined::NotPlain)
    }

    fn list(&mut self, mut list: Term<'_>, budget: &mut Budget) -> Result<(), Declined> {
        self.wire.begin_list();
        while !list.is_empty_list() {
            let (item, rest) = list.list_get_cell()?;
            self.value(item, budget)?;
            list = rest;
        }
        self.wire.end();
        Ok(())
    }

    fn value(&mut self, term: Term<'_>, budget: &mut Budget) -> Result<(), Declined> {
        budget.spend(0)?;
        match term.get_type() {
            TermType::Binary => self.wire.text(text(term, budget)?),
            TermType::Float => self.wire.number(term.decode()?),
            TermType::Integer => match term.decode::<i64>()? {
                number if number.unsigned_abs() <= MAX_PLAIN_INTEGER => self.wire.number(number as f64),
                _ => return Err(Declined::NotPlain),
            },
            TermType::Atom => match term.decode::<Atom>()? {
                atom if atom == atoms::yes() => self.wire.bool(true),
                atom if atom == atoms::no() => self.wire.bool(false),
                atom if [atoms::undefined(), atoms::null(), atoms::nil()].contains(&atom) => self.wire.null(),
                atom => self.wire.text(self.atoms.text(atom, term)?),
            },
            TermType::List if self.wire.can_nest() => self.list(term, budget)?,
            TermType::Map if self.wire.can_nest() => self.object(term, budget)?,
            _ => return Err(Declined::NotPlain),
        }
        Ok(())
    }
}

/// Borrows a binary that is UTF-8.
pub fn text<'a>(term: Term<'a>, budget: &mut Budget) -> Result<&'a str, Declined> {
    let bytes = term.decode::<Binary<'a>>()?.as_slice();
    budget.spend(bytes.len())?;
    std::str::from_utf8(bytes).map_err(|_| Declined::NotPlain)
}

/// A direct-mapped cache of the texts of atoms. The VM never frees an atom, so the entries stay valid.
pub struct AtomTexts(Vec<Option<(Atom, String)>>);

impl AtomTexts {
    pub fn new() -> Self {
        AtomTexts(vec![None; ATOM_SLOTS])
    }

    pub fn text(&mut self, atom: Atom, term: Term<'_>) -> Result<&str, Declined> {
        let slot = &mut self.0[term.hash_internal(0) as usize % ATOM_SLOTS];
        slot.take_if(|(cached, _)| *cached != atom);
        match slot {
            Some((_, text)) => Ok(text),
            None => Ok(&slot.insert((atom, term.atom_to_string()?)).1),
        }
    }
}
