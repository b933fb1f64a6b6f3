//! Streams a result to the client, one page at a time.

use super::Connection;
use crate::backend::{Description, Kind, Outcome, Page, Pages};
use crate::error::{Error, Result, code};
use bytes::{Bytes, BytesMut};
use std::vec;

/// The row limit that stands for no limit.
pub(super) const ALL: u64 = u64::MAX;

/// Appends the message for an encoded row to the output.
type WriteRow<'a> = dyn FnMut(&[u8], &mut BytesMut) -> Result<()> + Send + 'a;

/// The unsent part of a result.
#[derive(Default)]
pub(super) struct Rows {
    pub tag: &'static str,
    /// The number in the command tag, unless it is that of the sent rows.
    pub count: Option<u64>,
    pub is_endless: bool,
    /// The number of rows that were sent or skipped.
    pub position: u64,
    /// The position at which the last `FETCH` ends.
    pub fetched_to: u64,
    page: vec::IntoIter<Bytes>,
    more: Option<Box<dyn Pages>>,
}

impl Rows {
    pub(super) fn none(tag: &'static str, count: Option<u64>) -> Rows {
        Rows { tag, count, ..Rows::default() }
    }

    pub(super) fn of(tag: &'static str, rows: Vec<Bytes>) -> Rows {
        Rows { tag, page: rows.into_iter(), ..Rows::default() }
    }
}

impl Connection<'_> {
    pub(super) fn open_rows(&mut self, description: &Description, outcome: Outcome) -> Result<Rows> {
        let Outcome { count, page, more } = outcome;
        let rows = Rows::of(description.tag, self.open_page(page)?);
        Ok(Rows { count, more, is_endless: description.kind == Kind::Changes, ..rows })
    }

    /// Sends a page's warnings, applies its settings, and returns its rows.
    pub(super) fn open_page(&mut self, page: Page) -> Result<Vec<Bytes>> {
        for warning in page.warnings {
            self.warn(&Error::new(code::WARNING, warning));
        }
        for (name, value, is_local) in page.settings {
            self.state.set_config(&name, Some(&value), is_local)?;
        }
        Ok(page.rows)
    }

    /// Writes `limit` rows, or all up to the end, and returns their number. After an error, `rows` must be dropped.
    pub(super) async fn stream(
        &mut self,
        rows: &mut Rows,
        limit: u64,
        write: &mut WriteRow<'_>,
    ) -> Result<u64> {
        let mut sent = 0;
        while sent < limit {
            if let Some(row) = rows.page.next() {
                write(&row, &mut self.wire.output.bytes)?;
                sent += 1;
                if self.wire.output.is_full() {
                    self.flush().await?;
                }
                continue;
            }
            let Some(more) = &mut rows.more else { break };
            if rows.is_endless || self.wire.output.is_full() {
                self.flush().await?;
            }
            // Skipping rows touches no socket, and would never yield.
            tokio::task::consume_budget().await;
            match self
                .interrupts
                .read(self.wire, rows.is_endless, more.next())
                .await
                .map_err(Error::without_offset)?
            {
                Some(page) => rows.page = self.open_page(page)?.into_iter(),
                None => (rows.page, rows.more) = Default::default(),
            }
        }
        rows.position += sent;
        Ok(sent)
    }
}
