//! Exposes the core's tables of options, metrics and statistics, and `plain_row`.

use crate::gate;
use hstreamdb::{Row, Stat, bindings::OptionKind};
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
        OptionKind::TextList => "list of str".into(),
    }
}

/// Returns one dict per metric of `Client.metrics`, with the keys name, kind and doc.
#[pyfunction]
pub fn metric_table(py: Python<'_>) -> PyResult<Bound<'_, PyList>> {
    let table = PyList::empty(py);
    for metric in hstreamdb::metric_table() {
        let row = PyDict::new(py);
        row.set_item("name", metric.name)?;
        row.set_item("kind", metric.kind.name())?;
        row.set_item("doc", metric.doc)?;
        table.append(row)?;
    }
    Ok(table)
}

/// Returns one dict per statistic, with the keys name, subject, unit, level and doc. `level` is true for a gauge.
#[pyfunction]
pub fn stat_table(py: Python<'_>) -> PyResult<Bound<'_, PyList>> {
    let table = PyList::empty(py);
    for stat in Stat::ALL {
        let row = PyDict::new(py);
        row.set_item("name", stat.name())?;
        row.set_item("subject", stat.subject().name())?;
        row.set_item("unit", stat.unit().name())?;
        row.set_item("level", stat.is_level())?;
        row.set_item("doc", stat.doc())?;
        table.append(row)?;
    }
    Ok(table)
}

/// Converts the SQL values in a query row to plain values: numbers, and strings for times, intervals and Base64.
///
/// >>> from hstreamdb import plain_row
/// >>> plain_row({"n": {"$numberLong": "22"}, "city": "Ulm"})
/// {'city': 'Ulm', 'n': 22}
#[pyfunction]
pub fn plain_row<'py>(py: Python<'py>, row: &Bound<'py, PyDict>) -> PyResult<Bound<'py, PyAny>> {
    let _staying = gate::stay(py);
    let json = py.import("json")?;
    let text: String = json.call_method1("dumps", (row,))?.extract()?;
    let invalid = |error: serde_json::Error| pyo3::exceptions::PyValueError::new_err(error.to_string());
    let row: Row = serde_json::from_str(&text).map_err(invalid)?;
    let plain = serde_json::to_string(&hstreamdb::bindings::plain_row(row)).map_err(invalid)?;
    json.call_method1("loads", (plain,))
}
