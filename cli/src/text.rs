//! Escapes untrusted text for display on a terminal.

use std::error::Error as StdError;
use std::fmt::Write as _;

/// Escapes control characters other than line endings and tabs.
pub(crate) fn plain(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for character in text.chars() {
        if character.is_control() && !matches!(character, '\n' | '\t') {
            shown.extend(character.escape_default());
        } else {
            shown.push(character);
        }
    }
    shown
}

/// Escapes DEL and the C1 controls in JSON. JSON writers only escape characters below U+0020.
pub(crate) fn plain_json(json: &str) -> String {
    let mut shown = String::with_capacity(json.len());
    for character in json.chars() {
        if character.is_control() && character > ' ' {
            let _ = write!(shown, "\\u{:04x}", u32::from(character));
        } else {
            shown.push(character);
        }
    }
    shown
}

/// Formats one cause of an error. For a client error this is only its message, because the outer error names the call.
pub(crate) fn cause(error: &(dyn StdError + 'static)) -> String {
    match error.downcast_ref::<hstreamdb::Error>() {
        Some(error) => error.message().to_owned(),
        None => error.to_string(),
    }
}

/// A number of records, such as `1 record`.
pub(crate) fn records(count: u64) -> String {
    format!("{count} {}", if count == 1 { "record" } else { "records" })
}

/// Formats a size with a binary unit.
pub(crate) fn size(bytes: u64) -> String {
    let units = [(50, "PiB"), (40, "TiB"), (30, "GiB"), (20, "MiB"), (10, "KiB")];
    match units.into_iter().find(|(shift, _)| bytes >> shift > 0) {
        Some((shift, unit)) => format!("{:.1} {unit}", bytes as f64 / (1_u64 << shift) as f64),
        None => format!("{bytes} B"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn terminal_control_characters_are_escaped() {
        assert_eq!(plain("grün\tis\nfine"), "grün\tis\nfine");
        assert_eq!(plain("\u{1b}[2Jgone\r\u{9b}A"), "\\u{1b}[2Jgone\\r\\u{9b}A");
    }

    #[test]
    fn json_keeps_its_value_without_control_characters() {
        let value = serde_json::json!({"\u{9b}": "\u{1b}\u{7f}ü"});
        let shown = plain_json(&value.to_string());
        assert_eq!(shown, r#"{"\u009b":"\u001b\u007fü"}"#);
        assert_eq!(serde_json::from_str::<serde_json::Value>(&shown).unwrap(), value);
    }
}
