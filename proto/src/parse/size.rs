//! Parses byte sizes such as `512MB`, `2GiB` and `4096`.

use super::quoted;

const UNITS: [(&str, f64); 15] = [
    ("", 1.0),
    ("b", 1.0),
    ("k", 1024.0),
    ("kb", 1e3),
    ("kib", 1024.0),
    ("m", 1_048_576.0),
    ("mb", 1e6),
    ("mib", 1_048_576.0),
    ("g", 1_073_741_824.0),
    ("gb", 1e9),
    ("gib", 1_073_741_824.0),
    ("t", 1_099_511_627_776.0),
    ("tb", 1e12),
    ("tib", 1_099_511_627_776.0),
    ("pib", 1_125_899_906_842_624.0),
];

/// Parses a number of bytes with an optional, case-insensitive unit. `kB` and `MB` are powers of 1000; `KiB`, `MiB`
/// and single letters are powers of 1024.
///
/// # Errors
/// A message with valid examples.
pub fn parse(text: &str) -> Result<u64, String> {
    let refused = || format!("{} is not a size such as 512MB, 2GiB or 4096", quoted(text));
    let lower = text.trim().to_ascii_lowercase();
    let end = lower.find(|c: char| !(c.is_ascii_digit() || c == '.')).unwrap_or(lower.len());
    let (number, unit) = lower.split_at(end);
    let (_, factor) = UNITS.iter().find(|(known, _)| *known == unit.trim()).ok_or_else(refused)?;
    let bytes = number.parse::<f64>().map_err(|_| refused())? * factor;
    // Doubles are inexact above 2^53, and no memory or disk is that large.
    if (0.0..=9e15).contains(&bytes) { Ok(bytes as u64) } else { Err(refused()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The accepted spellings.
    const ACCEPTED: [(&str, u64); 12] = [
        ("0", 0),
        ("4096", 4_096),
        ("100 B", 100),
        ("64k", 65_536),
        ("64 kB", 64_000),
        ("1.5 KiB", 1_536),
        ("512MB", 512_000_000),
        ("512 mb", 512_000_000),
        ("512M", 536_870_912),
        ("2GiB", 2_147_483_648),
        (" 2G ", 2_147_483_648),
        ("1TB", 1_000_000_000_000),
    ];

    #[test]
    fn sizes_are_numbers_with_or_without_units() {
        for (text, bytes) in ACCEPTED {
            assert_eq!(parse(text), Ok(bytes), "{text:?}");
        }
        for text in ["", "many", "-1", "1e3", "MB", "1.2.3", "5 bytes of", "99999999TiB"] {
            assert!(parse(text).unwrap_err().contains("such as 512MB"), "{text:?}");
        }
    }
}
