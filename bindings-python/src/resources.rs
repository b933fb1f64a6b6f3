//! Converts the core's values to Python. Structs become the named tuples of `hstreamdb.resources`.

use crate::{classes::CLASSES, errors, gate, record_id};
use hstreamdb::{ClientEvent, ReadGap, bindings::Value};
use pyo3::{
    IntoPyObjectExt,
    call::PyCallArgs,
    exceptions::{PyNotImplementedError, PyValueError},
    prelude::*,
    types::{PyDict, PyList, PyTuple},
};

fn make<'py>(py: Python<'py>, class: &str, fields: impl PyCallArgs<'py>) -> PyResult<Py<PyAny>> {
    let _staying = gate::stay(py);
    Ok(py.import("hstreamdb.resources")?.getattr(class)?.call1(fields)?.unbind())
}

/// Returns the converter for a call's result. Some results differ from the core's table of calls.
pub fn result_of(
    call: &'static str,
    given: &[(String, Value)],
) -> impl FnOnce(Python<'_>, Value) -> PyResult<Py<PyAny>> + Send + 'static {
    let stream = given.iter().find(|(name, _)| name == "stream").map(|(_, stream)| stream.clone());
    move |py, value| match (call, value) {
        ("list_shards" | "shard_for_key", value) => python(py, with_stream(value, &stream.into())),
        ("trim_shards", Value::List(ids)) => {
            let by_shard = |id| match id {
                Value::RecordId(id) => Some((id.shard_id.into(), id.into())),
                _ => None,
            };
            python(py, Value::Map(ids.into_iter().filter_map(by_shard).collect()))
        }
        ("get_subscription", Value::Struct(_, mut fields)) => {
            let checkpoints = python(py, fields.pop().into())?;
            (make(py, "Subscription", tuple(py, fields)?)?, checkpoints).into_py_any(py)
        }
        (_, value) => python(py, value),
    }
}

/// Adapts shards to Python's `Shard`, which has the stream name but does not say whether the shard accepts records.
fn with_stream(value: Value, stream: &Value) -> Value {
    match value {
        Value::List(shards) => {
            shards.into_iter().map(|shard| with_stream(shard, stream)).collect::<Vec<_>>().into()
        }
        Value::Struct(spec, mut fields) => {
            fields.insert(1, stream.clone());
            fields.truncate(5);
            Value::Struct(spec, fields)
        }
        other => other,
    }
}

/// Converts a core value to Python.
pub fn python(py: Python<'_>, value: Value) -> PyResult<Py<PyAny>> {
    match value {
        Value::Null => Ok(py.None()),
        Value::Bool(value) => value.into_py_any(py),
        Value::Integer(number) => number.into_py_any(py),
        Value::Id(number) => number.into_py_any(py),
        Value::Hash(number) => number.into_py_any(py),
        Value::Number(number) => number.into_py_any(py),
        Value::Text(text) => text.into_py_any(py),
        Value::Word(word) => word.into_py_any(py),
        Value::RecordId(id) => record_id::make(py, id),
        Value::Error(error) => errors::raise(py, &error).into_value(py).into_py_any(py),
        Value::Json(json) => {
            let text =
                serde_json::to_string(&json).map_err(|error| PyValueError::new_err(error.to_string()))?;
            Ok(py.import("json")?.call_method1("loads", (text,))?.unbind())
        }
        Value::List(values) => tuple(py, values)?.to_list().into_py_any(py),
        Value::Map(pairs) => {
            let map = PyDict::new(py);
            for (name, value) in pairs {
                map.set_item(python(py, name)?, python(py, value)?)?;
            }
            map.into_py_any(py)
        }
        Value::Struct(spec, fields) => {
            let class =
                CLASSES.iter().find(|(name, _)| *name == spec.name).map_or(spec.name, |(_, class)| class);
            make(py, class, tuple(py, fields)?)
        }
        other => Err(PyNotImplementedError::new_err(format!("{other:?} has no form in Python"))),
    }
}

fn tuple(py: Python<'_>, values: Vec<Value>) -> PyResult<Bound<'_, PyTuple>> {
    let values: Vec<_> = values.into_iter().map(|value| python(py, value)).collect::<PyResult<_>>()?;
    PyTuple::new(py, values)
}

/// `ReadGap(shard_id, kind, first_batch, last_batch)`.
pub fn gaps<'py>(py: Python<'py>, gaps: &[ReadGap]) -> PyResult<Bound<'py, PyList>> {
    let list = PyList::empty(py);
    for gap in gaps {
        let (first, last) = gap.batches.unzip();
        list.append(make(py, "ReadGap", (gap.shard_id, gap.kind.name(), first, last))?)?;
    }
    Ok(list)
}

/// `ClientEvent(kind, node, address, before, connections, error)`; unused fields are `None`.
pub fn client_event(py: Python<'_>, event: ClientEvent) -> PyResult<Py<PyAny>> {
    let mut member = None;
    let mut address = None;
    let mut before = None;
    let mut connections = None;
    let mut error = None;
    let kind = match event {
        ClientEvent::NodeAdded(node) => {
            member = Some(node);
            "node_added"
        }
        ClientEvent::NodeRemoved(node) => {
            member = Some(node);
            "node_removed"
        }
        ClientEvent::NodeStateChanged { node, before: was } => {
            (member, before) = (Some(node), Some(was.name()));
            "node_state_changed"
        }
        ClientEvent::NodeSuspect { address: at, error: why } => {
            (address, error) = (Some(at), Some(why));
            "node_suspect"
        }
        ClientEvent::NodeTrusted { address: at } => {
            address = Some(at);
            "node_trusted"
        }
        ClientEvent::Connected { address: at, connections: open } => {
            (address, connections) = (Some(at), Some(open));
            "connected"
        }
        ClientEvent::Disconnected { address: at, connections: open } => {
            (address, connections) = (Some(at), Some(open));
            "disconnected"
        }
        ClientEvent::DiscoveryFailed(why) => {
            error = Some(why);
            "discovery_failed"
        }
        ClientEvent::Closed => "closed",
        // An event added in a later version of the core.
        _ => "unknown",
    };
    let address = address.or_else(|| member.as_ref().map(|node| node.address.clone()));
    let error = error.map(|error| errors::raise(py, &error).into_value(py));
    make(
        py,
        "ClientEvent",
        (
            kind,
            python(py, member.into())?,
            address.map(|address| address.to_string()),
            before,
            connections,
            error,
        ),
    )
}
