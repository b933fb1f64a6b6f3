//! Reads the integers and strings of binlog events. Every method returns `None` if the input is too short.

#[derive(Debug, Clone, Copy)]
pub struct Input<'a>(pub &'a [u8]);

impl<'a> Input<'a> {
    pub fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        self.0.split_off(..length)
    }

    pub fn byte(&mut self) -> Option<u8> {
        self.0.split_off_first().copied()
    }

    /// Reads a little-endian integer of up to 8 bytes.
    pub fn little(&mut self, length: usize) -> Option<u64> {
        Some(self.take(length)?.iter().rev().fold(0, |number, byte| number << 8 | u64::from(*byte)))
    }

    /// Reads a big-endian integer of up to 8 bytes.
    pub fn big(&mut self, length: usize) -> Option<u64> {
        Some(self.take(length)?.iter().fold(0, |number, byte| number << 8 | u64::from(*byte)))
    }

    /// Reads a little-endian length or offset.
    pub fn size(&mut self, length: usize) -> Option<usize> {
        self.little(length)?.try_into().ok()
    }

    /// Reads a string whose length is in its first `length` bytes.
    pub fn prefixed(&mut self, length: usize) -> Option<&'a [u8]> {
        let size = self.size(length)?;
        self.take(size)
    }

    /// Reads a length-encoded integer.
    pub fn packed(&mut self) -> Option<usize> {
        match self.byte()? {
            0xfc => self.size(2),
            0xfd => self.size(3),
            0xfe => self.size(8),
            small => Some(small.into()),
        }
    }

    /// Reads a length-encoded string.
    pub fn packed_bytes(&mut self) -> Option<&'a [u8]> {
        let size = self.packed()?;
        self.take(size)
    }
}

/// Returns a bit of a bitmap that starts with the least significant bit.
pub fn bit(bitmap: &[u8], index: usize) -> bool {
    bitmap.get(index / 8).is_some_and(|byte| byte >> (index % 8) & 1 == 1)
}

/// Reads the header of the compressed part of an event.
pub fn inflated_size(input: &mut Input<'_>) -> Option<u64> {
    let header = input.byte().filter(|header| header & 0xf0 == 0x80)?;
    input.big(usize::from(header & 0x07)).filter(|size| *size <= u64::from(u32::MAX))
}

/// Decompresses the end of one of MariaDB's compressed events.
pub fn inflate(mut input: Input<'_>) -> Option<Vec<u8>> {
    use std::io::Read as _;
    let size = inflated_size(&mut input)?;
    let mut bytes = Vec::new();
    let read = flate2::bufread::ZlibDecoder::new(input.0).take(size + 1).read_to_end(&mut bytes).ok()?;
    (read as u64 == size).then_some(bytes)
}
