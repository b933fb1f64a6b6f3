//! [`Output`]: an encoder, with the serialiser's state for one record.

use super::{encoder::StructEncoder, survey::Survey};
use std::ops::{Deref, DerefMut};

/// In [`Style::Exact`], the name of the field that holds the name of a struct.
pub(crate) const EXACT_TYPE: &str = "\0type";
/// In [`Style::Exact`], the start of the text for a null inside `Some`.
pub(crate) const EXACT_SOME: &str = "\0some ";
/// In [`Style::Exact`], the start of the text for a decimal.
pub(crate) const EXACT_DECIMAL: &str = "\0$numberDecimal ";

/// The purpose of a payload with labels.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Style {
    /// A record.
    #[default]
    Stored,
    /// The parameters of a statement. Whole floats get a label too, because SQL would compute with them as integers.
    Parameters,
    /// A comparison of two values. It keeps what a record loses: whole floats, `Some` around null, and the names of
    /// structs. Labels are strings that begin with a zero byte, so they differ from maps that resemble them.
    Exact,
}

#[derive(Debug, Default)]
pub(super) struct Output {
    pub encoder: StructEncoder,
    pub style: Style,
    /// A hash of the value's fields, variants and options, but not of its scalars.
    pub shape: u64,
    /// Whether the objects that are being written are meant as type labels.
    pub is_in_label: bool,
    /// Present while the type is examined.
    pub survey: Option<Survey>,
}

impl Output {
    /// Adds a step to the shape.
    #[inline]
    pub fn note(&mut self, step: u64) {
        self.shape = (self.shape.rotate_left(23) ^ step).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    }

    /// Adds the name of a field or variant to the shape. Such names are static, so their address identifies them.
    #[inline]
    pub fn note_name(&mut self, name: &str) {
        self.note(name.as_ptr().addr() as u64 ^ (name.len() as u64).rotate_right(16));
    }
}

impl Deref for Output {
    type Target = StructEncoder;

    #[inline]
    fn deref(&self) -> &StructEncoder {
        &self.encoder
    }
}

impl DerefMut for Output {
    #[inline]
    fn deref_mut(&mut self) -> &mut StructEncoder {
        &mut self.encoder
    }
}
