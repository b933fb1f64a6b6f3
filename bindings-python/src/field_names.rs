//! A cache of Python strings for field names, which repeat from record to record.

use pyo3::{prelude::*, types::PyString};

/// A name is cached in one of the two slots of its set.
const SETS: usize = 512;
/// Longer names are not cached.
const MAX_NAME_BYTES: usize = 64;

type Slot = Option<(Box<str>, Py<PyString>)>;

/// A bounded cache. The strings are not interned, because some Python versions never free interned strings.
pub struct FieldNames(Box<[[Slot; 2]]>);

impl Default for FieldNames {
    fn default() -> Self {
        FieldNames((0..SETS).map(|_| [None, None]).collect())
    }
}

impl FieldNames {
    /// Returns the string for a name.
    pub fn get<'py>(&mut self, py: Python<'py>, name: &str) -> Bound<'py, PyString> {
        if name.len() > MAX_NAME_BYTES {
            return PyString::new(py, name);
        }
        let hash = name.bytes().fold(0_usize, |hash, byte| hash.wrapping_mul(31).wrapping_add(byte.into()));
        let set = &mut self.0[hash % SETS];
        if let Some((_, string)) = set.iter().flatten().find(|(known, _)| **known == *name) {
            return string.bind(py).clone();
        }
        let string = PyString::new(py, name);
        set[1] = set[0].replace((name.into(), string.clone().unbind()));
        string
    }
}
