//! Lets annotations such as `Producer[Order]` be evaluated. The stubs declare the type parameters.

use crate::{
    batch::ReceivedBatch, consumer::ConsumerBase, producer::ProducerBase, reader::ReaderBase,
    reader_records::ReaderRecords, record::ReceivedRecord, rows::RowsBase,
};
use pyo3::{prelude::*, types::PyType};

macro_rules! generic {
    ($($class:ident),*) => {$(
        #[pymethods]
        impl $class {
            #[classmethod]
            fn __class_getitem__<'py>(class: Bound<'py, PyType>, _item: &Bound<'py, PyAny>) -> Bound<'py, PyType> {
                class
            }
        }
    )*};
}

generic!(ConsumerBase, ProducerBase, ReaderBase, ReaderRecords, ReceivedBatch, ReceivedRecord, RowsBase);
