//! The encodings of `client_encoding` and of `COPY`. The server works in UTF-8, and converts at the wire.

mod messages;
mod single_byte;

pub(crate) use messages::has_text;
pub(crate) use single_byte::{Encoding, SUPPORTED};
