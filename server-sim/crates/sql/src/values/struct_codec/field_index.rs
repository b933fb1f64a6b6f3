//! Looks up the names of a record's fields among those that a query needs.

use hashbrown::HashMap;
use std::borrow::Cow;

/// Up to this many names, a linear search is faster than hashing.
const MAX_LINEAR_SEARCH_NAMES: usize = 8;
/// The [`Summary`] of a name of up to this length has all its bytes.
const MAX_SUMMARISED_BYTES: usize = 16;

/// The length of a name, and its first and last bytes. Comparing these is faster than calling `memcmp`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Summary(usize, u64, u64);

/// The name of a field, which may be invalid UTF-8.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Name<'a> {
    bytes: &'a [u8],
    summary: Summary,
}

impl<'a> Name<'a> {
    #[inline(always)]
    pub(crate) fn new(bytes: &'a [u8]) -> Name<'a> {
        let (first, last) = if let Some((first, last)) = bytes.first_chunk().zip(bytes.last_chunk()) {
            (u64::from_le_bytes(*first), u64::from_le_bytes(*last))
        } else if let Some((first, last)) = bytes.first_chunk().zip(bytes.last_chunk()) {
            (u32::from_le_bytes(*first).into(), u32::from_le_bytes(*last).into())
        } else if let Some((first, last)) = bytes.first_chunk().zip(bytes.last_chunk()) {
            (u16::from_le_bytes(*first).into(), u16::from_le_bytes(*last).into())
        } else {
            (bytes.first().map_or(0, |only| u64::from(*only)), 0)
        };
        Name { bytes, summary: Summary(bytes.len(), first, last) }
    }

    /// Whether the name is valid UTF-8.
    #[inline(always)]
    pub(crate) fn is_text(self) -> bool {
        let Summary(length, first, last) = self.summary;
        let is_ascii = length <= MAX_SUMMARISED_BYTES && (first | last) & u64::from_le_bytes([0x80; 8]) == 0;
        is_ascii || std::str::from_utf8(self.bytes).is_ok()
    }

    pub(crate) fn to_text(self) -> Cow<'a, str> {
        String::from_utf8_lossy(self.bytes)
    }
}

/// Maps field names to numbers.
#[derive(Debug)]
pub(crate) struct FieldIndex {
    numbers: HashMap<Box<[u8]>, usize>,
    /// The short names, if there are few enough for a linear search.
    short: Option<Vec<(Summary, usize)>>,
}

impl FieldIndex {
    pub(crate) fn new(names: impl IntoIterator<Item = (String, usize)>) -> FieldIndex {
        let numbers: HashMap<Box<[u8]>, usize> =
            names.into_iter().map(|(name, number)| (name.into_bytes().into(), number)).collect();
        let short = numbers.iter().filter(|(name, _)| name.len() <= MAX_SUMMARISED_BYTES);
        let short: Vec<_> = short.map(|(name, number)| (Name::new(name).summary, *number)).collect();
        FieldIndex { numbers, short: (short.len() <= MAX_LINEAR_SEARCH_NAMES).then_some(short) }
    }

    pub(crate) fn len(&self) -> usize {
        self.numbers.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.numbers.is_empty()
    }

    #[inline(always)]
    pub(crate) fn find(&self, name: Name<'_>) -> Option<usize> {
        match &self.short {
            Some(short) if name.bytes.len() <= MAX_SUMMARISED_BYTES => {
                short.iter().find(|(summary, _)| *summary == name.summary).map(|(_, number)| *number)
            }
            _ => self.find_by_hash(name.bytes),
        }
    }

    #[inline(never)]
    fn find_by_hash(&self, name: &[u8]) -> Option<usize> {
        self.numbers.get(name).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_byte_of_a_name_counts() {
        for (length, others) in (0..40).flat_map(|length| [(length, 0), (length, 20)]) {
            let name = "n".repeat(length);
            let others = (0..others).map(|number| (number.to_string(), number));
            let index = FieldIndex::new(others.chain([(name.clone(), 99)]));
            assert_eq!(index.find(Name::new(name.as_bytes())), Some(99));
            assert_eq!(index.find(Name::new(format!("{name}n").as_bytes())), None);
            assert!(
                Name::new(name.as_bytes()).is_text() && Name::new(format!("{name}ü").as_bytes()).is_text()
            );
            for position in 0..length {
                let mut changed = name.clone().into_bytes();
                changed[position] = 0xff;
                assert_eq!((index.find(Name::new(&changed)), Name::new(&changed).is_text()), (None, false));
            }
        }
    }
}
