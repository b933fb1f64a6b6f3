//! The encoding of a row in the state of a join. The journal has the same bytes, so it must never change.

use crate::operators::flow::{Origin, Output};
use crate::state::state_codec::{sized, write_sized};

/// A row of one side.
#[derive(Debug, Clone, Copy)]
pub(super) struct Row<'a> {
    /// The time that the interval applies to.
    pub(super) time: i64,
    pub(super) origin: Origin,
    /// Its id in an updating flow.
    pub(super) id: &'a [u8],
    /// The encoded join key.
    pub(super) key: &'a [u8],
    /// Valid UTF-8.
    pub(super) partition_key: &'a [u8],
    pub(super) fields: &'a [u8],
}

impl<'a> Row<'a> {
    pub(super) const EMPTY: Row<'static> = Row {
        time: 0,
        origin: Origin { position: (0, 0, 0), time_ms: 0 },
        id: &[],
        key: &[],
        partition_key: &[],
        fields: &[],
    };

    #[inline]
    pub(super) fn write(&self, out: &mut Vec<u8>) {
        let Origin { position: (shard, lsn, index), time_ms } = self.origin;
        for number in [self.time.cast_unsigned(), time_ms, shard, lsn] {
            out.extend_from_slice(&number.to_le_bytes());
        }
        out.extend_from_slice(&index.to_le_bytes());
        for bytes in [self.id, self.key, self.partition_key, self.fields] {
            write_sized(out, bytes);
        }
    }

    /// An upper bound for the size of the encoding.
    pub(super) fn max_encoded_bytes(&self) -> usize {
        52 + self.id.len() + self.key.len() + self.partition_key.len() + self.fields.len()
    }

    /// Decodes a row from the front of `rest`. Returns `None` if it is malformed.
    #[inline(always)]
    pub(super) fn read(rest: &mut &'a [u8]) -> Option<Row<'a>> {
        let time = i64::from_le_bytes(take(rest)?);
        let time_ms = u64::from_le_bytes(take(rest)?);
        let shard = u64::from_le_bytes(take(rest)?);
        let lsn = u64::from_le_bytes(take(rest)?);
        let origin = Origin { position: (shard, lsn, u32::from_le_bytes(take(rest)?)), time_ms };
        let id = sized(rest)?;
        let key = sized(rest)?;
        let partition_key = sized(rest)?;
        let fields = sized(rest)?;
        Some(Row { time, origin, id, key, partition_key, fields })
    }

    /// Decodes a row that [`Row::write`] has written, or that [`Row::read`] has accepted.
    #[inline(always)]
    pub(super) fn at(mut bytes: &'a [u8]) -> Row<'a> {
        Row::read(&mut bytes).unwrap_or(Row::EMPTY)
    }

    /// Emits the row, followed by the fields of its right partner.
    #[inline]
    pub(super) fn emit(&self, right: &[u8], id: Option<&[u8]>, origin: Origin, out: &mut Output) {
        out.push(id, origin, std::str::from_utf8(self.partition_key).unwrap_or_default(), |out| {
            out.extend_from_slice(self.fields);
            out.extend_from_slice(right);
        });
    }
}

#[inline(always)]
fn take<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    let (bytes, after) = rest.split_first_chunk()?;
    *rest = after;
    Some(*bytes)
}

/// Returns a row of `side` and its partner as the left and the right row.
#[inline(always)]
pub(super) fn ordered<T>(side: usize, row: T, partner: T) -> (T, T) {
    if side == 0 { (row, partner) } else { (partner, row) }
}
