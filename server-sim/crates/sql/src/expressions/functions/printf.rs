//! Formats values with the templates of C's `printf`.

use super::arguments::{check_size, number, text, whole_number};
use crate::expressions::function_entry::{Kernel, Outcome};
use crate::values::Value;
use crate::values::decimal::Rounding;
use hstreamdb_proto::sql_error::Fault;
use std::sync::Arc;

/// A directive such as `%-8.2f`, and the text before it.
struct Directive {
    before: String,
    is_left_aligned: bool,
    pads_with_zeros: bool,
    width: usize,
    precision: Option<usize>,
    conversion: char,
}

pub(super) fn compile(of: &[Value<'_>]) -> Result<Kernel, Fault> {
    let (directives, end) =
        parse(text(&of[0])?).ok_or_else(|| of[0].type_error("a template with only %s, %d, %f, %x and %%"))?;
    if directives.len() != of.len() - 1 {
        return Err(format!("the template takes {} values, not {}", directives.len(), of.len() - 1).into());
    }
    Ok(Arc::new(move |of| write(&directives, &end, &of[1..])))
}

/// Returns the directives, and the text after the last one.
fn parse(mut rest: &str) -> Option<(Vec<Directive>, String)> {
    let mut directives = Vec::new();
    let mut literal = String::new();
    while let Some((before, after)) = rest.split_once('%') {
        literal.push_str(before);
        let (options, after) = after.split_at(after.find(|c: char| !matches!(c, '0'..='9' | '-' | '.'))?);
        let conversion = after.chars().next().filter(|c| "sdifx%".contains(*c))?;
        rest = &after[1..];
        if conversion == '%' {
            literal.push('%');
            continue;
        }
        let count = |digits: &str| if digits.is_empty() { Some(0) } else { digits.parse::<u8>().ok() };
        let (width, precision) = options.split_once('.').map_or((options, None), |(a, b)| (a, Some(b)));
        directives.push(Directive {
            before: std::mem::take(&mut literal),
            is_left_aligned: width.starts_with('-'),
            pads_with_zeros: width.starts_with('0') && conversion != 's',
            width: count(width.strip_prefix('-').unwrap_or(width))?.into(),
            precision: match precision {
                Some(digits) if "sf".contains(conversion) => Some(count(digits)?.into()),
                Some(_) => return None,
                None => None,
            },
            conversion,
        });
    }
    Some((directives, literal + rest))
}

fn write<'a>(directives: &[Directive], end: &str, values: &[Value<'_>]) -> Outcome<'a> {
    let mut result = String::new();
    for (directive @ &Directive { width, precision, .. }, value) in directives.iter().zip(values) {
        let digits = precision.unwrap_or(6);
        let written = match (directive.conversion, value) {
            ('s', _) => value.to_text().chars().take(precision.unwrap_or(usize::MAX)).collect(),
            ('x', _) => format!("{:x}", whole_number(value)?),
            ('f', Value::Decimal(exact)) => {
                let rounded = exact.round(digits as u32, Rounding::HalfAway).to_string();
                let (whole, fraction) = rounded.split_once('.').unwrap_or((&rounded, ""));
                if digits == 0 { whole.to_owned() } else { format!("{whole}.{fraction:0<digits$}") }
            }
            ('f', _) => format!("{:.digits$}", number(value)?),
            _ => whole_number(value)?.to_string(),
        };
        result.push_str(&directive.before);
        result.push_str(&match written.strip_prefix('-') {
            _ if directive.is_left_aligned => format!("{written:<width$}"),
            _ if !directive.pads_with_zeros => format!("{written:>width$}"),
            Some(unsigned) => format!("-{unsigned:0>0$}", width.saturating_sub(1)),
            None => format!("{written:0>width$}"),
        });
        check_size(result.len())?;
    }
    Ok(Value::text(result + end))
}
