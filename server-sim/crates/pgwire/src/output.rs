//! Collects the messages of a response, so that one write sends them.

use crate::backend::Column;
use crate::encoding::Encoding;
use crate::error::{Error, Result};
use crate::types::Format;
use crate::types::buffer::message;
use crate::wire::CHUNK_BYTES;
use bytes::{BufMut, BytesMut};
use pgwire::messages::Message;
use pgwire::messages::data::NoData;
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

    /// Sends a message that consists of strings.
    pub(crate) fn send_text<M: Message>(&mut self, text: M, encoding: Option<Encoding>) {
        let (Some(encoding), Some(tag)) = (encoding, M::message_type()) else { return self.send(text) };
        let mut body = BytesMut::new();
        let _ = text.encode_body(&mut body);
        let _ = message(&mut self.bytes, tag, |out| {
            encoding.encode_lossy(&String::from_utf8_lossy(&body), out);
            Ok(())
        });
    }

    /// Sends RowDescription, or NoData if there are no columns.
    pub(crate) fn columns(
        &mut self,
        columns: &[Column],
        formats: &[Format],
        encoding: Option<Encoding>,
    ) -> Result<()> {
        if columns.is_empty() {
            self.send(NoData::new());
            return Ok(());
        }
        message(&mut self.bytes, b'T', |out| {
            out.put_u16(columns.len() as u16);
            for (index, Column { name, pg_type, .. }) in columns.iter().enumerate() {
                let start = out.len();
                out.put_slice(without_nul(name).as_bytes());
                encoding.map_or(Ok(()), |encoding| encoding.encode(out, start))?;
                // The end of the name, no table, and no column number.
                out.put_bytes(0, 1 + 4 + 2);
                out.put_u32(pg_type.oid());
                out.put_i16(pg_type.length());
                out.put_i32(pg_type.modifier);
                out.put_i16(Format::at(formats, index).code());
            }
            Ok(())
        })
    }

    pub(crate) fn complete(&mut self, tag: &str, count: Option<u64>) {
        self.send(CommandComplete::new(
            count.map_or_else(|| tag.to_owned(), |count| format!("{tag} {count}")),
        ));
    }

    /// Sends an error whose offset is [in characters](Error::in_characters).
    pub(crate) fn error(&mut self, error: &Error, encoding: Option<Encoding>) {
        let mut fields = fields(if error.is_fatal { "FATAL" } else { "ERROR" }, error);
        // JDBC and asyncpg recognize this error by the function that raises it in PostgreSQL.
        if error.is_stale_plan {
            fields.push((b'R', "RevalidateCachedQuery".into()));
        }
        self.send_text(ErrorResponse::new(fields), encoding);
    }

    /// Takes back the last `bytes`, which answer a Bind, if PostgreSQL raises this error there. postgres.js retries
    /// only then.
    pub(crate) fn retract_bind(&mut self, bytes: usize, error: &Error) {
        if error.is_stale_plan {
            self.bytes.truncate(self.bytes.len().saturating_sub(bytes));
        }
    }

    pub(crate) fn warning(&mut self, warning: &Error, encoding: Option<Encoding>) {
        self.send_text(NoticeResponse::new(fields("WARNING", warning)), encoding);
    }
}

fn fields(severity: &str, error: &Error) -> Vec<(u8, String)> {
    let position = error.offset.map(|offset| (offset + 1).to_string());
    let violation = error.violation.as_deref();
    let fields = [
        (b'S', Some(severity)),
        (b'V', Some(severity)),
        (b'C', Some(error.code)),
        (b'M', Some(error.message.as_str())),
        (b'D', error.detail.as_deref()),
        (b'H', error.hint.as_deref()),
        (b'P', position.as_deref()),
        (b'W', error.context.as_deref()),
        (b's', violation.map(|_| "public")),
        (b't', violation.map(|one| one.table.as_str())),
        (b'c', violation.and_then(|one| one.column.as_deref())),
        (b'n', violation.and_then(|one| one.constraint.as_deref())),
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
