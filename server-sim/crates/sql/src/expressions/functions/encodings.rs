//! Hashes, and encodings of bytes as text.

use super::arguments::{BINARY, BYTES, NUMBER, TEXT, bytes, text, whole_number};
use crate::expressions::function_entry::{Function, Outcome};
use crate::values::Value;
use base64::{Engine as _, prelude::BASE64_STANDARD};
use hstreamdb_proto::sql_error::Fault;
use sha2::{Digest, Sha256, Sha512};

pub(super) static FUNCTIONS: &[Function] = &[
    Function::new("DECODE", &[TEXT, TEXT], BYTES, |of| {
        if is_hex(&of[1])? { from_hex(of) } else { from_base64(of) }
    })
    .doc("string, encoding", "Decodes `'hex'` or `'base64'` into a BYTEA.")
    .example("FROM_UTF8(DECODE('6869', 'hex'))", r#""hi""#),
    Function::new("ENCODE", &[BINARY, TEXT], TEXT, |of| {
        if is_hex(&of[1])? { Ok(hex(bytes(&of[0])?)) } else { to_base64(of) }
    })
    .doc("bytes, encoding", "Encodes a BYTEA or a string as `'hex'` or `'base64'`.")
    .example("ENCODE('hi', 'base64')", r#""aGk=""#),
    Function::new("FROM_BASE64", &[TEXT], BYTES, from_base64)
        .doc("string", "Decodes Base64 into a BYTEA.")
        .example("FROM_UTF8(FROM_BASE64('aGk='))", r#""hi""#),
    Function::new("FROM_HEX", &[TEXT], BYTES, from_hex)
        .alias(&["UNHEX"])
        .doc("string", "Decodes hexadecimal digits into a BYTEA.")
        .example("LENGTH(FROM_HEX('00ff'))", "2"),
    Function::new("FROM_UTF8", &[BINARY, TEXT], TEXT, |of| {
        if let Some(encoding) = of.get(1)
            && !["UTF8", "UTF-8"].contains(&text(encoding)?.to_ascii_uppercase().as_str())
        {
            return Err(encoding.type_error("'UTF8'"));
        }
        let decoded = std::str::from_utf8(bytes(&of[0])?).map_err(|_| of[0].type_error("valid UTF-8"))?;
        Ok(Value::text(decoded.to_owned()))
    })
    .optional(1)
    .alias(&["CONVERT_FROM"])
    .doc("bytes [, 'UTF8']", "Reads a BYTEA as UTF-8.")
    .example("FROM_UTF8('hi'::BYTEA)", r#""hi""#),
    Function::new("MD5", &[BINARY], TEXT, |of| Ok(hex(&md5::Md5::digest(bytes(&of[0])?))))
        .doc("string", "The MD5 hash in hexadecimal.")
        .example("MD5('abc')", r#""900150983cd24fb0d6963f7d28e17f72""#),
    Function::new("SHA256", &[BINARY], TEXT, |of| Ok(hex(&Sha256::digest(bytes(&of[0])?))))
        .doc("string", "The SHA-256 hash in hexadecimal.")
        .example("LEFT(SHA256('abc'), 16)", r#""ba7816bf8f01cfea""#),
    Function::new("SHA512", &[BINARY], TEXT, |of| Ok(hex(&Sha512::digest(bytes(&of[0])?))))
        .doc("string", "The SHA-512 hash in hexadecimal.")
        .example("LEFT(SHA512('abc'), 16)", r#""ddaf35a193617aba""#),
    Function::new("TO_BASE64", &[BINARY], TEXT, to_base64)
        .alias(&["BASE64"])
        .doc("bytes", "Encodes a BYTEA or a string as Base64.")
        .example("TO_BASE64('hi')", r#""aGk=""#),
    Function::new("TO_HEX", &[BINARY.or(NUMBER)], TEXT, |of| match &of[0] {
        value if value.is_number() => Ok(Value::text(format!("{:x}", whole_number(value)?))),
        other => Ok(hex(bytes(other)?)),
    })
    .alias(&["HEX"])
    .doc("value", "An INTEGER, a BYTEA or a string in lower-case hexadecimal.")
    .example("TO_HEX(255)", r#""ff""#),
    Function::new("UUID", &[], TEXT, |_| {
        // RFC 9562 fixes four bits for the version and two for the variant.
        let digits =
            format!("{:032x}", (rand::random::<u128>() & !(0xf << 76 | 3 << 62)) | 4 << 76 | 2 << 62);
        Ok(Value::text([0..8, 8..12, 12..16, 16..20, 20..32].map(|range| &digits[range]).join("-")))
    })
    .alias(&["GEN_RANDOM_UUID"])
    .volatile()
    .doc("", "A random UUID as a string, drawn for each row.")
    .example("SUBSTRING(UUID(), 14, 2)", r#""-4""#),
];

fn is_hex(encoding: &Value<'_>) -> Result<bool, Fault> {
    match text(encoding)?.to_ascii_lowercase().as_str() {
        "hex" => Ok(true),
        "base64" => Ok(false),
        _ => Err(encoding.type_error("'hex' or 'base64'")),
    }
}

fn hex<'a>(bytes: &[u8]) -> Value<'a> {
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
    Value::text(digits.filter_map(|digit| char::from_digit(digit.into(), 16)).collect::<String>())
}

fn from_hex<'a>(of: &[Value<'a>]) -> Outcome<'a> {
    let digit = |pair: &[u8], index: usize| char::from(*pair.get(index)?).to_digit(16);
    let decoded =
        text(&of[0])?.as_bytes().chunks(2).map(|pair| Some((digit(pair, 0)? << 4 | digit(pair, 1)?) as u8));
    let decoded: Vec<u8> = decoded.collect::<Option<_>>().ok_or_else(|| of[0].type_error("hexadecimal"))?;
    Ok(Value::Bytes(decoded.into()))
}

fn to_base64<'a>(of: &[Value<'a>]) -> Outcome<'a> {
    Ok(Value::text(BASE64_STANDARD.encode(bytes(&of[0])?)))
}

fn from_base64<'a>(of: &[Value<'a>]) -> Outcome<'a> {
    let digits: String = text(&of[0])?.split_ascii_whitespace().collect();
    Ok(Value::Bytes(BASE64_STANDARD.decode(digits).map_err(|_| of[0].type_error("Base64"))?.into()))
}
