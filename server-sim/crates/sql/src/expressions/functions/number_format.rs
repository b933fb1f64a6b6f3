//! Formats numbers with the templates of PostgreSQL's `TO_CHAR`.

use crate::values::Value;
use crate::values::decimal::{MAX_DIGITS, Rounding};
use hstreamdb_proto::sql_error::Fault;

/// A template such as `FM9,990.00`.
#[derive(Debug)]
pub(super) struct NumberFormat {
    is_unpadded: bool,
    /// The digits and commas before the point.
    whole: String,
    /// The digits after the point, if there is one.
    fraction: Option<String>,
}

impl NumberFormat {
    /// Returns `None` unless the template consists of `FM`, `9`, `0`, `,` or `G`, and `.` or `D`.
    pub(super) fn new(template: &str) -> Option<NumberFormat> {
        let template = template.to_ascii_uppercase().replace('G', ",").replace('D', ".");
        let digits = template.strip_prefix("FM").unwrap_or(&template);
        let (whole, fraction) =
            digits.split_once('.').map_or((digits, None), |(whole, fraction)| (whole, Some(fraction)));
        let is_valid = digits.contains(['9', '0'])
            && whole.chars().all(|symbol| "90,".contains(symbol))
            && fraction.is_none_or(|fraction| {
                fraction.len() <= MAX_DIGITS as usize && fraction.chars().all(|symbol| "90".contains(symbol))
            });
        is_valid.then(|| NumberFormat {
            is_unpadded: digits.len() < template.len(),
            whole: whole.to_owned(),
            fraction: fraction.map(str::to_owned),
        })
    }

    /// Whether [`NumberFormat::write`] can end with the point.
    pub(super) fn may_end_with_point(&self) -> bool {
        self.fraction
            .as_ref()
            .is_some_and(|digits| digits.is_empty() || (self.is_unpadded && !digits.contains('0')))
    }

    /// Like [`NumberFormat::write`]. Zero has a digit, and a template without places has no point.
    pub(super) fn write_revised(&self, value: &Value<'_>) -> Result<String, Fault> {
        let mut text = self.write(value)?;
        if self.fraction.as_deref() == Some("") {
            text.pop();
        } else if text == "." {
            text = if self.whole.is_empty() { ".0" } else { "0." }.to_owned();
        }
        Ok(text)
    }

    pub(super) fn write(&self, value: &Value<'_>) -> Result<String, Fault> {
        let too_large = || value.type_error("a number that fits this format");
        let scale = self.fraction.as_ref().map_or(0, String::len);
        let number = value.to_decimal().ok_or_else(too_large)?.round(scale as u32, Rounding::HalfAway);
        let written = number.abs().to_string();
        let (whole, fraction) = written.split_once('.').unwrap_or((&written, ""));
        let mut digits =
            if scale > 0 { whole.trim_start_matches('0') } else { whole }.chars().rev().peekable();
        let first_zero = self.whole.find('0').unwrap_or(usize::MAX);
        let mut reversed = String::new();
        for (index, symbol) in self.whole.char_indices().rev() {
            if digits.peek().is_some() || index >= first_zero {
                reversed.push(if symbol == ',' { ',' } else { digits.next().unwrap_or('0') });
            }
        }
        if digits.next().is_some() {
            return Err(too_large());
        }
        reversed.extend((number.mantissa() < 0).then_some('-'));
        let padding = if self.is_unpadded { 0 } else { self.whole.len() + 1 - reversed.len() };
        let mut result: String = std::iter::repeat_n(' ', padding).chain(reversed.chars().rev()).collect();
        if let Some(template) = &self.fraction {
            let kept =
                if self.is_unpadded { template.rfind('0').map_or(0, |index| index + 1) } else { scale };
            result = format!("{result}.{:0<kept$}", fraction.trim_end_matches('0'));
        }
        Ok(result)
    }
}
