//! [`Refused`]: the error of the serialiser and the deserialiser.

use crate::field_path::FieldPath;
use serde::{de, ser};
use std::{fmt, mem};

/// A value that cannot be converted, with its position. It is boxed to keep results small.
#[derive(Debug)]
pub(crate) struct Refused(Box<(FieldPath, String)>);

impl Refused {
    #[cold]
    pub(super) fn new(reason: impl fmt::Display) -> Self {
        Refused(Box::new((FieldPath::default(), reason.to_string())))
    }

    #[cold]
    pub(super) fn in_field(mut self, name: &str) -> Self {
        self.0.0 = mem::take(&mut self.0.0).in_field(name);
        self
    }

    #[cold]
    pub(super) fn in_item(mut self, index: usize) -> Self {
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
