//! Converts rows events to change records.

use super::{
    cell::Cell,
    layout::Layout,
    record::RecordWriter,
    wire::{Input, bit, inflate, inflated_size},
};
use crate::emitter::{Emitter, Operation};
use hstream_airbyte::failure::Failure;

/// An update whose JSON columns may have only a difference.
const PARTIAL_UPDATE: u8 = 39;
/// The flag of a session with `foreign_key_checks = 0`, in which no key cascades.
const NO_FOREIGN_KEY_CHECKS: u8 = 2;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Action {
    Insert,
    Update,
    Delete,
}

/// The form of a rows event.
#[derive(Debug, Clone, Copy)]
pub struct RowsType {
    action: Action,
    has_extra_data: bool,
    is_compressed: bool,
    is_partial: bool,
}

#[derive(Debug)]
pub enum RowsError {
    /// The event does not have the whole change. The text completes "a change of the table …".
    Incomplete(&'static str),
    Failed(Failure),
}

/// The start of a rows event.
struct Header<'a> {
    width: usize,
    /// The bitmaps of the columns in the old and in the new image.
    before: &'a [u8],
    after: &'a [u8],
    rows: Input<'a>,
}

const MALFORMED: RowsError = RowsError::Incomplete("is malformed");

impl RowsType {
    /// Returns `None` for the codes of other events.
    pub fn of(code: u8) -> Option<RowsType> {
        let action = match code {
            23 | 30 | 166 | 169 => Action::Insert,
            24 | 31 | 167 | 170 | PARTIAL_UPDATE => Action::Update,
            25 | 32 | 168 | 171 => Action::Delete,
            _ => return None,
        };
        let has_extra_data = !matches!(code, 23..=25 | 166..=168);
        Some(RowsType {
            action,
            has_extra_data,
            is_compressed: code >= 166,
            is_partial: code == PARTIAL_UPDATE,
        })
    }

    pub fn is_deletion(self) -> bool {
        self.action == Action::Delete
    }

    pub fn may_cascade(self, data: &[u8]) -> bool {
        self.action != Action::Insert && data.get(6).is_some_and(|flags| flags & NO_FOREIGN_KEY_CHECKS == 0)
    }

    /// Returns an upper bound on the bytes of the event's rows.
    pub fn size(self, data: &[u8]) -> Option<u64> {
        if self.is_compressed { inflated_size(&mut self.header(data)?.rows) } else { Some(data.len() as u64) }
    }

    /// Emits the records of an event. Their ordinals are above `ordinal`, by at most [`RowsType::size`].
    pub fn emit(
        self,
        data: &[u8],
        mut ordinal: u64,
        layout: &Layout,
        writer: &RecordWriter,
        emitter: &mut Emitter,
    ) -> Result<(), RowsError> {
        let header = self.readable_header(data, layout)?;
        let is_whole = |image| writer.captured.iter().all(|column| bit(image, *column));
        let has_key = writer.key.iter().all(|column| bit(header.before, *column));
        if !has_key || !(self.is_deletion() || is_whole(header.after)) {
            return Err(RowsError::Incomplete(
                "lacks columns; keep binlog_row_image at FULL in every session",
            ));
        }
        let has_old_row = writer.has_old_rows && is_whole(header.before);
        // Each record has an image of its own, of at least one byte.
        let mut next = || {
            ordinal += 1;
            ordinal
        };
        self.each_row(header, layout, |before, after| {
            let old = has_old_row.then_some(before);
            if self.action == Action::Update
                && writer.key.iter().all(|column| before[*column] == after[*column])
            {
                return writer.write(emitter, Operation::Update(next()), old, |column| after[column]);
            }
            if self.action != Action::Insert {
                writer.write(emitter, Operation::Delete(next()), old, |column| before[column])?;
            }
            if self.action != Action::Delete {
                writer.write(emitter, Operation::Insert(next()), None, |column| after[column])?;
            }
            Ok(())
        })
    }

    /// Returns those of `columns` that an update has changed in any row, or `None` if it cannot be read.
    pub fn changed(self, data: &[u8], layout: &Layout, mut columns: Vec<usize>) -> Option<Vec<usize>> {
        let mut changed = Vec::new();
        let compared = self.each_row(self.readable_header(data, layout).ok()?, layout, |before, after| {
            let differs = |column: &mut usize| {
                after.get(*column).is_some_and(|new| *new != Cell::Absent && before.get(*column) != Some(new))
            };
            changed.extend(columns.extract_if(.., differs));
            Ok(())
        });
        compared.ok().map(|()| changed)
    }

    /// Passes the old and the new image of each row. An image that the event does not have is empty.
    fn each_row(
        self,
        header: Header<'_>,
        layout: &Layout,
        mut visit: impl for<'a> FnMut(&[Cell<'a>], &[Cell<'a>]) -> Result<(), Failure>,
    ) -> Result<(), RowsError> {
        let (mut input, inflated);
        if self.is_compressed {
            inflated = inflate(header.rows).ok_or(MALFORMED)?;
            input = Input(&inflated);
        } else {
            input = header.rows;
        }
        let (mut before, mut after) = (Vec::new(), Vec::new());
        while let left @ 1.. = input.0.len() {
            if self.action != Action::Insert {
                layout.read(&mut input, header.before, &mut before).ok_or(MALFORMED)?;
            }
            if self.action != Action::Delete {
                layout.read(&mut input, header.after, &mut after).ok_or(MALFORMED)?;
            }
            if input.0.len() == left {
                return Err(MALFORMED);
            }
            visit(&before, &after).map_err(RowsError::Failed)?;
        }
        Ok(())
    }

    fn readable_header<'a>(self, data: &'a [u8], layout: &Layout) -> Result<Header<'a>, RowsError> {
        if self.is_partial {
            return Err(RowsError::Incomplete(
                "is a partial JSON update; keep binlog_row_value_options empty in every session",
            ));
        }
        self.header(data).filter(|header| header.width == layout.width()).ok_or(MALFORMED)
    }

    fn header(self, data: &[u8]) -> Option<Header<'_>> {
        // The table id and flags come first.
        let mut input = Input(data.get(8..)?);
        if self.has_extra_data {
            let length = input.size(2)?;
            input.take(length.checked_sub(2)?)?;
        }
        let width = input.packed()?;
        let before = input.take(width.div_ceil(8))?;
        let after = if self.action == Action::Update { input.take(width.div_ceil(8))? } else { before };
        Some(Header { width, before, after, rows: input })
    }
}
