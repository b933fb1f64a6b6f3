//! Decodes the values of a statement's parameters, and counts their uses.

use super::description::Findings;
use super::scope::unbound;
use crate::syntax::suggest::nearest;
use crate::values::{Type, Value};
use hstream_query::engine::{Context, ParameterSet, SqlError, TypedParameters, ZoneUses};
use hstreamdb_proto::label;
use hstreamdb_proto::sql_error::{Fault, SqlState};
use hstreamdb_proto::sql_value::pg_type::PgType;
use serde_json::value::RawValue;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

/// Maximum size of a statement's parameter values, counting each use.
const MAX_BYTES: usize = 4 << 20;

/// The entry of the parameters' object that has the times without a zone. See `docs/protocol/README.md`.
const WALL_CLOCK: &str = "@wall_clock";

type ByName = BTreeMap<String, Value<'static>>;

/// The values of a statement's parameters, by name or number.
#[derive(Debug, Default)]
pub(super) struct ParameterValues {
    values: ByName,
    /// The parameters that have times without a zone, with those times as strings.
    wall_clock: ByName,
    /// The parameters that were given as floats. `values` has a whole one as an integer.
    floats: BTreeSet<String>,
    /// The number of positional values.
    positional: usize,
    /// The highest position that the statement uses.
    highest_used: usize,
    used_bytes: usize,
    /// The number of uses of the parameters in `wall_clock`.
    pub(super) wall_clock_uses: usize,
    /// Whether [`ParameterValues::take`] returns a time without a zone as that time in UTC, as SQL reads it in a
    /// record.
    pub(super) gives_wall_clock: bool,
    /// The types of a session's parameters.
    pub(super) types: Vec<Option<PgType>>,
    /// Whether the statement is the `SELECT` of a session's `INSERT` or `UPDATE`.
    pub(super) is_written: bool,
    /// Set while a statement is described.
    pub(super) findings: Option<Arc<Mutex<Findings>>>,
    /// Set while the statement of a session is described.
    pub(super) zone_uses: Option<ZoneUses>,
}

impl ParameterValues {
    /// Decodes [`Context::parameters`].
    pub(super) fn of_context(context: &Context) -> Result<ParameterValues, SqlError> {
        let decoded = match &context.typed_parameters {
            Some(typed) => ParameterValues::of_typed(typed),
            None => ParameterValues::decode(&context.parameters),
        };
        let decoded = decoded.map_err(unbound)?;
        Ok(ParameterValues { findings: context.attachment.get().or(decoded.findings), ..decoded })
    }

    /// Takes the first set.
    fn of_typed(typed: &TypedParameters) -> Result<ParameterValues, Fault> {
        let Some(set) = typed.sets.first() else { return Ok(ParameterValues::default()) };
        let mut budget = ValueBudget::default();
        let values =
            (0..set.values.len()).map(|index| Ok(((index + 1).to_string(), budget.take(set, index)?)));
        Ok(ParameterValues {
            values: values.collect::<Result<_, Fault>>()?,
            types: set.types.to_vec(),
            is_written: typed.is_written,
            zone_uses: typed.described.clone(),
            findings: typed.described.is_some().then(|| Findings::new(&set.types, BTreeMap::new())),
            ..ParameterValues::default()
        })
    }

    fn decode(text: &str) -> Result<ParameterValues, Fault> {
        let invalid = |error| format!("the parameters must be a JSON array or object: {error}");
        let mut given: BTreeMap<String, &RawValue> = match text.trim_start().chars().next() {
            None => return Ok(ParameterValues::default()),
            _ if text.len() > MAX_BYTES => return Err(too_large()),
            Some('[') => {
                let values: Vec<&RawValue> = serde_json::from_str(text).map_err(invalid)?;
                let positional = values.len();
                let numbers = (1_usize..).map(|number| number.to_string());
                return Ok(ParameterValues {
                    positional,
                    ..ParameterValues::of(numbers.zip(values).collect())?
                });
            }
            Some(_) => serde_json::from_str(text).map_err(invalid)?,
        };
        let mut wall_clock = ByName::new();
        let mut positional = 0;
        if let Some(times) = given.remove(WALL_CLOCK) {
            wall_clock = decoded(serde_json::from_str(times.get()).map_err(invalid)?)?;
            if given.keys().all(|name| name.parse::<usize>().is_ok()) {
                positional = given.len();
            }
        }
        Ok(ParameterValues { wall_clock, positional, ..ParameterValues::of(given)? })
    }

