//! Converts the instances of a model directly to and from payloads, without Python code per field.
//!
//! `hstreamdb._plans` describes the models whose values cannot change in a round trip. A plan handles only values of
//! exactly the declared types, and records with exactly the declared fields. It declines all others, and the codec then
//! takes its general path.

use crate::{
    dict_decoder::Objects,
    labels::{self, Tokens},
    limit::Limit,
    row_values,
    typed_encoder::{self, Api, Refusal, check_depth, uuid_class},
    utf8,
};
use hstreamdb::bindings::{StructEncoder, Token, label::MAX_PLAIN_INTEGER};
use pyo3::{
    IntoPyObjectExt as _,
    exceptions::PyValueError,
    intern,
    prelude::*,
    types::{PyBool, PyDateTime, PyDict, PyFloat, PyInt, PyList, PyString, PyTuple, PyType},
};

/// The lengths of a `datetime` without a zone as text: without and with microseconds.
const NAIVE_TIME_LENGTHS: [usize; 2] = [19, 26];
/// The length of a UUID with hyphens.
const UUID_LENGTH: usize = 36;

/// The declared type of a value.
#[derive(Debug)]
pub enum Plan {
    /// A `str`.
    Text,
    /// An `int`.
    Integer,
    /// A `float`.
    Float,
    /// A `bool`.
    Bool,
    /// An instance of this class: a decimal, a time, a UUID or bytes.
    Scalar(Py<PyType>),
    /// `Any`. Only JSON values are planned.
    Json,
    /// The members of an enum or a `Literal`, each with its stored string or integer.
    Choice(Vec<(Py<PyAny>, Py<PyAny>)>),
    /// `None`, or a value.
    Optional(Box<Plan>),
    /// A value within these limits.
    Limited(Box<Plan>, Vec<Limit>),
    /// A `list`.
    List(Box<Plan>),
    /// A `dict` with strings as keys.
    Dict(Box<Plan>),
    /// An instance of one of these classes. If there are several, a field tells them apart.
    Models(Vec<Model>),
}

/// A class with fields.
#[derive(Debug)]
pub struct Model {
    class: Py<PyType>,
    /// Sorted by name, as in a payload.
    fields: Vec<Field>,
}

#[derive(Debug)]
struct Field {
    name: String,
    content: Content,
}

#[derive(Debug)]
enum Content {
    /// The name of an attribute, its position among the constructor's arguments, and its type.
    Attribute(Py<PyString>, usize, Plan),
    /// A constant string or integer that identifies the class.
    Tag(Py<PyAny>),
}

/// A field in a description: its name, and either an attribute with its position and type, or a tag.
type FieldDescription<'py> = (String, Option<Py<PyString>>, usize, Bound<'py, PyAny>);

fn declined() -> Refusal {
    Refusal::of_value(String::new())
}

fn require(condition: bool) -> Result<(), Refusal> {
    if condition { Ok(()) } else { Err(declined()) }
}

fn require_within(limits: &[Limit], value: &Bound<'_, PyAny>) -> Result<(), Refusal> {
    limits.iter().try_for_each(|limit| require(limit.allows(value)?))
}

impl Plan {
    /// Reads a description of `hstreamdb._plans`.
    pub fn of(description: &Bound<'_, PyAny>) -> PyResult<Plan> {
        let (kind, detail): (String, Bound<'_, PyAny>) = description.extract()?;
        let inner = || Plan::of(&detail).map(Box::new);
        Ok(match kind.as_str() {
            "str" => Plan::Text,
            "int" => Plan::Integer,
            "float" => Plan::Float,
            "bool" => Plan::Bool,
            "json" => Plan::Json,
            "scalar" => Plan::Scalar(detail.cast::<PyType>()?.clone().unbind()),
            "choice" => Plan::Choice(detail.extract()?),
            "optional" => Plan::Optional(inner()?),
            "limited" => {
                let (plan, limits): (Bound<'_, PyAny>, Vec<Bound<'_, PyAny>>) = detail.extract()?;
                let limits = limits.iter().map(Limit::of).collect::<PyResult<_>>()?;
                Plan::Limited(Box::new(Plan::of(&plan)?), limits)
            }
            "list" => Plan::List(inner()?),
            "dict" => Plan::Dict(inner()?),
            "models" => {
                Plan::Models(detail.try_iter()?.map(|each| Model::of(&each?)).collect::<PyResult<_>>()?)
            }
            other => return Err(PyValueError::new_err(format!("unknown kind of plan: {other}"))),
        })
    }

    /// Writes a value. The caller holds `gate::stay`, and discards the encoder after a refusal.
    pub fn write(&self, encoder: &mut StructEncoder, value: &Bound<'_, PyAny>) -> Result<(), Refusal> {
        let py = value.py();
        match self {
            Plan::Text => encoder.text(&utf8::of(value.cast_exact::<PyString>().map_err(|_| declined())?)?),
            Plan::Bool => encoder.bool(value.cast_exact::<PyBool>().map_err(|_| declined())?.is_true()),
            Plan::Integer => {
                require(value.is_exact_instance_of::<PyInt>())?;
                typed_encoder::write_integer(encoder, value, Api::Own)?;
            }
            Plan::Float => match value.cast_exact::<PyFloat>() {
                Ok(number) => typed_encoder::write_float(encoder, number.value())?,
                Err(_) => write_small_integer(encoder, value)?,
            },
            Plan::Scalar(class) => {
                require(
                    value.get_type().is(class) && typed_encoder::write_scalar(encoder, value, &mut false)?,
                )?;
            }
            Plan::Json => write_json(encoder, value)?,
            Plan::Choice(choices) => {
                let class = value.get_type();
                let is_it = |choice: &Bound<'_, PyAny>| {
                    choice.is(value) || (choice.get_type().is(&class) && choice.eq(value).unwrap_or(false))
                };
                let (_, stored) =
                    choices.iter().find(|(choice, _)| is_it(choice.bind(py))).ok_or_else(declined)?;
                write_json(encoder, stored.bind(py))?;
            }
            Plan::Optional(_) if value.is_none() => encoder.null(),
            Plan::Optional(plan) => plan.write(encoder, value)?,
            Plan::Limited(plan, limits) => {
                plan.write(encoder, value)?;
                require_within(limits, value)?;
            }
            Plan::List(item) => item.write_list(encoder, value)?,
            Plan::Dict(field) => field.write_dict(encoder, value)?,
            Plan::Models(models) => {
                let class = value.get_type();
                models
                    .iter()
                    .find(|model| class.is(&model.class))
                    .ok_or_else(declined)?
                    .write(encoder, value)?;
            }
        }
        Ok(())
    }

