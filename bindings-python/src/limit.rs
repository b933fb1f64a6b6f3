//! The constraints of a field that a plan checks, such as pydantic's `Field(gt=0)`.

use pyo3::{exceptions::PyValueError, prelude::*, pyclass::CompareOp};

/// A condition that can refuse a value, but never changes it.
#[derive(Debug)]
pub enum Limit {
    /// The value compares in this way with a bound.
    Comparison(CompareOp, Py<PyAny>),
    /// The smallest `len`.
    MinLength(usize),
    /// The largest `len`.
    MaxLength(usize),
    /// A function that returns a true value.
    Test(Py<PyAny>),
}

impl Limit {
    /// Reads a `hstreamdb._shapes.Limit`.
    pub fn of(description: &Bound<'_, PyAny>) -> PyResult<Limit> {
        let (kind, detail): (String, Bound<'_, PyAny>) = description.extract()?;
        let comparison = |operator| Limit::Comparison(operator, detail.clone().unbind());
        Ok(match kind.as_str() {
            "gt" => comparison(CompareOp::Gt),
            "ge" => comparison(CompareOp::Ge),
            "lt" => comparison(CompareOp::Lt),
            "le" => comparison(CompareOp::Le),
            "ne" => comparison(CompareOp::Ne),
            "min_length" => Limit::MinLength(detail.extract()?),
            "max_length" => Limit::MaxLength(detail.extract()?),
            "test" => Limit::Test(detail.clone().unbind()),
            other => return Err(PyValueError::new_err(format!("unknown kind of limit: {other}"))),
        })
    }

    /// Checks a value of the declared type.
    pub fn allows(&self, value: &Bound<'_, PyAny>) -> PyResult<bool> {
        match self {
            Limit::Comparison(operator, bound) => value.rich_compare(bound, *operator)?.is_truthy(),
            Limit::MinLength(length) => Ok(value.len()? >= *length),
            Limit::MaxLength(length) => Ok(value.len()? <= *length),
            Limit::Test(test) => test.bind(value.py()).call1((value,))?.is_truthy(),
        }
    }
}
