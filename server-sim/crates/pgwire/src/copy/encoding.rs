//! The single-byte encodings of the option `ENCODING`.

use crate::error::{Error, Result, code};
use crate::types::utf8;
use bytes::BytesMut;

const UNTRANSLATABLE_CHARACTER: &str = "22P05";

/// The characters of the bytes from 128.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Encoding(Vec<char>);

impl Encoding {
    /// Returns `None` for UTF-8.
    pub(super) fn named(name: &str) -> Result<Option<Encoding>> {
        let upper_half = Vec::from_iter(128..=u8::MAX);
        let plain = name.to_ascii_lowercase().replace(['-', '_'], "").replace("windows", "win");
        let known = match plain.as_str() {
            "utf8" | "unicode" => return Ok(None),
            // In the web's standard, which `encoding_rs` follows, this name means WIN1252.
            "latin1" | "iso88591" => {
                return Ok(Some(Encoding(upper_half.into_iter().map(char::from).collect())));
            }
            "latin2" | "iso88592" => Some(encoding_rs::ISO_8859_2),
            "latin9" | "iso885915" => Some(encoding_rs::ISO_8859_15),
            _ => plain
                .strip_prefix("win125")
                .and_then(|digit| encoding_rs::Encoding::for_label(format!("windows-125{digit}").as_bytes())),
        };
        let known = known.ok_or_else(|| {
            Error::new(
                code::INVALID_PARAMETER_VALUE,
                format!("COPY does not support the encoding \"{name}\""),
            )
            .with_hint("The encodings are UTF8, LATIN1, LATIN2, LATIN9, and WIN1250 to WIN1258.")
        })?;
        Ok(Some(Encoding(known.decode_without_bom_handling(&upper_half).0.chars().collect())))
    }

    /// Appends the data as UTF-8. A byte without a character becomes invalid UTF-8, so that its line is refused.
    pub(super) fn decode(&self, data: &[u8], out: &mut Vec<u8>) {
        for byte in data {
            match byte.checked_sub(128).and_then(|index| self.0.get(usize::from(index))) {
                None => out.push(*byte),
                Some(&char::REPLACEMENT_CHARACTER) => out.push(u8::MAX),
                Some(character) => out.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes()),
            }
        }
    }

    /// Converts the output from `start` in place.
    pub(super) fn encode(&self, out: &mut BytesMut, start: usize) -> Result<()> {
        let (mut read, mut written) = (start, start);
        while let Some(&first) = out.get(read) {
            let end = out.len().min(read + first.leading_ones().max(1) as usize);
            out[written] = if first.is_ascii() { first } else { self.byte(utf8(&out[read..end])?)? };
            (read, written) = (end, written + 1);
        }
        out.truncate(written);
        Ok(())
    }

    fn byte(&self, character: &str) -> Result<u8> {
        let is_wanted = |known: &char| *known != char::REPLACEMENT_CHARACTER && character.starts_with(*known);
        self.0.iter().position(is_wanted).map(|index| 128 + index as u8).ok_or_else(|| {
            let message = format!("character \"{character}\" has no equivalent in the encoding of this COPY");
            Error::new(UNTRANSLATABLE_CHARACTER, message)
        })
    }
}
