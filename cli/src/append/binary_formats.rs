//! Detects binary inputs, such as compressed files and spreadsheets.

use super::format::Format;
use std::path::Path;

/// Number of leading bytes needed to identify a format.
pub(super) const SIGNATURE_BYTES: usize = 16;

/// The advice for a binary format.
#[derive(Clone, Copy)]
enum Remedy {
    /// Decompress the file with this program.
    Unpack(&'static str),
    /// Export the table as text from another program.
    Save(&'static str),
}

/// Magic bytes of known formats. They do not occur at the start of text.
const SIGNATURES: [(&[u8], Remedy); 10] = [
    (b"\x1f\x8b\x08", Remedy::Unpack("zcat")),
    (b"\x28\xb5\x2f\xfd", Remedy::Unpack("zstdcat")),
    (b"\xfd7zXZ\0", Remedy::Unpack("xzcat")),
    (b"BZh91AY&SY", Remedy::Unpack("bzcat")),
    (b"PK\x03\x04", Remedy::Save("a spreadsheet or another ZIP archive")),
    (b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1", Remedy::Save("a spreadsheet")),
    (b"PAR1\x15", Remedy::Save("a Parquet file")),
    (b"ARROW1\0\0", Remedy::Save("an Arrow file")),
    (b"Obj\x01", Remedy::Save("an Avro file")),
    (b"SQLite format 3\0", Remedy::Save("an SQLite database")),
];

/// Returns an error message with advice if the input starts like a binary file, or `None` if it may be text.
pub(super) fn refusal(start: &[u8], name: Option<&Path>) -> Option<String> {
    let (_, remedy) = SIGNATURES.iter().find(|(magic, _)| start.starts_with(magic))?;
    Some(match remedy {
        Remedy::Save(kind) => {
            format!(
                "it is {kind}, not text; save it as CSV or JSON, or use --format lines to store its bytes"
            )
        }
        Remedy::Unpack(program) => {
            // orders.csv.gz holds CSV.
            let format = name.and_then(Path::file_stem).and_then(|inner| Format::of(Path::new(inner)));
            let format = match format {
                Some(Format::Csv) => " --format csv",
                Some(Format::Ndjson | Format::Json) => " --format json",
                _ => "",
            };
            let file = name.map(|name| name.display().to_string()).unwrap_or_default();
            let file = shlex::try_quote(&file).ok().filter(|_| name.is_some());
            let file = file.map(|file| format!(" {file}")).unwrap_or_default();
            format!("it is compressed; unpack it first: {program}{file} | hstream append STREAM{format}")
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_advice_has_the_name_and_the_format_of_the_file() {
        let gzip = b"\x1f\x8b\x08\0\0\0\0\0";
        for (name, advice) in [
            (Some("my orders.csv.gz"), "zcat 'my orders.csv.gz' | hstream append STREAM --format csv"),
            (Some("orders.gz"), "zcat orders.gz | hstream append STREAM"),
            (Some("orders.json.gz"), "zcat orders.json.gz | hstream append STREAM --format json"),
            (None, "zcat | hstream append STREAM"),
        ] {
            let refusal = refusal(gzip, name.map(Path::new)).unwrap();
            assert!(refusal.ends_with(advice), "{refusal}");
        }
    }

    #[test]
    fn text_is_not_mistaken_for_a_binary_format() {
        for text in ["PK 7\n", "PAR1\n", "PAR1 x", "SQLite format 3\n", "Object", "BZh9", "ARROW1 ", ""] {
            assert_eq!(refusal(text.as_bytes(), None), None, "{text:?}");
        }
    }
}