    fn of(given: BTreeMap<String, &RawValue>) -> Result<ParameterValues, Fault> {
        let floats =
            given.iter().filter(|(_, json)| is_float(json.get())).map(|(name, _)| name.clone()).collect();
        Ok(ParameterValues { values: decoded(given)?, floats, ..ParameterValues::default() })
    }

    /// The value of a parameter that was given as a float without a fraction.
    pub(super) fn whole_float(&self, placeholder: &str) -> Option<f64> {
        match self.get(placeholder)? {
            Value::Integer(number) if self.floats.contains(name(placeholder)) => Some(*number as f64),
            _ => None,
        }
    }

    pub(super) fn get(&self, placeholder: &str) -> Option<&Value<'static>> {
        self.values.get(name(placeholder))
    }

    pub(super) fn wall_clock(&self, placeholder: &str) -> Option<&Value<'static>> {
        self.wall_clock.get(name(placeholder))
    }

    /// Returns the value for one use of a placeholder.
    pub(super) fn take(&mut self, placeholder: &str) -> Result<Value<'static>, Fault> {
        let Some(value) = self.get(placeholder).cloned() else {
            let near = nearest(name(placeholder), self.values.keys().map(String::as_str));
            return Err(SqlState::UndefinedParameter
                .fault(format!("no value was given for the parameter {placeholder}{near}")));
        };
        let value = match self.wall_clock(placeholder) {
            Some(Value::Text(time)) if self.gives_wall_clock => Type::Timestamp.read(time)?,
            _ => value,
        };
        self.wall_clock_uses += usize::from(self.wall_clock(placeholder).is_some());
        self.used_bytes += value.text_bytes();
        self.highest_used = self.highest_used.max(name(placeholder).parse().unwrap_or(0));
        if self.used_bytes > MAX_BYTES { Err(too_large()) } else { Ok(value) }
    }

    /// Fails if there are more positional values than the statement uses.
    pub(super) fn check_used(&self) -> Result<(), Fault> {
        match (self.positional, self.highest_used) {
            (given, used) if given > used => Err(format!(
                "{given} parameter values were given, but the statement uses {used}: write $1 or ?, without quotes"
            ).into()),
            _ => Ok(()),
        }
    }
}

/// Counts the bytes of the typed values that one statement uses.
#[derive(Default)]
pub(super) struct ValueBudget(usize);

impl ValueBudget {
    /// Returns a value in the form that it has on any node, whether or not it has come there as JSON.
    pub(super) fn take(&mut self, set: &ParameterSet, index: usize) -> Result<Value<'static>, Fault> {
        let missing = || {
            SqlState::UndefinedParameter.fault(format!("no value was given for the parameter ${}", index + 1))
        };
        let value = set.values.get(index).ok_or_else(missing)?;
        self.0 += value.text_bytes();
        let is_float = matches!(set.types.get(index), Some(Some(known)) if known.column_type().types().only() == Some(Type::Float));
        match value {
            _ if self.0 > MAX_BYTES => Err(too_large()),
            Value::Json(text) => Value::of_any_json(text).ok_or_else(|| too_deep(&(index + 1).to_string())),
            _ if is_float => Ok(value.to_float().map_or_else(|| value.clone(), Value::Float)),
            Value::Float(number) => Ok(Value::of_number(*number)),
            _ => Ok(value.clone()),
        }
    }
}

fn too_deep(name: &str) -> Fault {
    format!("the value of the parameter {name} is nested too deeply or out of range").into()
}

fn name(placeholder: &str) -> &str {
    placeholder.get(1..).unwrap_or_default()
}

/// Whether JSON is a labelled float, or a number such as `4.0`.
fn is_float(json: &str) -> bool {
    match json.strip_prefix('{') {
        Some(object) => object.trim_start().get(1..).is_some_and(|key| key.starts_with(label::name::FLOAT)),
        None => !json.starts_with(['"', '[']) && json.contains(['.', 'e', 'E']),
    }
}

fn too_large() -> Fault {
    format!("the parameters have more than {MAX_BYTES} bytes").into()
}

fn decoded(given: BTreeMap<String, &RawValue>) -> Result<ByName, Fault> {
    let values = given.into_iter().map(|(name, text)| match Value::of_any_json(text.get()) {
        Some(value) => Ok((name, value)),
        None => Err(too_deep(&name)),
    });
    values.collect()
}
