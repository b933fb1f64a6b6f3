//! Decodes the payload of a structured record to a dict.

use crate::{
    advice::Advice,
    errors,
    field_names::FieldNames,
    gate,
    labels::{self, Tokens},
    lock::lock,
    row_values,
};
use hstreamdb::{
    PayloadKind, RecordId,
    bindings::{StructDecoder, Token, typed_payload},
};
use pyo3::{
    IntoPyObjectExt as _,
    prelude::*,
    types::{PyBytes, PyDict, PyList, PyString},
};
use std::sync::Mutex;

/// A dict with more fields has to grow while it is filled. Copying a template is cheaper.
const MAX_SMALL_DICT_FIELDS: usize = 5;
/// A float represents every integer up to this magnitude.
const MAX_EXACT_INTEGER: u64 = 1 << 53;
/// The buffers are kept only after payloads of at most this size.
const MAX_KEPT_BYTES: usize = 64 << 10;

/// Locked only while holding the GIL, and therefore never during a fork. A state in use is taken out: creating an
/// object can start the garbage collector, which runs Python code.
static IDLE: Mutex<[Option<Box<State>>; IDLE_STATES]> = Mutex::new([const { None }; IDLE_STATES]);
/// Without the GIL, threads decode at the same time.
const IDLE_STATES: usize = if cfg!(Py_GIL_DISABLED) { 16 } else { 1 };

static JSON_AS_BYTES: Advice = Advice::new(
    "value() returns bytes for a record that was appended as JSON text; use record.json() to parse it, or append the \
     dict itself. record.payload returns the bytes without this warning",
);

/// Warns a program that is about to get a JSON object as bytes.
pub fn check_raw(py: Python<'_>, payload: &[u8]) {
    if matches!(payload, [b'{', b'"', .., b'}']) {
        JSON_AS_BYTES.give(py);
    }
}

#[derive(Default)]
struct State {
    wire: StructDecoder,
    objects: Objects,
}

/// The form of decoded values.
#[derive(Default, Clone, Copy, PartialEq, Eq)]
enum Form {
    /// JSON values, with whole numbers as integers.
    #[default]
    Plain,
    /// JSON values, with all numbers as floats.
    FloatsOnly,
    /// The values of `row_values::object_of`, without type labels.
    Native,
}

/// Creates the Python objects for tokens.
#[derive(Default)]
pub struct Objects {
    form: Form,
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
    form: Form,
}

impl<'py> DictDecoder<'py> {
    /// Creates a decoder that returns whole numbers as integers.
    pub fn new(py: Python<'py>) -> Self {
        DictDecoder { py, state: lock(&IDLE).iter_mut().find_map(Option::take), form: Form::Plain }
    }

    /// Returns all numbers as floats.
    pub fn with_floats_only(mut self) -> Self {
        self.form = Form::FloatsOnly;
        self
    }

