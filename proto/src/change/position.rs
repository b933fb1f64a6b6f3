//! The position of a captured change.

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use std::fmt;

/// Orders all records of a capture source, across its streams. Its text sorts in the same way.
///
/// The default precedes every record.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Position {
    /// Increases when the database's positions cannot be compared with the earlier ones.
    pub epoch: u32,
    /// The position of the transaction in the database's log. A snapshot has that of the last transaction before it.
    pub transaction: u64,
    /// The place within the transaction, below 2^40. Snapshots count from [`Position::FIRST_SNAPSHOT_ORDINAL`].
    pub ordinal: u64,
}

impl Position {
    /// The length of the text.
    pub const TEXT_LEN: usize = 36;
    /// Every change has a lower ordinal.
    pub const FIRST_SNAPSHOT_ORDINAL: u64 = 1 << 36;

    /// Parses the text of [`Position::text`].
    pub fn parse(text: &[u8]) -> Option<Position> {
        if text.len() != Self::TEXT_LEN || text.get(8) != Some(&b'-') || text.get(25) != Some(&b'-') {
            return None;
        }
        let number = |digits: &[u8]| {
            let add =
                |number: u64, digit: &u8| Some(number << 4 | u64::from(char::from(*digit).to_digit(16)?));
            digits.iter().try_fold(0, add)
        };
        Some(Position {
            epoch: u32::try_from(number(text.get(..8)?)?).ok()?,
            transaction: number(text.get(9..25)?)?,
            ordinal: number(text.get(26..)?)?,
        })
    }

    /// Returns the three numbers as 8, 16 and 10 hexadecimal digits, joined by dashes.
    pub fn text(self) -> [u8; Self::TEXT_LEN] {
        let mut text = [b'-'; Self::TEXT_LEN];
        for (range, mut number) in
            [(0..8, u64::from(self.epoch)), (9..25, self.transaction), (26..36, self.ordinal)]
        {
            for digit in text.get_mut(range).unwrap_or_default().iter_mut().rev() {
                let value = (number & 15) as u8;
                *digit = value + if value < 10 { b'0' } else { b'a' - 10 };
                number >>= 4;
            }
        }
        text
    }

    /// Returns whether this is the position of a snapshot's row or truncate record.
    pub fn is_snapshot(self) -> bool {
        self.ordinal >= Self::FIRST_SNAPSHOT_ORDINAL
    }

    /// Returns whether both belong to one transaction, or to snapshots with no transaction between them.
    pub fn is_same_transaction(self, other: Position) -> bool {
        (self.epoch, self.transaction, self.is_snapshot())
            == (other.epoch, other.transaction, other.is_snapshot())
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&String::from_utf8_lossy(&self.text()))
    }
}

impl Serialize for Position {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Position {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        Position::parse(text.as_bytes())
            .ok_or_else(|| de::Error::custom("the position of a change is malformed"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn positions() -> impl Strategy<Value = Position> {
        (prop_oneof![0..2_u32, any::<u32>()], prop_oneof![0..2_u64, any::<u64>()], 0..1_u64 << 40)
            .prop_map(|(epoch, transaction, ordinal)| Position { epoch, transaction, ordinal })
    }

    proptest! {
        #[test]
        fn the_text_keeps_the_value_and_the_order(a in positions(), b in positions()) {
            prop_assert_eq!(Position::parse(&a.text()), Some(a));
            prop_assert_eq!(a.text().cmp(&b.text()), a.cmp(&b));
        }
    }
}
