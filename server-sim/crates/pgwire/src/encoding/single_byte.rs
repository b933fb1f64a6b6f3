//! Converts text between UTF-8 and the encodings with one byte per character.

use crate::error::{Error, Result};
use crate::types::utf8;
use bytes::BytesMut;
use std::sync::OnceLock;

const UNTRANSLATABLE_CHARACTER: &str = "22P05";

pub(crate) const SUPPORTED: &str = "The encodings are UTF8, SQL_ASCII, LATIN1 to LATIN10, ISO_8859_5 to ISO_8859_8, \
    KOI8R, WIN866, WIN874, and WIN1250 to WIN1258. psql takes its encoding from PGCLIENTENCODING.";

/// PostgreSQL's name of each encoding, and its label in the web's standard, which is also accepted.
#[rustfmt::skip]
const NAMES: [(&str, &str); 26] = [
    ("LATIN1", "iso-8859-1"), ("LATIN2", "iso-8859-2"), ("LATIN3", "iso-8859-3"), ("LATIN4", "iso-8859-4"),
    ("LATIN5", "iso-8859-9"), ("LATIN6", "iso-8859-10"), ("LATIN7", "iso-8859-13"), ("LATIN8", "iso-8859-14"),
    ("LATIN9", "iso-8859-15"), ("LATIN10", "iso-8859-16"), ("ISO_8859_5", "iso-8859-5"), ("ISO_8859_6", "iso-8859-6"),
    ("ISO_8859_7", "iso-8859-7"), ("ISO_8859_8", "iso-8859-8"), ("KOI8R", "koi8"), ("WIN866", "cp866"),
    ("WIN874", "windows-874"), ("WIN1250", "windows-1250"), ("WIN1251", "windows-1251"), ("WIN1252", "windows-1252"),
    ("WIN1253", "windows-1253"), ("WIN1254", "windows-1254"), ("WIN1255", "windows-1255"), ("WIN1256", "windows-1256"),
    ("WIN1257", "windows-1257"), ("WIN1258", "windows-1258"),
];

/// An encoding other than UTF-8.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Encoding(&'static Table);

#[derive(Debug, PartialEq, Eq)]
struct Table {
    name: &'static str,
    /// The characters of the bytes from 128.
    characters: Vec<char>,
    /// The reverse, sorted.
    bytes: Vec<(char, u8)>,
}

impl Table {
    fn new(name: &'static str, label: &str) -> Option<Table> {
        let upper_half = Vec::from_iter(128..=u8::MAX);
        let known = encoding_rs::Encoding::for_label(label.as_bytes())?;
        let mut characters = Vec::from_iter(known.decode_without_bom_handling(&upper_half).0.chars());
        // For two of these labels, the web's standard has Windows' characters in place of the control codes.
        if label.starts_with("iso") {
            characters.splice(..32, '\u{80}'..'\u{a0}');
        }
        let mut bytes = Vec::from_iter(characters.iter().copied().zip(upper_half));
        bytes.retain(|(character, _)| *character != char::REPLACEMENT_CHARACTER);
        bytes.sort_unstable();
        Some(Table { name, characters, bytes })
    }
}

impl Encoding {
    /// Returns PostgreSQL's name, and the encoding unless it needs no conversion.
    pub(crate) fn named(given: &str) -> Option<(&'static str, Option<Encoding>)> {
        static TABLES: [OnceLock<Option<Table>>; NAMES.len()] = [const { OnceLock::new() }; NAMES.len()];
        let plain =
            |name: &str| name.to_ascii_lowercase().replace(|letter: char| !letter.is_alphanumeric(), "");
        match plain(given).as_str() {
            "utf8" | "unicode" => Some(("UTF8", None)),
            // psql chooses it in the C locale.
            "sqlascii" => Some(("SQL_ASCII", None)),
            given => {
                let mut all = NAMES.into_iter().zip(&TABLES);
                let ((name, label), table) =
                    all.find(|((name, label), _)| given == plain(name) || given == plain(label))?;
                Some((name, Some(Encoding(table.get_or_init(|| Table::new(name, label)).as_ref()?))))
            }
        }
    }

    /// Appends the data as UTF-8. A byte without a character becomes invalid UTF-8, so that its value is refused.
    pub(crate) fn decode(self, data: &[u8], out: &mut Vec<u8>) {
        for byte in data {
            match byte.checked_sub(128).and_then(|index| self.0.characters.get(usize::from(index))) {
                None => out.push(*byte),
                Some(&char::REPLACEMENT_CHARACTER) => out.push(u8::MAX),
                Some(character) => out.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes()),
            }
        }
    }

    /// Like [`Encoding::decode`], but fails for a byte without a character.
    pub(super) fn decode_checked(self, data: &[u8], out: &mut BytesMut) -> Result<()> {
        let mut text = Vec::with_capacity(data.len());
        self.decode(data, &mut text);
        if text.contains(&u8::MAX) {
            let message = format!("the text has a byte that is no character in encoding \"{}\"", self.0.name);
            return Err(Error::new(UNTRANSLATABLE_CHARACTER, message).with_hint("Check client_encoding."));
        }
        out.extend_from_slice(&text);
        Ok(())
    }

    /// Converts the output from `start` in place.
    pub(crate) fn encode(self, out: &mut BytesMut, start: usize) -> Result<()> {
        let mut read = start;
        let mut written = start;
        while let Some(&first) = out.get(read) {
            let end = out.len().min(read + first.leading_ones().max(1) as usize);
            if first.is_ascii() {
                out[written] = first;
            } else if let Some(character) = utf8(&out[read..end])?.chars().next() {
                out[written] = self.byte(character).ok_or_else(|| self.untranslatable(character))?;
            }
            (read, written) = (end, written + 1);
        }
        out.truncate(written);
        Ok(())
    }

    /// Appends the text of a message, with a substitute for each character that the encoding lacks.
    pub(crate) fn encode_lossy(self, text: &str, out: &mut BytesMut) {
        out.extend(text.replace('…', "...").chars().map(|character| self.byte(character).unwrap_or(b'?')));
    }

    fn byte(self, character: char) -> Option<u8> {
        if character.is_ascii() {
            return Some(character as u8);
        }
        self.0
            .bytes
            .binary_search_by_key(&character, |(known, _)| *known)
            .ok()
            .map(|index| self.0.bytes[index].1)
    }

    fn untranslatable(self, character: char) -> Error {
        let number = u32::from(character);
        let name = self.0.name;
        let message =
            format!("character \"{character}\" (U+{number:04X}) has no equivalent in encoding \"{name}\"");
        Error::new(UNTRANSLATABLE_CHARACTER, message).with_hint("Use the encoding UTF8.")
    }
}