    /// The token of the attached thread.
    pub fn py(&self) -> Python<'py> {
        self.py
    }

    /// Returns the dict of a payload. Raises `CodecError`, with the id, if the payload is malformed.
    pub fn dict(&mut self, id: RecordId, payload: &[u8]) -> PyResult<Bound<'py, PyAny>> {
        let py = self.py;
        let _staying = gate::stay(py);
        let dict = self.with_state(self.form, payload, |State { wire, objects }| {
            wire.decode(id, payload, |tokens| objects.record(py, &mut tokens.iter()))
        });
        dict.map_err(|error| errors::raise(py, &error))?
    }

    /// Returns a record's value without a codec: bytes for a raw record, and a dict for a structured one.
    pub fn value(&mut self, id: RecordId, kind: PayloadKind, payload: &[u8]) -> PyResult<Bound<'py, PyAny>> {
        let py = self.py;
        match kind {
            PayloadKind::Raw => {
                check_raw(py, payload);
                Ok(PyBytes::new(py, payload).into_any())
            }
            PayloadKind::HRecord => {
                let _staying = gate::stay(py);
                let dict = self.native_dict(kind, payload);
                dict.map_err(|error| errors::raise(py, &error.with_resource(format!("record {id}"))))?
            }
        }
    }

    /// Returns the native values of a structured record or a JSON object, in stored order. The caller holds
    /// `gate::stay`.
    pub fn native_dict(
        &mut self,
        kind: PayloadKind,
        payload: &[u8],
    ) -> hstreamdb::Result<PyResult<Bound<'py, PyAny>>> {
        let py = self.py;
        if kind == PayloadKind::HRecord
            && let Ok(dict) = self.with_state(Form::Native, payload, |State { wire, objects }| {
                wire.decode_unsorted(payload, |tokens| objects.record(py, &mut tokens.iter()))
            })
        {
            return Ok(dict);
        }
        // This also reads a structured record with NaN, which has no tokens.
        typed_payload(kind, payload).map(|fields| row_values::dict_of(py, &fields))
    }

    /// Passes the tokens of a payload to `take`, with the factory of their native values.
    pub fn with_native_tokens<R>(
        &mut self,
        id: RecordId,
        payload: &[u8],
        take: impl FnOnce(&mut Objects, &mut Tokens<'_, '_>) -> R,
    ) -> hstreamdb::Result<R> {
        self.with_state(Form::Native, payload, |State { wire, objects }| {
            wire.decode(id, payload, |tokens| take(objects, &mut tokens.iter()))
        })
    }

    fn with_state<R>(&mut self, form: Form, payload: &[u8], decode: impl FnOnce(&mut State) -> R) -> R {
        let state = &mut **self.state.get_or_insert_default();
        state.objects.form = form;
        let decoded = decode(state);
        if payload.len() > MAX_KEPT_BYTES {
            self.state = None;
        }
        decoded
    }
}

impl Drop for DictDecoder<'_> {
    fn drop(&mut self) {
        // Without a free slot, the state is dropped after this function, outside the lock.
        if self.state.is_some()
            && let Some(slot) = lock(&IDLE).iter_mut().find(|slot| slot.is_none())
        {
            *slot = self.state.take();
        }
    }
}

impl Objects {
    fn record<'py>(&mut self, py: Python<'py>, tokens: &mut Tokens<'_, '_>) -> PyResult<Bound<'py, PyAny>> {
        let count = if let Some(Token::Object(count)) = tokens.next() { *count } else { 0 };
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

    fn object<'py>(
        &mut self,
        py: Python<'py>,
        count: usize,
        tokens: &mut Tokens<'_, '_>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let dict = PyDict::new(py);
        for _ in 0..count {
            dict.set_item(self.name(py, tokens), self.value(py, tokens)?)?;
        }
        Ok(dict.into_any())
    }

    /// Consumes the name of a field.
    pub fn name<'py>(&mut self, py: Python<'py>, tokens: &mut Tokens<'_, '_>) -> Bound<'py, PyString> {
        self.names.get(py, if let Some(Token::Name(name)) = tokens.next() { name } else { "" })
    }

    /// Consumes a value.
    pub fn value<'py>(
        &mut self,
        py: Python<'py>,
        tokens: &mut Tokens<'_, '_>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let is_native = self.form == Form::Native;
        if is_native && let Some(value) = labels::take(tokens) {
            return row_values::object_of(py, &value);
        }
        let is_float =
            |magnitude| self.form == Form::FloatsOnly || (is_native && magnitude > MAX_EXACT_INTEGER);
        match tokens.next().copied() {
            Some(Token::Text(text) | Token::Name(text)) => text.into_bound_py_any(py),
            // The integers were stored as floats, so these casts are exact.
            Some(Token::Integer(number)) if is_float(number.unsigned_abs()) => {
                (number as f64).into_bound_py_any(py)
            }
            Some(Token::Unsigned(number)) if is_float(number) => (number as f64).into_bound_py_any(py),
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
