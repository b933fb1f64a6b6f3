//! Sets of line numbers, written as `7,12-40,1000-`.

use std::fmt;
use std::str::FromStr;

/// Maximum number of ranges. It is only reached if most of a large input is rejected.
const MAX_RANGES: usize = 10_000;

/// A set of lines, counted from 1.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct LineNumbers {
    /// Inclusive ranges. They are ascending and disjoint after [`sort`](Self::sort).
    ranges: Vec<(u64, u64)>,
    /// Whether the set is incomplete.
    is_cut: bool,
}

impl LineNumbers {
    pub fn contains(&self, line: u64) -> bool {
        let behind = self.ranges.partition_point(|(first, _)| *first <= line);
        behind.checked_sub(1).and_then(|at| self.ranges.get(at)).is_some_and(|(_, last)| line <= *last)
    }

    /// Whether the set is incomplete, because it overflowed or [`cut`](Self::cut) was called.
    pub fn is_cut(&self) -> bool {
        self.is_cut
    }

    /// Marks the set as incomplete.
    pub fn cut(&mut self) {
        self.is_cut = true;
    }

    pub fn add(&mut self, line: u64) {
        self.add_range(line, line);
    }

    /// Adds this line and all later lines.
    pub fn add_from(&mut self, first: u64) {
        self.add_range(first, u64::MAX);
    }

    fn add_range(&mut self, first: u64, last: u64) {
        if let Some(newest) = self.ranges.last_mut()
            && newest.0 <= first
            && first <= newest.1.saturating_add(1)
        {
            newest.1 = newest.1.max(last);
        } else if self.ranges.len() < MAX_RANGES {
            self.ranges.push((first, last));
        } else {
            self.is_cut = true;
        }
    }

    /// The intersection with `others`. Both sets must be sorted.
    pub fn within(&self, others: &LineNumbers) -> LineNumbers {
        let mut common = LineNumbers { is_cut: self.is_cut, ..LineNumbers::default() };
        for (first, last) in &self.ranges {
            let near = others.ranges.iter().skip_while(|(_, end)| end < first);
            for (start, end) in near.take_while(|(start, _)| start <= last) {
                common.add_range(*first.max(start), *last.min(end));
            }
        }
        common
    }

    /// Sorts and merges the ranges.
    pub fn sort(&mut self) {
        let mut ranges = std::mem::take(&mut self.ranges);
        ranges.sort_unstable();
        for (first, last) in ranges {
            self.add_range(first, last);
        }
    }
}

impl fmt::Display for LineNumbers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, (first, last)) in self.ranges.iter().enumerate() {
            if at > 0 {
                f.write_str(",")?;
            }
            match (first, last) {
                (first, last) if first == last => write!(f, "{first}")?,
                (first, &u64::MAX) => write!(f, "{first}-")?,
                (first, last) => write!(f, "{first}-{last}")?,
            }
        }
        Ok(())
    }
}

impl FromStr for LineNumbers {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut lines = LineNumbers::default();
        for part in text.split(',') {
            let range = match part.trim().split_once('-') {
                None => part.trim().parse().ok().map(|line| (line, line)),
                Some((first, "")) => first.parse().ok().map(|first| (first, u64::MAX)),
                Some((first, last)) => first.parse().ok().zip(last.parse().ok()),
            };
            match range {
                Some((first, last)) if 0 < first && first <= last => lines.add_range(first, last),
                _ => return Err(format!("{part:?} names no lines; write 7, 12-40 or 1000-")),
            }
        }
        lines.sort();
        Ok(lines)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_ranges_round_trip_through_text() {
        let mut lines = LineNumbers::default();
        for line in [3, 4, 5, 9, 1, 2, 12] {
            lines.add(line);
        }
        lines.add_from(20);
        lines.sort();
        assert_eq!(lines.to_string(), "1-5,9,12,20-");
        let read: LineNumbers = "20-,12,9,1-3,2-5".parse().unwrap();
        assert_eq!(read, lines);
        let inside: Vec<u64> = (0..22).filter(|line| read.contains(*line)).collect();
        assert_eq!(inside, [1, 2, 3, 4, 5, 9, 12, 20, 21]);
        let others: LineNumbers = "4-9,11-13,25-30".parse().unwrap();
        assert_eq!(read.within(&others).to_string(), "4-5,9,12,25-30");
    }

    #[test]
    fn invalid_line_ranges_are_refused() {
        for text in ["", "0", "5-3", "a", "1,,2", "-5", "1-2-3"] {
            assert!(text.parse::<LineNumbers>().is_err(), "{text:?}");
        }
    }

    #[test]
    fn memory_is_bounded() {
        let mut lines = LineNumbers::default();
        for line in 1..=2 * MAX_RANGES as u64 + 2 {
            lines.add(line * 2);
        }
        assert!(lines.is_cut());
        assert_eq!(lines.ranges.len(), MAX_RANGES);
    }
}
