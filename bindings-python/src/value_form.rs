//! [`ValueForm`]: the options that decide how a handle converts values.

use crate::{advice::Advice, codec::Codec};
use hstreamdb::PayloadKind;
use pyo3::Python;

static JSON_AS_BYTES: Advice = Advice::new(
    "value() returns bytes for a record that was appended as JSON text; use record.json() to parse it, or append the \
     dict itself. record.payload returns the bytes without this warning",
);

/// A handle's `codec`, and its client's `native`.
#[derive(Debug, Clone, Default)]
pub struct ValueForm {
    pub codec: Option<Codec>,
    /// Whether values without a codec have native types, such as `datetime`, unless a call says otherwise.
    pub native: bool,
}

impl ValueForm {
    /// Warns a program that expects native values, and is about to get a JSON object as bytes.
    pub fn check_raw(&self, py: Python<'_>, kind: PayloadKind, payload: &[u8]) {
        if self.native && kind == PayloadKind::Raw && matches!(payload, [b'{', b'"', .., b'}']) {
            JSON_AS_BYTES.give(py);
        }
    }
}
