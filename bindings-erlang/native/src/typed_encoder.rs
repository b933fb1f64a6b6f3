//! Encodes the values of codecs as structured records. Values that JSON lacks get type labels.

use crate::{
    budget::{Budget, Declined},
    digits::is_huge,
    elixir::{self, Content, Scalar},
    map_encoder::{AtomTexts, MAX_RETAINED_BYTES, text},
    parameters::scalar_of,
    scalars::{integer_of, label_of},
};
use hstreamdb::{
    SqlValue,
    bindings::{FieldPath, StructEncoder, label::MAX_PLAIN_INTEGER},
};
use rustler::{Atom, Binary, MapIterator, Term, TermType};
use serde_json::Value as Json;
use std::cell::RefCell;

mod atoms {
    rustler::atoms! { struct_name = "__struct__", labelled_float }
}

/// Exceeds the budget of a normal scheduler.
const HUGE_NUMBER_COST: usize = 1 << 20;

thread_local! {
    static ENCODER: RefCell<(StructEncoder, AtomTexts)> = RefCell::new((StructEncoder::default(), AtomTexts::new()));
}

/// The reason why a value is not encoded.
pub enum Refusal {
    /// The conversion exceeds the budget.
    TooLarge,
    /// The field cannot be stored, for this reason.
    Invalid(FieldPath, String),
}

impl Refusal {
    fn of(reason: &str) -> Self {
        Refusal::Invalid(FieldPath::default(), reason.to_owned())
    }

    fn inside(self, prepend: impl FnOnce(FieldPath) -> FieldPath) -> Self {
        match self {
            Refusal::Invalid(path, reason) => Refusal::Invalid(prepend(path), reason),
            Refusal::TooLarge => self,
        }
    }
}

impl From<(FieldPath, String)> for Refusal {
    fn from((path, reason): (FieldPath, String)) -> Self {
        Refusal::Invalid(path, reason)
    }
}

impl From<Declined> for Refusal {
    fn from(declined: Declined) -> Self {
        match declined {
            Declined::TooLarge => Refusal::TooLarge,
            Declined::NotPlain => Refusal::of("the keys of a map must be all atoms or all UTF-8 binaries"),
        }
    }
}

/// Encodes a map or a struct, and calls `take` with the payload.
pub fn encode_typed<T>(
    map: Term<'_>,
    budget: &mut Budget,
    take: impl FnOnce(&[u8]) -> T,
) -> Result<T, Refusal> {
    if !map.is_map() || elixir::content(map).is_some() {
        return Err(Refusal::of("the value of a structured record must be a map of fields"));
    }
    ENCODER.with_borrow_mut(|(wire, atoms)| {
        let encoded = TypedEncoder { wire, atoms, budget }.object(map);
        let is_retained = encoded.is_ok() && wire.finish().len() <= MAX_RETAINED_BYTES;
        let taken = encoded.map(|()| take(wire.finish()));
        if !is_retained {
            *wire = StructEncoder::default();
        }
        taken
    })
}

struct TypedEncoder<'e> {
    wire: &'e mut StructEncoder,
    atoms: &'e mut AtomTexts,
    budget: &'e mut Budget,
}

