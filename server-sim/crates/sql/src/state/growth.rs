//! Grows large buffers without doubling them.
//!
//! The allocator may have to copy a buffer, and then needs all of the new capacity in addition to the old. The node
//! keeps only about as much memory free as the state holds.

/// A smaller buffer doubles.
const MIN_GRADUAL_BYTES: usize = 1 << 20;

/// Makes room for about `additional` items. The caller may exceed that by 1/64 of the length.
#[inline]
pub(crate) fn reserve_gradually<T>(buffer: &mut Vec<T>, additional: usize) {
    let len = buffer.len();
    if len * size_of::<T>() >= MIN_GRADUAL_BYTES && buffer.capacity() - len < additional + len / 64 {
        buffer.reserve_exact(additional + len / 8);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_buffer_has_little_spare_capacity() {
        let mut buffer = Vec::new();
        while buffer.len() < 8 * MIN_GRADUAL_BYTES {
            reserve_gradually(&mut buffer, 1000);
            buffer.extend_from_slice(&[0_u8; 1010]);
            assert!(buffer.capacity() <= (3 * MIN_GRADUAL_BYTES).max(buffer.len() / 7 * 8));
        }
    }
}
