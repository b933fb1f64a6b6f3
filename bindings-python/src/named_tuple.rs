//! Instances of named tuples, by the thousand.
//!
//! Calling such a class runs its `__new__`, which is a function of Python; for a record of a batch that would cost more than
//! everything else on its way.

use pyo3::{
    ffi,
    prelude::*,
    sync::PyOnceLock,
    types::{PyDict, PyTuple, PyType},
};
use std::{ffi::c_void, mem};

/// Makes instances of one class below `tuple`.
#[derive(Debug)]
pub struct TupleFactory<'py> {
    class: Bound<'py, PyType>,
    new: ffi::newfunc,
}

impl<'py> TupleFactory<'py> {
    /// `TypeError` for a class that is not below `tuple`.
    pub fn new(class: &Bound<'py, PyType>) -> PyResult<Self> {
        if !class.is_subclass_of::<PyTuple>()? {
            return Err(pyo3::exceptions::PyTypeError::new_err("expected a class of named tuples"));
        }
        Ok(TupleFactory { class: class.clone(), new: new_of_tuple(class.py())? })
    }

    /// An instance with these fields; how many there are is for the caller to get right.
    pub fn make(&self, fields: Bound<'py, PyTuple>) -> PyResult<Bound<'py, PyAny>> {
        let py = fields.py();
        let arguments = PyTuple::new(py, [fields])?;
        // SAFETY: the function is `tuple`'s own and the class is below `tuple`, which is all it asks for; it gives a new
        // reference, or null with an exception set.
        unsafe {
            let made = (self.new)(self.class.as_type_ptr(), arguments.as_ptr(), std::ptr::null_mut());
            Bound::from_owned_ptr_or_err(py, made)
        }
    }
}

/// Takes a tuple that no cycle goes through off the list of the garbage collector, which would look at thousands of them again and
/// again. The interpreter does that by itself, but only for tuples that are of no other class.
pub fn untrack(tuple: &Bound<'_, PyAny>) {
    // SAFETY: instances of `tuple` and of classes below it are objects of the collector, and may be taken off more than once.
    unsafe { ffi::PyObject_GC_UnTrack(tuple.as_ptr().cast()) }
}

/// What `tuple` itself makes instances with, of its own and of classes below it.
fn new_of_tuple(py: Python<'_>) -> PyResult<ffi::newfunc> {
    static TUPLE_SUBCLASS: PyOnceLock<Py<PyType>> = PyOnceLock::new();
    // Before Python 3.10 only classes that were made at run time may be asked; one that adds nothing has inherited it.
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
