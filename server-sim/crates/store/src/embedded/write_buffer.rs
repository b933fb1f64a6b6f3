//! The buffer for one vectored write. Small parts are copied, and large batches are referenced.

use bytes::Bytes;
use std::io::IoSlice;

/// Batches of at least this size are not copied. For smaller ones, a copy is cheaper than another slice.
const MIN_ZERO_COPY_BYTES: usize = 16 << 10;

/// Parts of one write, in their order.
#[derive(Debug, Default)]
pub struct WriteBuffer {
    buffer: Vec<u8>,
    /// Large batches, and where in the buffer each belongs.
    large: Vec<(usize, Bytes)>,
    len: usize,
}

impl WriteBuffer {
    /// Bytes in all parts.
    pub fn len(&self) -> u64 {
        self.len as u64
    }

    /// Appends a copy of `bytes`.
    pub fn copy(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
        self.len += bytes.len();
    }

    /// Appends a batch, without copying it if it is large.
    pub fn add(&mut self, batch: &Bytes) {
        if batch.len() < MIN_ZERO_COPY_BYTES {
            return self.copy(batch);
        }
        self.large.push((self.buffer.len(), batch.clone()));
        self.len += batch.len();
    }

    /// All parts, for a vectored write.
    pub fn parts(&self) -> Vec<IoSlice<'_>> {
        let mut parts = Vec::with_capacity(2 * self.large.len() + 1);
        let mut rest = self.buffer.as_slice();
        let mut taken = 0;
        for (at, batch) in &self.large {
            let (before, after) = rest.split_at(at - taken);
            parts.extend([IoSlice::new(before), IoSlice::new(batch)]);
            (rest, taken) = (after, *at);
        }
        parts.push(IoSlice::new(rest));
        parts
    }

    /// Removes all parts and keeps at most `keep` bytes of capacity.
    pub fn clear(&mut self, keep: usize) {
        self.buffer.clear();
        self.buffer.shrink_to(keep);
        self.large.clear();
        self.len = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_keep_their_order_whether_copied_or_not() {
        let mut write_buffer = WriteBuffer::default();
        let mut expected = Vec::new();
        for (number, len) in [
            3,
            MIN_ZERO_COPY_BYTES,
            MIN_ZERO_COPY_BYTES - 1,
            0,
            MIN_ZERO_COPY_BYTES + 1,
            MIN_ZERO_COPY_BYTES,
            5,
        ]
        .into_iter()
        .enumerate()
        {
            let batch = Bytes::from(vec![number as u8; len]);
            write_buffer.copy(b"header");
            write_buffer.add(&batch);
            expected.extend_from_slice(b"header");
            expected.extend_from_slice(&batch);
        }
        let parts: Vec<u8> = write_buffer.parts().iter().flat_map(|part| part.to_vec()).collect();
        assert!(parts == expected);
        assert_eq!(write_buffer.len(), expected.len() as u64);
        write_buffer.clear(0);
        assert_eq!((write_buffer.len(), write_buffer.parts().iter().all(|part| part.is_empty())), (0, true));
    }
}