impl TypedEncoder<'_> {
    fn check_depth(&self) -> Result<(), Refusal> {
        if self.wire.can_nest() { Ok(()) } else { Err(Refusal::of("lists and maps are nested too deeply")) }
    }

    /// Writes the fields of a map. The name of a struct is not one of them.
    fn object(&mut self, map: Term<'_>) -> Result<(), Refusal> {
        let mut has_atoms = None;
        self.wire.begin_object();
        for (key, value) in MapIterator::new(map).into_iter().flatten() {
            let atom = key.decode::<Atom>().ok();
            // Keys of two types could have the same name.
            if *has_atoms.get_or_insert(atom.is_some()) != atom.is_some() {
                return Err(Declined::NotPlain.into());
            }
            match atom {
                Some(atom) if atom == atoms::struct_name() => continue,
                Some(atom) => self.wire.name(self.atoms.text(atom, key)?),
                None => self.wire.name(text(key, self.budget)?),
            }
            let name = || key.decode::<String>().or_else(|_| key.atom_to_string()).unwrap_or_default();
            self.value(value).map_err(|refusal| refusal.inside(|path| path.in_field(&name())))?;
        }
        self.wire.end_plain().map_err(|reason| Refusal::of(&reason))
    }

    fn list<'a>(&mut self, items: impl Iterator<Item = Term<'a>>) -> Result<(), Refusal> {
        self.check_depth()?;
        self.wire.begin_list();
        for (index, item) in items.enumerate() {
            self.value(item).map_err(|refusal| refusal.inside(|path| path.in_item(index)))?;
        }
        self.wire.end();
        Ok(())
    }

    fn value(&mut self, term: Term<'_>) -> Result<(), Refusal> {
        let term_type = term.get_type();
        self.budget.spend(cost(term, term_type))?;
        match term_type {
            TermType::List => {
                let mut rest = term;
                self.list(std::iter::from_fn(|| {
                    let (item, tail) = rest.list_get_cell().ok()?;
                    rest = tail;
                    Some(item)
                }))?;
                if rest.is_empty_list() { Ok(()) } else { Err(Refusal::of("the list is improper")) }
            }
            TermType::Map => match elixir::content(term).transpose().map_err(Refusal::of)? {
                Some(Content::Text(Scalar::NaiveDateTime, text)) => self.scalar(&SqlValue::Text(text)),
                Some(Content::Text(scalar, text)) => self.label(&label_of(scalar, &text)?),
                Some(Content::Items(entries)) => self.list(entries.map(|(item, _)| item)),
                None => self.check_depth().and_then(|()| self.object(term)),
            },
            TermType::Integer => self.scalar(&integer_of(term)?),
            TermType::Binary => match term.decode::<&str>() {
                Ok(text) => {
                    self.wire.text(text);
                    Ok(())
                }
                Err(_) => self.scalar(&scalar_of(term)?),
            },
            _ => match term.decode::<(Atom, f64)>() {
                Ok((tag, number)) if tag == atoms::labelled_float() => {
                    self.label(&SqlValue::Float(number).to_labelled())
                }
                _ => self.scalar(&scalar_of(term)?),
            },
        }
    }

    fn scalar(&mut self, value: &SqlValue) -> Result<(), Refusal> {
        match value {
            SqlValue::Null => self.wire.null(),
            SqlValue::Boolean(truth) => self.wire.bool(*truth),
            SqlValue::Integer(number) if number.unsigned_abs() <= MAX_PLAIN_INTEGER => {
                self.wire.number(*number as f64);
            }
            SqlValue::Float(number) => self.wire.number(*number),
            SqlValue::Text(text) => self.wire.text(text),
            other => return self.label(&other.to_labelled()),
        }
        Ok(())
    }

    /// Writes a label, which consists of objects and strings.
    fn label(&mut self, label: &Json) -> Result<(), Refusal> {
        let Json::Object(fields) = label else {
            self.wire.text(label.as_str().unwrap_or_default());
            return Ok(());
        };
        self.check_depth()?;
        self.wire.begin_object();
        for (name, value) in fields {
            self.wire.name(name);
            self.label(value)?;
        }
        self.wire.end();
        Ok(())
    }
}

/// The work for a term without its items, in bytes.
fn cost(term: Term<'_>, term_type: TermType) -> usize {
    let size = |term: Term<'_>| term.decode::<Binary<'_>>().map_or(0, |binary| binary.len());
    match term_type {
        TermType::Binary => size(term),
        TermType::Tuple => term.decode::<(Term<'_>, Term<'_>)>().map_or(0, |(_, content)| size(content)),
        TermType::Integer if is_huge(term) => HUGE_NUMBER_COST,
        TermType::Map if elixir::is_huge_decimal(term) => HUGE_NUMBER_COST,
        _ => 0,
    }
}
