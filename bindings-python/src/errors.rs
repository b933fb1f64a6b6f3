//! Creates one subclass of `HStreamError` per error kind of the core.

use hstreamdb::{Error, ErrorKind, FailureAction, bindings::handlers::cause_chain};
use pyo3::{
    exceptions::{PyException, PyTimeoutError},
    prelude::*,
    sync::PyOnceLock,
    types::{PyDict, PyTuple, PyType},
};
use std::{error::Error as StdError, fmt};

struct Tree {
    base: Py<PyType>,
    kinds: Vec<(ErrorKind, Py<PyType>)>,
}

static TREE: PyOnceLock<Tree> = PyOnceLock::new();

/// Attributes with class-level defaults, so that they also exist on instances that a test creates.
const ATTRIBUTES: [&str; 11] = [
    "kind",
    "status",
    "code",
    "sqlstate",
    "position",
    "message",
    "extra",
    "node",
    "operation",
    "resource",
    "errors",
];

fn tree(py: Python<'_>) -> PyResult<&Tree> {
    TREE.get_or_try_init(py, || {
        let defaults = PyDict::new(py);
        for name in ATTRIBUTES {
            defaults.set_item(name, py.None())?;
        }
        defaults.set_item("ids", py.None())?;
        defaults.set_item("tries", 0)?;
        defaults.set_item("retryable", false)?;
        defaults.set_item("may_have_been_applied", false)?;
        // `new_type` drops the dict before using it, so a second reference must outlive the call.
        let base = PyErr::new_type(
            py,
            c"hstreamdb.errors.HStreamError",
            Some(c"Base class of all client errors. The message is one line that says what to do."),
            Some(&py.get_type::<PyException>()),
            Some(defaults.clone().into_any().unbind()),
        )?;
        let mut kinds = Vec::with_capacity(ErrorKind::ALL.len());
        for &kind in ErrorKind::ALL {
            let dict = PyDict::new(py);
            dict.set_item("__module__", "hstreamdb.errors")?;
            dict.set_item("__doc__", kind.doc())?;
            dict.set_item("kind", kind.name())?;
            let mut bases = vec![base.bind(py).clone()];
            bases.extend((kind == ErrorKind::Timeout).then(|| py.get_type::<PyTimeoutError>()));
            let class = py.get_type::<PyType>().call1((kind.class_name(), PyTuple::new(py, bases)?, dict))?;
            kinds.push((kind, class.cast_into::<PyType>()?.unbind()));
        }
        Ok(Tree { base, kinds })
    })
}

/// Adds the exception classes and their list `ERROR_CLASSES` to the extension module.
pub fn register(module: &Bound<'_, PyModule>) -> PyResult<()> {
    let py = module.py();
    let tree = tree(py)?;
    module.add("HStreamError", tree.base.clone_ref(py))?;
    let mut classes = Vec::with_capacity(tree.kinds.len());
    for (kind, class) in &tree.kinds {
        module.add(kind.class_name(), class.clone_ref(py))?;
        classes.push(class.clone_ref(py));
    }
    module.add("ERROR_CLASSES", classes)
}

/// An application exception that passes through the core and becomes the cause of the core's error.
pub struct Raised {
    exception: PyErr,
    text: String,
    /// The action that `on_failure` chose, if it was called.
    pub action: Option<FailureAction>,
}

impl Raised {
    /// Wraps an exception.
    pub fn new(py: Python<'_>, exception: PyErr, action: Option<FailureAction>) -> Self {
        let text = cause_chain(with_causes(exception.value(py)).iter().map(summary));
        Raised { exception, text, action }
    }

    /// Finds the application exception among the sources of an error.
    pub fn of(error: &Error) -> Option<&Raised> {
        let mut source = error.source();
        while let Some(found) = source {
            if let Some(raised) = found.downcast_ref() {
                return Some(raised);
            }
            source = found.source();
        }
        None
    }
}

/// Returns an exception with its causes and the members of its groups, outermost first.
fn with_causes<'py>(exception: &Bound<'py, PyAny>) -> Vec<Bound<'py, PyAny>> {
    const MAX_EXCEPTIONS: usize = 64;
    let mut found = Vec::new();
    let mut pending = vec![exception.clone()];
    while found.len() < MAX_EXCEPTIONS
        && let Some(next) = pending.pop()
    {
        if found.iter().any(|known| next.is(known)) {
            continue;
        }
        // The attribute also finds the groups of the `exceptiongroup` backport.
        let members: Vec<Bound<'py, PyAny>> =
            next.getattr("exceptions").and_then(|members| members.extract()).unwrap_or_default();
        let causes = next.getattr("__cause__").into_iter().chain(members.into_iter().rev());
        pending.extend(causes.filter(|cause| cause.is_instance_of::<pyo3::exceptions::PyBaseException>()));
        found.push(next);
    }
    found
}

fn summary(exception: &Bound<'_, PyAny>) -> String {
    let name = exception.get_type().name().map_or_else(|_| "Exception".into(), |name| name.to_string());
    format!("{name}: {exception}")
}

impl fmt::Debug for Raised {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Raised").field("text", &self.text).finish_non_exhaustive()
    }
}

impl fmt::Display for Raised {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl StdError for Raised {}

/// The exception for an error of the core.
pub fn raise(py: Python<'_>, error: &Error) -> PyErr {
    exception(py, error).unwrap_or_else(|problem| problem)
}

/// Adds the position in `append_many` to the message of an exception that refuses a payload.
pub fn name_item(py: Python<'_>, error: &PyErr, index: usize) {
    let exception = error.value(py);
    let extended = |text: String| format!("{text} (item {index} of the payloads)");
    // An exception of another form stays as it is.
    if error.is_instance_of::<PyException>(py)
        && let Ok((text,)) = exception.getattr("args").and_then(|args| args.extract::<(String,)>())
        && exception.setattr("args", (extended(text),)).is_ok()
        && let Ok(message) = exception.getattr("message").and_then(|message| message.extract::<String>())
    {
        exception.setattr("message", extended(message)).ok();
    }
}

fn exception(py: Python<'_>, error: &Error) -> PyResult<PyErr> {
    let tree = tree(py)?;
    let class = tree
        .kinds
        .iter()
        .find_map(|(kind, class)| (*kind == error.kind()).then_some(class))
        .unwrap_or(&tree.base)
        .bind(py);
    let instance = class.call1((error.to_string(),))?;
    instance.setattr("kind", error.kind().name())?;
    instance.setattr("operation", error.operation())?;
    instance.setattr("resource", error.resource())?;
    instance.setattr("status", error.status())?;
    instance.setattr("code", error.code())?;
    instance.setattr("sqlstate", error.sqlstate())?;
    instance.setattr("position", error.position())?;
    instance.setattr("message", error.message())?;
    instance.setattr("node", error.node())?;
    instance.setattr("tries", error.tries())?;
    instance.setattr("retryable", error.is_retryable())?;
    instance.setattr("may_have_been_applied", error.may_have_been_applied())?;
    if let Some(json) = error.extra_json() {
        instance.setattr("extra", py.import("json")?.call_method1("loads", (json,))?)?;
    }
    let exception = PyErr::from_value(instance);
    if let Some(raised) = Raised::of(error) {
        exception.set_cause(py, Some(raised.exception.clone_ref(py)));
    }
    Ok(exception)
}
