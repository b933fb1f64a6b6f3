//! Builds the rows of set functions as arrays of arrays. Statements cannot name these calls.

use super::arguments::{ANY, JSON, array};
use crate::expressions::function_entry::Function;
use crate::values::{Value, quoted};
use hstreamdb_proto::sql_error::{Fault, SqlState};

/// Pairs the elements of arrays by position. A shorter array continues with NULLs.
pub(crate) static ZIP: Function = Function::new("UNNEST", &[JSON], JSON, |of| {
    let arrays = of.iter().map(|array| if array.is_null() { Ok(Vec::new()) } else { array.elements() });
    let arrays = arrays.collect::<Result<Vec<_>, _>>()?;
    array((0..arrays.iter().map(Vec::len).max().unwrap_or(0)).map(|index| {
        let row: Vec<&str> = arrays.iter().map(|array| array.get(index).copied().unwrap_or("null")).collect();
        format!("[{}]", row.join(","))
    }))
})
.variadic()
.accepting_null();

/// Each element of an array alone.
pub(crate) static ELEMENTS: Function = Function::new("JSONB_ARRAY_ELEMENTS", &[ANY], JSON, |of| {
    let elements = of[0].elements().map_err(|_| wrong_shape(&of[0], "array"))?;
    array(elements.iter().map(|element| format!("[{element}]")))
});

/// The name and the value of each field of an object. As in `jsonb`, shorter names come first.
pub(crate) static FIELDS: Function = Function::new("JSONB_EACH", &[ANY], JSON, |of| {
    let mut fields = Vec::from_iter(of[0].fields().map_err(|_| wrong_shape(&of[0], "object"))?);
    fields.sort_by_key(|(name, _)| name.len());
    array(fields.iter().map(|(name, value)| format!("[{},{value}]", quoted(name))))
});

fn wrong_shape(value: &Value<'_>, shape: &str) -> Fault {
    let advice = format!("select the rows with JSONB_TYPEOF(…) = '{shape}'");
    SqlState::InvalidParameterValue.fault(format!("{} is not an {shape}: {advice}", value.shown()))
}
