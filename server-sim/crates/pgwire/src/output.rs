//! Collects the messages of a response, so that one write sends them.

use crate::backend::Column;
use crate::error::Error;
use crate::types::Format;
use crate::wire::CHUNK_BYTES;
use bytes::{BufMut, BytesMut};
use pgwire::messages::Message;
use pgwire::messages::data::{FieldDescription, NoData, RowDescription};
use pgwire::messages::response::{CommandComplete, ErrorResponse, NoticeResponse};

/// The limit on each text of an error, which may quote the client's input.
const MAX_FIELD_BYTES: usize = 8 * 1024;

#[derive(Default)]
pub(crate) struct Output {
    pub bytes: BytesMut,
}

impl Output {
    pub(crate) fn is_full(&self) -> bool {
        self.bytes.len() >= CHUNK_BYTES
    }

    pub(crate) fn raw(&mut self, bytes: &[u8]) {
        self.bytes.put_slice(bytes);
    }

    pub(crate) fn send<M: Message>(&mut self, message: M) {
        self.bytes.extend(M::message_type());
        self.bytes.put_u32(message.message_length() as u32);
        // Only the size check of `encode` can fail, and it would leave half a message.
        let _ = message.encode_body(&mut self.bytes);
    }

    /// Sends RowDescription, or NoData if there are no columns.
    pub(crate) fn columns(&mut self, columns: &[Column], formats: &[Format]) {
        if columns.is_empty() {
            return self.send(NoData::new());
        }
        let fields = columns.iter().enumerate().map(|(index, Column { name, pg_type, .. })| {
            let format = Format::at(formats, index).code();
            FieldDescription::new(
                without_nul(name),
                0,
                0,
                pg_type.oid(),
                pg_type.length(),
                pg_type.modifier,
                format,
            )
        });
        self.send(RowDescription::new(fields.collect()));
    }

    pub(crate) fn complete(&mut self, tag: &str, count: Option<u64>) {
        self.send(CommandComplete::new(
            count.map_or_else(|| tag.to_owned(), |count| format!("{tag} {count}")),
        ));
    }

    /// Sends an error whose offset is [in characters](Error::in_characters).
    pub(crate) fn error(&mut self, error: &Error) {
        let mut fields = fields(if error.is_fatal { "FATAL" } else { "ERROR" }, error);
        // JDBC and asyncpg recognize this error by the function that raises it in PostgreSQL.
        if error.is_stale_plan {
            fields.push((b'R', "RevalidateCachedQuery".into()));
        }
        self.send(ErrorResponse::new(fields));
    }

    /// Takes back the last `bytes`, which answer a Bind, if PostgreSQL raises this error there. postgres.js retries
    /// only then.
    pub(crate) fn retract_bind(&mut self, bytes: usize, error: &Error) {
        if error.is_stale_plan {
            self.bytes.truncate(self.bytes.len().saturating_sub(bytes));
        }
    }

    pub(crate) fn warning(&mut self, warning: &Error) {
        self.send(NoticeResponse::new(fields("WARNING", warning)));
    }
}

fn fields(severity: &str, error: &Error) -> Vec<(u8, String)> {
    let position = error.offset.map(|offset| (offset + 1).to_string());
    let fields = [
        (b'S', Some(severity)),
        (b'V', Some(severity)),
        (b'C', Some(error.code)),
        (b'M', Some(error.message.as_str())),
        (b'D', error.detail.as_deref()),
        (b'H', error.hint.as_deref()),
        (b'P', position.as_deref()),
        (b'W', error.context.as_deref()),
    ];
    fields.into_iter().filter_map(|(key, text)| Some((key, shortened(text?)))).collect()
}

/// Cuts out the middle of a long text. Its end may say what was stored.
fn shortened(text: &str) -> String {
    if text.len() <= MAX_FIELD_BYTES {
        return without_nul(text);
    }
    let start = &text[..text.floor_char_boundary(MAX_FIELD_BYTES / 2)];
    let end = &text[text.floor_char_boundary(text.len() - MAX_FIELD_BYTES / 2)..];
    without_nul(&format!("{start}…{end}"))
}

/// A NUL would end the string, and the client would misread the rest of the message.
fn without_nul(text: &str) -> String {
    text.replace('\0', "\u{fffd}")
}
