//! Creates instances of named tuples quickly.
//!
//! Calling the class runs its `__new__`, which is Python code and would dominate the cost per record.

use pyo3::{
    ffi,
    prelude::*,
    sync::PyOnceLock,
    types::{PyDict, PyTuple, PyType},
};
use std::{ffi::c_void, mem};

/// Creates instances of one subclass of `tuple`.
#[derive(Debug)]
pub struct TupleFactory {
    class: Py<PyType>,
    new: ffi::newfunc,
    /// From Python 3.14 on, a tuple caches its hash in a field that only `tuple.__new__` initialises.
    fills_in_place: bool,
}

impl TupleFactory {
    /// Fails with `TypeError` if `class` is not a subclass of `tuple`.
    pub fn new(class: &Bound<'_, PyType>) -> PyResult<Self> {
        if !class.is_subclass_of::<PyTuple>()? {
            return Err(pyo3::exceptions::PyTypeError::new_err("expected a class of named tuples"));
        }
        static FILLS_IN_PLACE: PyOnceLock<bool> = PyOnceLock::new();
        let py = class.py();
        let fills_in_place = *FILLS_IN_PLACE.get_or_init(py, || py.version_info() < (3, 14));
        Ok(TupleFactory { class: class.clone().unbind(), new: new_of_tuple(py)?, fills_in_place })
    }

    /// Like `make`, without temporary tuples.
    pub fn make_from<'py, const N: usize>(
        &self,
        py: Python<'py>,
        fields: [Bound<'py, PyAny>; N],
    ) -> PyResult<Bound<'py, PyAny>> {
        if !self.fills_in_place {
            return self.make(PyTuple::new(py, fields)?);
        }
        // SAFETY: these are the steps of `tuple.__new__` for a subclass. The new tuple has one reference and `N` empty
        // items, so `PyTuple_SetItem` cannot fail. It takes over the reference to each field.
        unsafe {
            let made = ffi::PyType_GenericAlloc(self.class.bind(py).as_type_ptr(), N.cast_signed());
            let made = Bound::from_owned_ptr_or_err(py, made)?;
            for (index, field) in (0..).zip(fields) {
                ffi::PyTuple_SetItem(made.as_ptr(), index, field.into_ptr());
            }
            Ok(made)
        }
    }

    /// Creates an instance. The caller must pass the right number of fields.
    pub fn make<'py>(&self, fields: Bound<'py, PyTuple>) -> PyResult<Bound<'py, PyAny>> {
        let py = fields.py();
        let arguments = PyTuple::new(py, [fields])?;
        // SAFETY: `new` is `tuple`'s `tp_new`, which only requires a subclass of `tuple`. It returns a new reference,
        // or null with an exception set.
        unsafe {
            let made =
                (self.new)(self.class.bind(py).as_type_ptr(), arguments.as_ptr(), std::ptr::null_mut());
            Bound::from_owned_ptr_or_err(py, made)
        }
    }
}

/// Removes an acyclic tuple from garbage collector tracking, to avoid repeated scans. The interpreter does this itself
/// only for exact tuples, not for subclasses.
pub fn untrack(tuple: &Bound<'_, PyAny>) {
    // SAFETY: instances of `tuple` and its subclasses are GC objects, and untracking them twice is allowed.
    unsafe { ffi::PyObject_GC_UnTrack(tuple.as_ptr().cast()) }
}

/// Returns the `tp_new` of `tuple`, which also creates instances of subclasses.
fn new_of_tuple(py: Python<'_>) -> PyResult<ffi::newfunc> {
    static TUPLE_SUBCLASS: PyOnceLock<Py<PyType>> = PyOnceLock::new();
    // Before Python 3.10, `PyType_GetSlot` accepts only heap types. An empty subclass inherits the slot.
    let heir = TUPLE_SUBCLASS.get_or_try_init(py, || {
        let members = PyDict::new(py);
        members.set_item("__slots__", PyTuple::empty(py))?;
        let made = py.get_type::<PyType>().call1(("heir", (py.get_type::<PyTuple>(),), members))?;
        PyResult::Ok(made.cast_into::<PyType>()?.unbind())
    })?;
    // SAFETY: the slot of that number holds a `newfunc`, and `tuple` has one, so it is not null.
    unsafe {
        let slot = ffi::PyType_GetSlot(heir.bind(py).as_type_ptr(), ffi::Py_tp_new);
        Ok(mem::transmute::<*mut c_void, ffi::newfunc>(slot))
    }
}
