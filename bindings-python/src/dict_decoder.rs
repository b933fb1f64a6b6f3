//! Decodes the payload of a structured record to a dict.

use crate::{errors, field_names::FieldNames, gate, lock::lock};
use hstreamdb::{
    RecordId,
    bindings::{StructDecoder, Token},
};
use pyo3::{
    IntoPyObjectExt as _,
    prelude::*,
    types::{PyDict, PyList, PyString},
};
use std::sync::Mutex;

/// A dict with more fields has to grow while it is filled. Copying a template is cheaper.
const MAX_SMALL_DICT_FIELDS: usize = 5;
/// The buffers are kept only after payloads of at most this size.
const MAX_KEPT_BYTES: usize = 64 << 10;

/// Locked only while holding the GIL, and therefore never during a fork. Empty while in use: creating an object can
/// start the garbage collector, which runs Python code.
static IDLE: Mutex<Option<Box<State>>> = Mutex::new(None);

#[derive(Default)]
struct State {
    wire: StructDecoder,
    objects: Objects,
}

/// Creates the Python objects for tokens.
#[derive(Default)]
struct Objects {
    floats_only: bool,
    names: FieldNames,
    /// The fields of the current record.
    fields: Vec<(Py<PyString>, Py<PyAny>)>,
    /// The names of the previous record's fields.
    last_names: Vec<Py<PyString>>,
    /// A dict with `last_names` as keys. It is created when these names repeat.
    template: Option<Py<PyDict>>,
}

/// Decodes records, with buffers and field names that it shares with earlier decoders.
pub struct DictDecoder<'py> {
    py: Python<'py>,
    state: Option<Box<State>>,
    floats_only: bool,
}

impl<'py> DictDecoder<'py> {
    /// Creates a decoder that returns whole numbers as integers.
    pub fn new(py: Python<'py>) -> Self {
        DictDecoder { py, state: lock(&IDLE).take(), floats_only: false }
    }

    /// Returns all numbers as floats.
    pub fn with_floats_only(mut self) -> Self {
        self.floats_only = true;
        self
    }

    /// Returns the dict of a payload. Raises `CodecError`, with the id, if the payload is malformed.
    pub fn dict(&mut self, id: RecordId, payload: &[u8]) -> PyResult<Bound<'py, PyAny>> {
        let py = self.py;
        let _staying = gate::stay(py);
        let State { wire, objects } = &mut **self.state.get_or_insert_default();
        objects.floats_only = self.floats_only;
        let dict = wire.decode(id, payload, |tokens| objects.record(py, &mut tokens.iter().copied()));
        if payload.len() > MAX_KEPT_BYTES {
            self.state = None;
        }
        dict.map_err(|error| errors::raise(py, &error))?
    }
}

impl Drop for DictDecoder<'_> {
    fn drop(&mut self) {
        if let Some(state) = self.state.take() {
            // The replaced state is dropped outside the lock.
            let _replaced = lock(&IDLE).replace(state);
        }
    }
}

impl Objects {
    fn record<'py, 'a>(
        &mut self,
        py: Python<'py>,
        tokens: &mut impl Iterator<Item = Token<'a>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let count = if let Some(Token::Object(count)) = tokens.next() { count } else { 0 };
        if count <= MAX_SMALL_DICT_FIELDS {
            return self.object(py, count, tokens);
        }
        self.fields.clear();
        for _ in 0..count {
            let field = (self.name(py, tokens).unbind(), self.value(py, tokens)?.unbind());
            self.fields.push(field);
        }
        let dict = self.empty_record(py)?;
        for (name, value) in self.fields.drain(..) {
            dict.set_item(name.bind(py), value.bind(py))?;
        }
        Ok(dict.into_any())
    }

    /// Returns the dict to fill with `fields`. It already has their names if the previous record had the same ones.
    fn empty_record<'py>(&mut self, py: Python<'py>) -> PyResult<Bound<'py, PyDict>> {
        let names = self.fields.iter().map(|(name, _)| name);
        if !names.clone().map(Py::as_ptr).eq(self.last_names.iter().map(Py::as_ptr)) {
            self.last_names.clear();
            self.last_names.extend(names.map(|name| name.clone_ref(py)));
            self.template = None;
            return Ok(PyDict::new(py));
        }
        let template = match &mut self.template {
            Some(template) => template,
            none => {
                let template = PyDict::new(py);
                self.last_names.iter().try_for_each(|name| template.set_item(name, py.None()))?;
                none.insert(template.unbind())
            }
        };
        template.bind(py).copy()
    }

    fn object<'py, 'a>(
        &mut self,
        py: Python<'py>,
        count: usize,
        tokens: &mut impl Iterator<Item = Token<'a>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let dict = PyDict::new(py);
        for _ in 0..count {
            dict.set_item(self.name(py, tokens), self.value(py, tokens)?)?;
        }
        Ok(dict.into_any())
    }

    fn name<'py, 'a>(
        &mut self,
        py: Python<'py>,
        tokens: &mut impl Iterator<Item = Token<'a>>,
    ) -> Bound<'py, PyString> {
        self.names.get(py, if let Some(Token::Name(name)) = tokens.next() { name } else { "" })
    }

    fn value<'py, 'a>(
        &mut self,
        py: Python<'py>,
        tokens: &mut impl Iterator<Item = Token<'a>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        match tokens.next() {
            Some(Token::Text(text) | Token::Name(text)) => text.into_bound_py_any(py),
            // The integers were stored as floats, so these casts are exact.
            Some(Token::Integer(number)) if self.floats_only => (number as f64).into_bound_py_any(py),
            Some(Token::Unsigned(number)) if self.floats_only => (number as f64).into_bound_py_any(py),
            Some(Token::Integer(number)) => number.into_bound_py_any(py),
            Some(Token::Unsigned(number)) => number.into_bound_py_any(py),
            Some(Token::Float(number)) => number.into_bound_py_any(py),
            Some(Token::Bool(truth)) => truth.into_bound_py_any(py),
            Some(Token::Object(count)) => self.object(py, count, tokens),
            Some(Token::List(count)) => {
                let list = PyList::empty(py);
                for _ in 0..count {
                    list.append(self.value(py, tokens)?)?;
                }
                Ok(list.into_any())
            }
            Some(Token::Null) | None => Ok(py.None().into_bound(py)),
        }
    }
}
