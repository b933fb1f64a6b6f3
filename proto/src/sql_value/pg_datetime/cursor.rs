//! Splits the text of a time into numbers, words, a clock and an offset.

/// A time of day as it is written.
#[derive(Clone, Copy, Default)]
pub(super) struct Clock {
    pub hour: i32,
    pub minute: i32,
    pub second: i32,
    pub micros: i64,
}

/// The unread text. Methods return `None` if it is malformed.
#[derive(Clone, Copy)]
pub(super) struct Cursor<'a>(pub &'a [u8]);

impl<'a> Cursor<'a> {
    /// Skips spaces and commas, and returns the byte that follows.
    pub(super) fn next_field(&mut self) -> Option<u8> {
        self.run(|byte| byte.is_ascii_whitespace() || *byte == b',');
        self.0.first().copied()
    }

    pub(super) fn is_at_clock(self) -> bool {
        self.0.get(self.digits()) == Some(&b':')
    }

    pub(super) fn clock(&mut self) -> Option<Clock> {
        let ([hour, minute, second], count) = self.sexagesimal().filter(|(_, count)| *count > 1)?;
        let mut micros = 0;
        if count == 3 && self.0.starts_with(b".") {
            let fraction = self.0.split_off(..1 + Cursor(&self.0[1..]).digits())?;
            micros = (str::from_utf8(fraction).ok()?.parse::<f64>().ok()? * 1e6).round_ties_even() as i64;
        }
        Some(Clock { hour, minute, second, micros })
    }

    /// Returns the sign, and the hours, minutes and seconds.
    pub(super) fn offset(&mut self) -> Option<(i32, [i32; 3])> {
        let sign = if self.one_of(b"+-")? == b'-' { -1 } else { 1 };
        Some((
            sign,
            if self.digits() == 3 { [self.number(1)?, self.number(2)?, 0] } else { self.sexagesimal()?.0 },
        ))
    }

    /// Reads `1:02:03` or `010203`, or a prefix. Also returns the number of parts.
    fn sexagesimal(&mut self) -> Option<([i32; 3], usize)> {
        let is_basic = matches!(self.digits(), 4 | 6);
        let mut parts = [self.number(2)?, 0, 0];
        let mut count = 1;
        while count < 3 && if is_basic { self.digits() > 0 } else { self.one_of(b":").is_some() } {
            parts[count] = self.number(2)?;
            count += 1;
        }
        (self.digits() == 0).then_some((parts, count))
    }

    pub(super) fn letters(&mut self) -> Option<&'a [u8]> {
        self.run(u8::is_ascii_alphabetic)
    }

    pub(super) fn zone_name(&mut self) -> Option<&'a str> {
        str::from_utf8(self.run(|byte| byte.is_ascii_alphanumeric() || b"/_+-:".contains(byte))?).ok()
    }

    #[inline]
    pub(super) fn one_of(&mut self, bytes: &[u8]) -> Option<u8> {
        self.0.first().filter(|first| bytes.contains(first))?;
        self.0.split_off_first().copied()
    }

    /// The number of digits that follow.
    pub(super) fn digits(self) -> usize {
        self.0.iter().take_while(|byte| byte.is_ascii_digit()).count()
    }

    /// `max_digits` is at most 9.
    pub(super) fn number(&mut self, max_digits: usize) -> Option<i32> {
        let digits = self.0.split_off(..self.digits().min(max_digits))?;
        digits.iter().map(|digit| i32::from(digit - b'0')).reduce(|sum, digit| sum * 10 + digit)
    }

    /// Reads one or more bytes of a class.
    fn run(&mut self, is_member: impl Fn(&u8) -> bool) -> Option<&'a [u8]> {
        let length = self.0.iter().take_while(|byte| is_member(byte)).count();
        self.0.split_off(..length).filter(|run| !run.is_empty())
    }
}
