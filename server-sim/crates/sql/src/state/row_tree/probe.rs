//! Compares keys by their first bytes as an integer, which avoids most `memcmp` calls.

/// A key that sorts as its bytes do.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Probe<'a> {
    /// The first 8 bytes, padded with zeros.
    pub(super) head: u64,
    pub(super) key: &'a [u8],
}

impl Probe<'_> {
    pub(super) fn new(key: &[u8]) -> Probe<'_> {
        Probe::at_front(key, key.len())
    }

    /// The key in the first `length` bytes.
    #[inline]
    pub(super) fn at_front(bytes: &[u8], length: usize) -> Probe<'_> {
        let front = bytes.first_chunk().copied().unwrap_or_else(|| {
            let mut padded = [0; 8];
            padded[..bytes.len()].copy_from_slice(bytes);
            padded
        });
        let beyond = if length < 8 { u64::MAX >> (8 * length) } else { 0 };
        Probe { head: u64::from_be_bytes(front) & !beyond, key: &bytes[..length] }
    }
}
