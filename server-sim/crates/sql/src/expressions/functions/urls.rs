//! The parts of URLs, and percent-encoding.

use super::arguments::{INTEGER, TEXT, kernel, substring, text};
use crate::expressions::function_entry::{Function, Outcome};
use crate::values::Value;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

/// Every character but the unreserved ones of RFC 3986.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

pub(super) static FUNCTIONS: &[Function] = &[
    Function::compiling("PARSE_URL", &[TEXT; 3], TEXT, &[1], |of| {
        let part: fn(&str) -> Option<&str> = match (text(&of[1])?.to_ascii_uppercase().as_str(), of.len()) {
            ("QUERY", 3) => return kernel(|of| parameter(&of[0], &of[2])),
            (_, 3) => return Err("only the part 'QUERY' takes a name".into()),
            ("PROTOCOL", _) => |url| split(url).scheme,
            ("AUTHORITY", _) => |url| split(url).authority,
            ("USERINFO", _) => |url| Some(split(url).authority?.rsplit_once('@')?.0),
            ("HOST", _) => |url| Some(host_and_port(url)?.0),
            ("PORT", _) => |url| host_and_port(url)?.1,
            ("PATH", _) => |url| Some(split(url).path),
            ("QUERY", _) => |url| split(url).query,
            ("REF", _) => |url| split(url).fragment,
            _ => {
                return Err(of[1].type_error("PROTOCOL, AUTHORITY, USERINFO, HOST, PORT, PATH, QUERY or REF"));
            }
        };
        kernel(move |of| substring(&of[0], part))
    })
    .optional(1)
    .doc(
        "url, part [, name]",
        "The `'PROTOCOL'`, `'AUTHORITY'`, `'USERINFO'`, `'HOST'`, `'PORT'`, `'PATH'`, `'QUERY'` or `'REF'` of a URL, \
             or a query parameter. NULL if it is absent.",
    )
    .example("PARSE_URL('https://example.com/a?b=1', 'QUERY', 'b')", r#""1""#),
    Function::new("URL_DECODE", &[TEXT], TEXT, |of| decode(text(&of[0])?))
        .alias(&["URL_DECODE_PARAM"])
        .doc("string", "Decodes percent-encoding, and `+` as a space.")
        .example("URL_DECODE('a+b%2Fc')", r#""a b/c""#),
    Function::new("URL_ENCODE", &[TEXT], TEXT, |of| {
        Ok(Value::text(utf8_percent_encode(text(&of[0])?, ENCODED).to_string()))
    })
    .alias(&["URL_ENCODE_PARAM"])
    .doc("string", "Percent-encodes a string.")
    .example("URL_ENCODE('a b/c')", r#""a%20b%2Fc""#),
    Function::new("URL_EXTRACT_FRAGMENT", &[TEXT], TEXT, |of| substring(&of[0], |url| split(url).fragment))
        .doc("url", "The text after `#`.")
        .example("URL_EXTRACT_FRAGMENT('/a#top')", r#""top""#),
    Function::new("URL_EXTRACT_HOST", &[TEXT], TEXT, |of| {
        substring(&of[0], |url| Some(host_and_port(url)?.0))
    })
    .doc("url", "The host.")
    .example("URL_EXTRACT_HOST('https://me@example.com:8443/a')", r#""example.com""#),
    Function::new("URL_EXTRACT_PARAMETER", &[TEXT, TEXT], TEXT, |of| parameter(&of[0], &of[1]))
        .doc("url, name", "The decoded value of a query parameter.")
        .example("URL_EXTRACT_PARAMETER('/a?q=x%20y', 'q')", r#""x y""#),
    Function::new("URL_EXTRACT_PATH", &[TEXT], TEXT, |of| substring(&of[0], |url| Some(split(url).path)))
        .doc("url", "The path.")
        .example("URL_EXTRACT_PATH('https://example.com/a/b?c')", r#""/a/b""#),
    Function::new("URL_EXTRACT_PORT", &[TEXT], INTEGER, |of| {
        let port = host_and_port(text(&of[0])?).and_then(|(_, port)| port?.parse::<u16>().ok());
        Ok(port.map_or(Value::Null, |port| Value::Integer(port.into())))
    })
    .doc("url", "The port, if the URL names one.")
    .example("URL_EXTRACT_PORT('http://[2001:db8::1]:8080/')", "8080"),
    Function::new("URL_EXTRACT_PROTOCOL", &[TEXT], TEXT, |of| substring(&of[0], |url| split(url).scheme))
        .doc("url", "The scheme.")
        .example("URL_EXTRACT_PROTOCOL('https://example.com')", r#""https""#),
    Function::new("URL_EXTRACT_QUERY", &[TEXT], TEXT, |of| substring(&of[0], |url| split(url).query))
        .doc("url", "The text between `?` and `#`.")
        .example("URL_EXTRACT_QUERY('/a?b=1#top')", r#""b=1""#),
];

struct Parts<'a> {
    scheme: Option<&'a str>,
    authority: Option<&'a str>,
    path: &'a str,
    query: Option<&'a str>,
    fragment: Option<&'a str>,
}

/// Splits a URL as appendix B of RFC 3986 does. Unlike a validating parser, it accepts relative URLs and changes
/// nothing.
fn split(url: &str) -> Parts<'_> {
    let (rest, fragment) = url.split_once('#').map_or((url, None), |(rest, fragment)| (rest, Some(fragment)));
    let (rest, query) = rest.split_once('?').map_or((rest, None), |(rest, query)| (rest, Some(query)));
    let (scheme, rest) = match rest.split_once(':') {
        Some((scheme, rest)) if !scheme.is_empty() && !scheme.contains('/') => (Some(scheme), rest),
        _ => (None, rest),
    };
    let (authority, path) =
        match rest.strip_prefix("//").map(|rest| rest.split_at(rest.find('/').unwrap_or(rest.len()))) {
            Some((authority, path)) => (Some(authority), path),
            None => (None, rest),
        };
    Parts { scheme, authority, path, query, fragment }
}

fn host_and_port(url: &str) -> Option<(&str, Option<&str>)> {
    let address = split(url).authority?.rsplit('@').next()?;
    let with_port = address.rsplit_once(':').filter(|_| !address.ends_with(']'));
    Some(with_port.map_or((address, None), |(host, port)| (host, Some(port))))
}

fn parameter<'a>(url: &Value<'_>, name: &Value<'_>) -> Outcome<'a> {
    let query = split(text(url)?).query;
    let name = text(name)?;
    let mut pairs = query
        .into_iter()
        .flat_map(|query| query.split('&'))
        .map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    pairs.find(|(found, _)| *found == name).map_or(Ok(Value::Null), |(_, value)| decode(value))
}

fn decode<'a>(encoded: &str) -> Outcome<'a> {
    let spaced = encoded.replace('+', " ");
    let decoded = percent_decode_str(&spaced).decode_utf8();
    Ok(Value::text(
        decoded.map_err(|_| Value::text(encoded).type_error("percent-encoded UTF-8"))?.into_owned(),
    ))
}
