//! Numbers with a unit of time or memory, such as `1.5s` and `64MB`.

type Units = &'static [(&'static str, f64)];

const TIME: Units = &[("d", 864e8), ("h", 36e8), ("min", 6e7), ("s", 1e6), ("ms", 1e3), ("us", 1.0)];
const KB: f64 = 1024.0;
const MEMORY: Units =
    &[("TB", KB * KB * KB * KB), ("GB", KB * KB * KB), ("MB", KB * KB), ("kB", KB), ("B", 1.0)];

/// The unit in which a setting counts.
#[derive(Clone, Copy)]
pub(super) struct Unit {
    pub name: &'static str,
    size: f64,
    /// The units that a value may name, from the largest.
    others: Units,
}

pub(super) const NO_UNIT: Unit = Unit { name: "", size: 1.0, others: &[] };
pub(super) const MILLISECONDS: Unit = Unit { name: "ms", size: 1e3, others: TIME };
pub(super) const SECONDS: Unit = Unit { name: "s", size: 1e6, others: TIME };
pub(super) const BYTES: Unit = Unit { name: "B", size: 1.0, others: MEMORY };
pub(super) const KILOBYTES: Unit = Unit { name: "kB", size: KB, others: MEMORY };
pub(super) const BLOCKS: Unit = Unit { name: "8kB", size: 8.0 * KB, others: MEMORY };

impl Unit {
    /// Returns the amount in this unit.
    pub(super) fn parse(self, text: &str) -> Option<f64> {
        let text = text.trim();
        let number = text.trim_end_matches(char::is_alphabetic);
        let size = match &text[number.len()..] {
            "" => self.size,
            unit => self.others.iter().find(|(name, _)| *name == unit)?.1,
        };
        Some(number.trim_end().parse::<f64>().ok()? * (size / self.size))
    }

    /// Prints an amount in the largest unit that divides it.
    pub(super) fn show(self, amount: f64) -> String {
        let total = amount * self.size;
        match self.others.iter().find(|(_, size)| total > 0.0 && total % size == 0.0) {
            Some((name, size)) => format!("{}{name}", total / size),
            // The addition removes the sign of -0.
            None => (amount + 0.0).to_string(),
        }
    }
}
