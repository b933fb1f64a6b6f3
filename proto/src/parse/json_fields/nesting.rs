//! Follows the nesting of JSON that arrives in pieces, without validating it.

/// The position within JSON text.
#[derive(Debug, Default)]
pub struct Nesting {
    /// The number of open objects and arrays.
    pub depth: usize,
    pub in_string: bool,
    is_escaped: bool,
}

impl Nesting {
    /// Scans one byte. Returns whether it ends a top-level object, array or string.
    #[inline]
    pub fn read(&mut self, byte: u8) -> bool {
        match byte {
            _ if self.is_escaped => self.is_escaped = false,
            b'\\' if self.in_string => self.is_escaped = true,
            b'"' => {
                self.in_string = !self.in_string;
                return !self.in_string && self.depth == 0;
            }
            b'{' | b'[' if !self.in_string => self.depth += 1,
            b'}' | b']' if !self.in_string => {
                self.depth = self.depth.saturating_sub(1);
                return self.depth == 0;
            }
            _ => {}
        }
        false
    }
}
