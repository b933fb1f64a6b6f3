//! [`Refused`]: the error of the serialiser and the deserialiser.

use crate::field_path::FieldPath;
use hstreamdb_proto::structure::MAX_DEPTH;
use serde::{de, ser};
use std::{fmt, mem};

/// A value that cannot be converted, with its position. It is boxed to keep results small.
#[derive(Debug)]
pub(crate) struct Refused(Box<(FieldPath, String)>);

impl Refused {
    #[cold]
    pub(crate) fn new(reason: impl fmt::Display) -> Self {
        Refused(Box::new((FieldPath::default(), reason.to_string())))
    }

    #[cold]
    pub(super) fn too_deep() -> Self {
        Refused::new(format_args!("the record is nested deeper than {MAX_DEPTH} levels"))
    }

    pub(crate) fn rounded_decimal() -> Self {
        Refused::new(
            "rust_decimal cannot hold all digits of the stored decimal; read it as a String, or round it in SQL",
        )
    }

    /// Replaces the position by `path`, if that lies within it.
    #[cold]
    pub(crate) fn deepen(mut self, path: FieldPath) -> Self {
        if path.to_string().starts_with(&self.0.0.to_string()) {
            self.0.0 = path;
        }
        self
    }

    #[cold]
    pub(crate) fn map_reason(mut self, reword: impl FnOnce(&str) -> String) -> Self {
        self.0.1 = reword(&self.0.1);
        self
    }

    #[cold]
    pub(crate) fn in_field(mut self, name: &str) -> Self {
        self.0.0 = mem::take(&mut self.0.0).in_field(name);
        self
    }

    #[cold]
    pub(crate) fn in_item(mut self, index: usize) -> Self {
        self.0.0 = mem::take(&mut self.0.0).in_item(index);
        self
    }
}

impl fmt::Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (path, reason) = &*self.0;
        f.write_str(&path.describe(reason))
    }
}

impl std::error::Error for Refused {}

impl ser::Error for Refused {
    fn custom<T: fmt::Display>(reason: T) -> Self {
        Refused::new(reason)
    }
}

impl de::Error for Refused {
    fn custom<T: fmt::Display>(reason: T) -> Self {
        Refused::new(reason)
    }
}