    fn write_list(&self, encoder: &mut StructEncoder, list: &Bound<'_, PyAny>) -> Result<(), Refusal> {
        check_depth(encoder)?;
        encoder.begin_list();
        for item in list.cast_exact::<PyList>().map_err(|_| declined())? {
            self.write(encoder, &item)?;
        }
        encoder.end();
        Ok(())
    }

    fn write_dict(&self, encoder: &mut StructEncoder, dict: &Bound<'_, PyAny>) -> Result<(), Refusal> {
        // Iterate over a copy: Python code can run during the loop.
        let dict = dict.cast_exact::<PyDict>().map_err(|_| declined())?.copy()?;
        check_depth(encoder)?;
        encoder.begin_object();
        for (name, field) in &dict {
            encoder.name(&utf8::of(name.cast_exact::<PyString>().map_err(|_| declined())?)?);
            self.write(encoder, &field)?;
        }
        encoder.end_plain().map_err(Refusal::of_value)
    }

    /// Reads a value from tokens with sorted fields. The classes must take their fields as positional arguments.
    pub fn read<'py>(
        &self,
        py: Python<'py>,
        objects: &mut Objects,
        tokens: &mut Tokens<'_, '_>,
    ) -> Result<Bound<'py, PyAny>, Refusal> {
        let start = tokens.clone();
        let value = match (self, *tokens.next().ok_or_else(declined)?) {
            (Plan::Text, Token::Text(text)) => text.into_bound_py_any(py)?,
            (Plan::Bool, Token::Bool(truth)) => truth.into_bound_py_any(py)?,
            (Plan::Integer, Token::Integer(number)) => number.into_bound_py_any(py)?,
            (Plan::Float, Token::Float(number)) => number.into_bound_py_any(py)?,
            // The number was stored as a float, so the cast is exact.
            (Plan::Float, Token::Integer(number)) => (number as f64).into_bound_py_any(py)?,
            (Plan::Integer, Token::Object(1)) => read_label(&py.get_type::<PyInt>(), start, tokens)?,
            (Plan::Scalar(class), Token::Object(1)) => read_label(class.bind(py), start, tokens)?,
            (Plan::Scalar(class), Token::Text(text)) => read_text(class.bind(py), text)?,
            (Plan::Choice(choices), token) => {
                let choice = choices.iter().find(|(_, stored)| is_stored(stored.bind(py), token));
                choice.ok_or_else(declined)?.0.bind(py).clone()
            }
            (Plan::Optional(_), Token::Null) => py.None().into_bound(py),
            (Plan::Optional(plan), _) => {
                *tokens = start;
                plan.read(py, objects, tokens)?
            }
            (Plan::Limited(plan, limits), _) => {
                *tokens = start;
                let value = plan.read(py, objects, tokens)?;
                require_within(limits, &value)?;
                value
            }
            (Plan::Json, _) => {
                *tokens = start;
                objects.value(py, tokens)?
            }
            (Plan::List(item), Token::List(count)) => {
                let list = PyList::empty(py);
                for _ in 0..count {
                    list.append(item.read(py, objects, tokens)?)?;
                }
                list.into_any()
            }
            (Plan::Dict(field), Token::Object(count)) => {
                require(labels::take(&mut start.clone()).is_none())?;
                let dict = PyDict::new(py);
                for _ in 0..count {
                    dict.set_item(objects.name(py, tokens), field.read(py, objects, tokens)?)?;
                }
                dict.into_any()
            }
            (Plan::Models(models), Token::Object(count)) => {
                for model in models.iter().filter(|model| model.fields.len() == count) {
                    let mut rest = tokens.clone();
                    match model.read(py, objects, &mut rest) {
                        Err(Refusal::Field(..)) => {}
                        outcome => {
                            *tokens = rest;
                            return outcome;
                        }
                    }
                }
                return Err(declined());
            }
            _ => return Err(declined()),
        };
        Ok(value)
    }
}

