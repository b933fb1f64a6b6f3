//! Exposes the core's table of options.

use hstreamdb::bindings::OptionKind;
use pyo3::{
    prelude::*,
    types::{PyDict, PyList},
};

/// Returns one dict per option, with the keys scope, name, kind, unit, default and doc.
#[pyfunction]
pub fn option_table(py: Python<'_>) -> PyResult<Bound<'_, PyList>> {
    let table = PyList::empty(py);
    for option in hstreamdb::bindings::option_table() {
        let row = PyDict::new(py);
        row.set_item("scope", option.scope.name())?;
        row.set_item("name", option.name)?;
        row.set_item("kind", kind(option.kind))?;
        row.set_item("unit", option.unit)?;
        row.set_item("default", option.default)?;
        row.set_item("doc", option.doc)?;
        table.append(row)?;
    }
    Ok(table)
}

fn kind(kind: OptionKind) -> String {
    match kind {
        OptionKind::Bool => "bool".into(),
        OptionKind::Integer { min, max } => format!("int from {min} to {max}"),
        OptionKind::Number => "float".into(),
        OptionKind::Text => "str".into(),
        OptionKind::Bytes => "bytes or str".into(),
        OptionKind::Choice(words) => format!("one of {}", words.join(", ")),
        OptionKind::TextMap => "mapping of str to str".into(),
    }
}
