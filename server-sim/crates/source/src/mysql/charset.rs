//! Converts text to UTF-8 as the server does.
//!
//! The server's legacy character sets differ from the standards of the same names, and between servers. So the source
//! asks the server to convert every character once.

use super::session::{Session, field};
use crate::json;
use encoding_rs::Encoding;
use hstream_airbyte::failure::Result;
use std::{collections::HashMap, ops::RangeInclusive};

/// The range of each byte in characters of one to four bytes. Only EUC-JP has three, and only GB 18030 has four.
const FORMS: [&[RangeInclusive<u8>]; 4] = [
    &[0..=0xff],
    &[0x81..=0xfe, 0x40..=0xfe],
    &[0x8f..=0x8f, 0xa1..=0xfe, 0xa1..=0xfe],
    &[0x81..=0x84, 0x30..=0x39, 0x81..=0xfe, 0x30..=0x39],
];
/// The number of GB 18030's four-byte codes before that of U+10000. The later characters follow in order.
const SUPPLEMENTARY_START: u32 = 189_000;

#[derive(Debug)]
pub enum Charset {
    Unicode(&'static Encoding),
    /// Each character is its code point in this many bytes.
    Fixed(usize),
    Legacy(Mapping),
}

/// The characters by their bytes, read as a big-endian number.
#[derive(Debug)]
pub struct Mapping {
    /// Those of one and two bytes.
    short: Vec<Option<char>>,
    long: HashMap<usize, char>,
    keeps_ascii: bool,
    is_gb18030: bool,
}

impl Charset {
    /// `name` has only letters and digits.
    pub async fn load(session: &mut Session, name: &str) -> Result<Charset> {
        Ok(match name {
            "utf8mb4" | "utf8mb3" | "utf8" => Charset::Unicode(encoding_rs::UTF_8),
            "utf16" => Charset::Unicode(encoding_rs::UTF_16BE),
            "utf16le" => Charset::Unicode(encoding_rs::UTF_16LE),
            "ucs2" => Charset::Fixed(2),
            "utf32" => Charset::Fixed(4),
            _ => Charset::Legacy(Mapping::load(session, name).await?),
        })
    }

    /// Appends a JSON string. Returns `None` if the bytes are malformed.
    ///
    /// The server replaces a character that Unicode lacks. In a key, that would merge rows, so it counts as malformed
    /// there.
    pub fn write(&self, bytes: &[u8], is_key: bool, text: &mut Vec<u8>) -> Option<()> {
        match self {
            Charset::Unicode(encoding) => {
                json::string(text, &encoding.decode_without_bom_handling_and_without_replacement(bytes)?);
            }
            Charset::Fixed(width) => {
                let character =
                    |unit: &[u8]| char::from_u32(code(unit) as u32).filter(|_| unit.len() == *width);
                json::string(text, &bytes.chunks(*width).map(character).collect::<Option<String>>()?);
            }
            Charset::Legacy(mapping) if mapping.keeps_ascii && bytes.is_ascii() => {
                json::string(text, str::from_utf8(bytes).ok()?);
            }
            Charset::Legacy(mapping) => json::string(text, &mapping.decode(bytes, is_key)?),
        }
        Some(())
    }
}

fn code(bytes: &[u8]) -> usize {
    bytes.iter().fold(0, |code, byte| code << 8 | usize::from(*byte))
}

impl Mapping {
    async fn load(session: &mut Session, name: &str) -> Result<Mapping> {
        let doing = format!("read the character set {name}");
        let described = session.row(&format!("SHOW CHARACTER SET LIKE '{name}'"), &doing).await?;
        let max_length = field(&described, 3).parse().unwrap_or(0);
        let mut short = vec![None; 1 << 16];
        let mut long = HashMap::new();
        for form in FORMS.iter().take(max_length) {
            for row in session.rows(&conversion(name, form, max_length), &doing).await? {
                let number = |index| u32::from_str_radix(field(&row, index), 16).ok();
                let Some((code, character)) = number(0).zip(number(1).and_then(char::from_u32)) else {
                    continue;
                };
                let code = code as usize;
                // A byte that starts a longer character is not one itself.
                short[(code >> (8 * (form.len() - 1))) & 0xff] = None;
                match short.get_mut(code) {
                    Some(entry) => *entry = Some(character),
                    None => drop(long.insert(code, character)),
                }
            }
        }
        let keeps_ascii = (0..0x80_u8).all(|byte| short[usize::from(byte)] == Some(byte.into()));
        Ok(Mapping { short, long, keeps_ascii, is_gb18030: name == "gb18030" })
    }

    fn decode(&self, mut bytes: &[u8], is_key: bool) -> Option<String> {
        let mut text = String::with_capacity(2 * bytes.len());
        while !bytes.is_empty() {
            let (character, length) =
                (1..=FORMS.len()).find_map(|length| Some((self.character(bytes.get(..length)?)?, length)))?;
            if is_key && character == '?' && bytes[0] != b'?' {
                return None;
            }
            text.push(character);
            bytes = &bytes[length..];
        }
        Some(text)
    }

    fn character(&self, bytes: &[u8]) -> Option<char> {
        match *bytes {
            [_] | [_, _] => self.short[code(bytes)],
            [a @ 0x85..=0xfe, b @ 0x30..=0x39, c @ 0x81..=0xfe, d @ 0x30..=0x39] if self.is_gb18030 => {
                let [a, b, c, d] = [a - 0x81, b - 0x30, c - 0x81, d - 0x30].map(u32::from);
                let offset = (((a * 10 + b) * 126 + c) * 10 + d).checked_sub(SUPPLEMENTARY_START);
                Some(offset.and_then(|offset| char::from_u32(0x1_0000 + offset)).unwrap_or('?'))
            }
            _ => self.long.get(&code(bytes)).copied(),
        }
    }
}

/// Returns a query for the bytes and the code point of each character of a form, both in hexadecimal.
fn conversion(name: &str, form: &[RangeInclusive<u8>], max_length: usize) -> String {
    let table = |(place, range): (usize, &RangeInclusive<u8>)| {
        let rows: Vec<String> = range.clone().map(|byte| format!("SELECT x'{byte:02x}' b")).collect();
        format!("({}) t{place}", rows.join(" UNION ALL "))
    };
    let tables: Vec<String> = form.iter().enumerate().map(table).collect();
    let places: Vec<String> = (0..form.len()).map(|place| format!("t{place}.b")).collect();
    let bytes = format!("CONCAT({})", places.join(", "));
    let text = format!("CONVERT({bytes} USING {name})");
    // A column of a single-byte set can hold bytes that `CONVERT` refuses.
    format!(
        "SELECT HEX({bytes}), IFNULL(NULLIF(HEX(CONVERT({text} USING utf32)), ''), '3F') FROM {} \
         WHERE {max_length} = 1 OR HEX({text}) = HEX({bytes}) AND CHAR_LENGTH({text}) = 1",
        tables.join(", ")
    )
}