impl Model {
    fn of(description: &Bound<'_, PyAny>) -> PyResult<Model> {
        let (class, described): (Py<PyType>, Vec<FieldDescription<'_>>) = description.extract()?;
        let mut fields = Vec::with_capacity(described.len());
        for (name, attribute, position, detail) in described {
            let content = match attribute {
                Some(attribute) => Content::Attribute(attribute, position, Plan::of(&detail)?),
                None => Content::Tag(detail.unbind()),
            };
            fields.push(Field { name, content });
        }
        fields.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(Model { class, fields })
    }

    fn write(&self, encoder: &mut StructEncoder, instance: &Bound<'_, PyAny>) -> Result<(), Refusal> {
        check_depth(encoder)?;
        encoder.begin_object();
        for Field { name, content } in &self.fields {
            encoder.name(name);
            match content {
                Content::Attribute(attribute, _, plan) => {
                    plan.write(encoder, &instance.getattr(attribute)?)?
                }
                Content::Tag(tag) => write_json(encoder, tag.bind(instance.py()))?,
            }
        }
        encoder.end();
        Ok(())
    }

    fn read<'py>(
        &self,
        py: Python<'py>,
        objects: &mut Objects,
        tokens: &mut Tokens<'_, '_>,
    ) -> Result<Bound<'py, PyAny>, Refusal> {
        let count =
            self.fields.iter().filter(|field| matches!(field.content, Content::Attribute(..))).count();
        let mut arguments = vec![None; count];
        for Field { name, content } in &self.fields {
            require(matches!(tokens.next(), Some(Token::Name(stored)) if stored == name))?;
            match content {
                Content::Attribute(_, position, plan) => {
                    *arguments.get_mut(*position).ok_or_else(declined)? =
                        Some(plan.read(py, objects, tokens)?);
                }
                Content::Tag(tag) => {
                    require(tokens.next().is_some_and(|token| is_stored(tag.bind(py), *token)))?
                }
            }
        }
        Ok(self.class.bind(py).call1(PyTuple::new(py, arguments)?)?)
    }
}

fn write_small_integer(encoder: &mut StructEncoder, value: &Bound<'_, PyAny>) -> Result<(), Refusal> {
    require(value.is_exact_instance_of::<PyInt>())?;
    let integer: i64 = value.extract()?;
    require(integer.unsigned_abs() <= MAX_PLAIN_INTEGER)?;
    encoder.number(integer as f64);
    Ok(())
}

fn write_json(encoder: &mut StructEncoder, value: &Bound<'_, PyAny>) -> Result<(), Refusal> {
    if value.is_exact_instance_of::<PyString>() {
        Plan::Text.write(encoder, value)
    } else if value.is_exact_instance_of::<PyBool>() {
        Plan::Bool.write(encoder, value)
    } else if value.is_exact_instance_of::<PyDict>() {
        Plan::Json.write_dict(encoder, value)
    } else if value.is_exact_instance_of::<PyList>() {
        Plan::Json.write_list(encoder, value)
    } else if value.is_none() {
        encoder.null();
        Ok(())
    } else {
        Plan::Float.write(encoder, value)
    }
}

/// Whether a token is this string or integer.
fn is_stored(stored: &Bound<'_, PyAny>, token: Token<'_>) -> bool {
    match (stored.cast_exact::<PyString>(), token) {
        (Ok(stored), Token::Text(text)) => utf8::of(stored).is_ok_and(|stored| stored == text),
        (Err(_), Token::Integer(number)) => stored.extract::<i64>().is_ok_and(|stored| stored == number),
        _ => false,
    }
}

/// Reads the label at `start`, if its value has exactly this class.
fn read_label<'py, 't, 'a>(
    class: &Bound<'py, PyType>,
    start: Tokens<'t, 'a>,
    tokens: &mut Tokens<'t, 'a>,
) -> Result<Bound<'py, PyAny>, Refusal> {
    *tokens = start;
    let value = row_values::object_of(class.py(), &labels::take(tokens).ok_or_else(declined)?)?;
    require(value.get_type().is(class))?;
    Ok(value)
}

/// Reads the scalars that are stored as strings: a UUID, and a `datetime` without a zone.
fn read_text<'py>(class: &Bound<'py, PyType>, text: &str) -> Result<Bound<'py, PyAny>, Refusal> {
    let py = class.py();
    if class.is(py.get_type::<PyDateTime>()) && NAIVE_TIME_LENGTHS.contains(&text.len()) {
        return Ok(class.call_method1(intern!(py, "fromisoformat"), (text,))?);
    }
    require(class.is(uuid_class(py)?) && text.len() == UUID_LENGTH)?;
    Ok(class.call1((text,))?)
}
