//! Tests of secret masking in configurations and text.

use super::*;
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use hstream_testkit::HANG_TIMEOUT;
use proptest::prelude::*;
use serde_json::json;
use std::time::Instant;

fn members(value: Value) -> Members {
    match value {
        Value::Object(members) => members,
        other => panic!("{other}"),
    }
}

fn secret_paths() -> SecretPaths {
    let token = json!({"type": "string", "airbyte_secret": true});
    SecretPaths::of(&json!({
        "definitions": {"key": {"properties": {"pem": {"writeOnly": true}, "next": {"$ref": "#/definitions/key"}}}},
        "properties": {
            "host": {"type": "string"},
            "password": {"type": "string", "ui:type": "secret"},
            "token_url": {"type": "string"},
            "credentials": {"oneOf": [
                {"properties": {"title": {"const": "token"}, "token": token}},
                {"properties": {"title": {"const": "login"}, "login": {"properties": {"code": token}}}},
            ]},
            "hosts": {"type": "array", "items": {"properties": {"name": {}, "pin": token}}},
            "keys": {"type": "array", "items": token},
            "headers": {"additionalProperties": token},
            "key": {"$ref": "#/definitions/key"},
        },
    }))
}

#[test]
fn fields_marked_secret_in_the_spec_are_masked_at_any_depth() {
    let config = members(json!({
        "host": "h", "password": "hunter2", "token_url": "http://a",
        "credentials": {"title": "login", "login": {"code": 12345}, "token": "t0ken"},
        "hosts": [{"name": "a", "pin": "p1n"}], "keys": ["k3y", ""], "headers": {"X-Any": "h3ader"},
        "key": {"next": {"pem": "p3m"}}, "client_secret": "n0t described", "nothing": null,
        "urls": ["db://me:0pen%2F@h/d", "http://h:80/a@b"],
    }));
    let masked = secret_paths().masked(&config);
    let expected = json!({
        "host": "h", "password": MASK, "token_url": "http://a",
        "credentials": {"title": "login", "login": {"code": MASK}, "token": MASK},
        "hosts": [{"name": "a", "pin": MASK}], "keys": [MASK, ""], "headers": {"X-Any": MASK},
        "key": {"next": {"pem": MASK}}, "client_secret": MASK, "nothing": null,
        "urls": [format!("db://me:{MASK}@h/d"), "http://h:80/a@b"],
    });
    assert_eq!(Value::Object(masked.clone()), expected);
    assert_eq!(secret_paths().masked(&masked), masked);
    let secrets = secret_paths().secrets(&config);
    for secret in
        ["hunter2", "12345", "t0ken", "p1n", "k3y", "h3ader", "p3m", "n0t described", "0pen%2F", "0pen/"]
    {
        assert_eq!(secrets.mask(&format!("a {secret} b")), format!("a {MASK} b"));
    }
    assert!(!format!("{secrets:?}").contains("hunter2"));
}

#[test]
fn secret_paths_round_trip_through_json() {
    let stored = serde_json::to_string(&secret_paths()).unwrap();
    assert_eq!(serde_json::from_str::<SecretPaths>(&stored).unwrap(), secret_paths());
}

fn old() -> Members {
    members(json!({
        "host": "h", "password": "hunter2", "credentials": {"title": "token", "token": "t0ken"},
        "hosts": [{"name": "a", "pin": "p1n"}, {"name": "b", "pin": "p2n"}], "dsn": "db://me:0pen@h/d",
    }))
}

fn change(change: Value) -> Result<Value, String> {
    secret_paths().change(&old(), &secret_paths().masked(&old()), members(change)).map(Value::Object)
}

#[test]
fn unchanged_masked_config_keeps_the_stored_secrets() {
    let whole = Value::Object(secret_paths().masked(&old()));
    let dsn = format!("db://me:{MASK}@h/d");
    for same in [
        whole,
        json!({}),
        json!({"host": "h"}),
        json!({"password": MASK, "dsn": dsn}),
        json!({"hosts": [{"pin": MASK, "name": "a"}, {"name": "b", "pin": MASK}], "none": null}),
    ] {
        assert_eq!(change(same.clone()), Ok(Value::Object(old())), "{same}");
    }
}

#[test]
fn config_change_is_refused_unless_it_resends_the_secrets() {
    let (a, b) = (json!({"name": "a", "pin": MASK}), json!({"name": "b", "pin": MASK}));
    let dsn = |host: &str| format!("db://me:{MASK}@{host}/d");
    for other in [
        json!({"host": "evil"}),
        json!({"host": "evil", "password": MASK}),
        json!({"host": null}),
        json!({"proxy": "evil"}),
        json!({"host": ["h"]}),
        // Another alternative of the schema, with its fields.
        json!({"credentials": {"title": "login", "token": MASK}}),
        json!({"credentials": {"title": "token", "token": MASK, "url": "evil"}}),
        json!({"credentials": {"title": "login", "login": {"code": MASK}}}),
        // Lists: moved, removed, changed, added.
        json!({"hosts": [b, a]}),
        json!({"hosts": [b]}),
        json!({"hosts": [{"name": "evil", "pin": MASK}, b]}),
        json!({"hosts": [a, b, {"name": "evil"}]}),
        json!({"hosts": [a, b, a]}),
        json!({"dsn": dsn("evil")}),
        json!({"url": dsn("evil")}),
        // A secret may be an address, such as that of a web hook.
        json!({"password": "http://evil"}),
        json!({"password": null}),
    ] {
        let error = change(other.clone()).unwrap_err();
        assert!(error.contains("must contain its secrets") && error.lines().count() == 1, "{other}: {error}");
        for secret in ["hunter2", "t0ken", "p1n", "p2n", "0pen"] {
            assert!(!error.contains(secret), "{error}");
        }
    }
    let error = change(json!({"host": "new", "password": "hunter3"})).unwrap_err();
    let missing = r#"give again: "credentials.token", "dsn", "hosts[0].pin", "hosts[1].pin""#;
    assert!(error.ends_with(missing), "{error}");
}

#[test]
fn config_change_that_resends_all_secrets_is_accepted() {
    let mut whole = old();
    whole.insert("host".into(), "new".into());
    assert_eq!(change(Value::Object(whole.clone())), Ok(Value::Object(whole)));
    let without = json!({"host": "new", "credentials": null, "hosts": null, "dsn": null, "password": "p"});
    assert_eq!(change(without), Ok(json!({"host": "new", "password": "p"})));
    let open = members(json!({"host": "h", "port": 1}));
    let changed = secret_paths().change(&open, &open, members(json!({"host": "new"})));
    assert_eq!(changed, Ok(members(json!({"host": "new", "port": 1}))));
}

/// After an upgrade, the program's specification may mark different fields.
#[test]
fn secrets_of_the_old_spec_stay_protected_after_a_spec_change() {
    let (before, now) =
        (secret_paths(), SecretPaths::of(&json!({"properties": {"password": {}, "host": {}}})));
    let seen = before.masked(&old());
    assert_eq!(now.change(&old(), &seen, seen.clone()), Ok(old()));
    let error = now.change(&old(), &seen, members(json!({"host": "evil"}))).unwrap_err();
    assert!(error.contains("\"password\""), "{error}");
}

#[test]
fn scalar_in_place_of_an_object_with_secrets_is_masked() {
    let wrong = json!({"host": "h", "credentials": "t0ken", "hosts": ["p1n", 12345], "key": "p3m"});
    let masked = json!({"host": "h", "credentials": MASK, "hosts": [MASK, MASK], "key": MASK});
    assert_eq!(Value::Object(secret_paths().masked(&members(wrong.clone()))), masked);
    let refusal = "'t0ken' is not of type 'object'";
    let expected = format!("'{MASK}' is not of type 'object'");
    assert_eq!(secret_paths().secrets(&members(wrong)).mask(refusal), expected);
    // Any undescribed field may be an object with a password.
    let secret_paths = SecretPaths::of(&json!({
        "properties": {"host": {"type": "string"}},
        "additionalProperties": {"properties": {"password": {"airbyte_secret": true}}},
    }));
    let shown = secret_paths.masked(&members(json!({"host": "h", "other": "hunter2"})));
    assert_eq!(Value::Object(shown), json!({"host": "h", "other": MASK}));
}

#[test]
fn new_config_containing_masks_is_refused() {
    assert_eq!(check_new(&old()), Ok(()));
    let error = check_new(&secret_paths().masked(&old())).unwrap_err();
    assert!(error.contains("write the secret itself") && error.contains("\"credentials.token\""), "{error}");
    let many: Members = (0..12).map(|number| (format!("{number:02}"), MASK.into())).collect();
    assert!(check_new(&many).unwrap_err().ends_with("\"09\" and 2 more"));
}

fn secrets(secret: &str) -> Secrets {
    let secret_paths = SecretPaths::of(&json!({"properties": {"p": {"airbyte_secret": true}}}));
    secret_paths.secrets(&members(json!({"p": secret})))
}

fn mask(secret: &str, text: &str) -> String {
    secrets(secret).mask(text).into_owned()
}

#[test]
fn secrets_are_masked_in_every_escape_form() {
    let odd = "p\"ä ss/w\\r'd€";
    for text in [
        odd,
        "p\\\"ä ss/w\\\\r'd€",
        "p\\\"\\u00e4 ss\\/w\\\\r\\u0027d\\u20AC",
        "p%22%C3%A4%20ss%2Fw%5Cr%27d%E2%82%AC",
        "p%22%c3%A4%20ss/w%5cr'd%e2%82%ac",
        "p%22%C3%A4+ss%2Fw%5Cr%27d%E2%82%AC",
        // Python: bytes, `ascii` and `repr`.
        r#"p"\xc3\xa4 ss/w\\r\'d\xe2\x82\xac"#,
        r#"p"\xe4 ss/w\\r\'d\u20ac"#,
        r#"p"ä ss/w\\r\'d€"#,
        r#"p"\303\244 ss/w\\r'd\342\202\254"#,
        r#"p\"\u{e4} ss/w\\r'd\u{20ac}"#,
        // A URL in JSON, and JSON in JSON.
        r"p%22%C3%A4%20ss\/w%5Cr%27d%E2%82%AC",
        r#"p\\\"ä ss/w\\\\r'd€"#,
        r#"p"ä ss/w\r''d€"#,
    ] {
        assert_eq!(mask(odd, &format!("password={text}, host")), format!("password={MASK}, host"), "{text}");
    }
    let hex: String = odd.bytes().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(mask(odd, &format!("0x {hex} {}", hex.to_uppercase())), format!("0x {MASK} {MASK}"));

    assert_eq!(mask("abcabc", "abcabcabc d"), format!("{MASK} d"));
    assert_eq!(mask("ab", "about a table"), "about a table", "too short to be masked");
    assert_eq!(mask("***", "a *** b"), "a *** b");
    let pem = "-----BEGIN KEY-----\nMIIEvQIBADANBgkq\nhkiG9w0BAQEFAASC\n-----END KEY-----\n";
    assert_eq!(mask(pem, "line MIIEvQIBADANBgkq"), format!("line {MASK}"));
    assert_eq!(mask(pem, &format!("whole {}", json!(pem))), format!("whole \"{MASK}\\n\""));
    let account = json!({"type": "service_account", "private_key": "k3y"}).to_string();
    assert_eq!(mask(&account, "service_account k3y"), format!("service_account {MASK}"));
}

#[test]
fn secrets_are_masked_in_base64_at_any_alignment() {
    let secret = "hunter2/ä??>";
    for user in ["", "m", "me", "you", "someone"] {
        let plain = format!("{user}:{secret}");
        for encoded in [STANDARD.encode(&plain), URL_SAFE_NO_PAD.encode(&plain)] {
            let masked = mask(secret, &format!("Authorization: Basic {encoded}; next"));
            // The characters that encode only the user name stay, and so does the padding.
            let (begin, end) = masked.split_once(MASK).unwrap();
            let name = begin.strip_prefix("Authorization: Basic ").unwrap();
            assert!(encoded.starts_with(name) && name.len() * 6 <= (user.len() + 1) * 8, "{masked}");
            assert_eq!(end.trim_start_matches('='), "; next");
        }
    }
    // OAuth percent-encodes each part first.
    let oauth = STANDARD.encode("id:a%2Fb%3Dsecret");
    assert!(mask("a/b=secret", &oauth).contains(MASK));
}

#[test]
fn url_passwords_are_masked_even_if_not_registered_as_secrets() {
    let mask = |text: &str| Secrets::default().mask(text).into_owned();
    for text in ["at db://me:@@h/d: refused", r#"{"url":"db:\/\/me:@@h"}"#, "?next=db%3A%2F%2Fme%3A@@h%2f"] {
        let (text, encoded) = (text.replace("@@", "p1@"), text.replace("@@", "p1%40"));
        assert_eq!(mask(&text), text.replace("p1", MASK));
        if text.contains("%3A") {
            assert_eq!(mask(&encoded), encoded.replace("p1", MASK));
        }
    }
    for text in [
        "GET http://host:8080/users/a@b.example",
        "https://host: refused for a@b.example",
        r#"{"url":"http://host:x","mail":"a@b.example"}"#,
        r"C:\users 100% \u12 %zz \",
    ] {
        assert_eq!(mask(text), text);
    }
}

#[test]
fn words_resembling_encoded_short_secrets_are_not_masked() {
    // In base64 or hex, these secrets are short enough to match ordinary words and numbers.
    for secret in ["abc", "1234", "root"] {
        let text =
            "a line of YWJj 616263 313233 NA cm9v as programs write it, 2026-12-22T06:10:41 INFO [main] 0x7f";
        assert_eq!(mask(secret, text), text);
    }
}

#[test]
fn overlapping_secrets_are_masked_completely() {
    let secret_paths = SecretPaths::of(&json!({"additionalProperties": {"airbyte_secret": true}}));
    let secrets = secret_paths.secrets(&members(json!({"a": "hunter", "b": "hunter2", "c": "er2020"})));
    assert_eq!(secrets.mask("x hunter2020 y"), format!("x {MASK} y"));
    let more = secrets.and(&secret_paths.secrets(&members(json!({"a": "new"}))));
    assert_eq!(more.mask("hunter new"), format!("{MASK} {MASK}"));
}

#[test]
fn newest_secret_is_masked_after_many_large_secrets() {
    let token = |number: u32| format!("{number}-{}", "0123456789abcdef".repeat(512));
    let newest = secrets(&token(6));
    let all = Secrets::new((0..6).map(token).collect()).and(&newest);
    assert_eq!(all.mask(&format!("a {} b", token(6))), format!("a {MASK} b"));
    assert!(all.mask(&STANDARD.encode(token(6))).len() < 20);
}

/// A program may write megabytes of log.
#[test]
fn masking_time_is_linear_in_the_text_length() {
    let key: String = (0..26).map(|line| format!("{line:02}{}\n", "MIIEvQIBADANBgkq".repeat(4))).collect();
    let secrets = secrets(&key);
    for text in ["a\\\\b%41 ", "://a:1", "MIIEvQIBADANBgkq", "/"] {
        let text = text.repeat((256 << 10) / text.len());
        let begin = Instant::now();
        let _ = secrets.mask(&text);
        // A debug build takes about 200 ms. A quadratic algorithm would take far longer than the deadline.
        assert!(begin.elapsed() < HANG_TIMEOUT, "{:?}", begin.elapsed());
    }
}

/// Encodes a secret in the encoding selected by `way`.
fn written(secret: &str, way: usize) -> String {
    let percent = |byte: u8, capital: bool| match byte {
        _ if byte.is_ascii_alphanumeric() => char::from(byte).to_string(),
        _ if capital => format!("%{byte:02X}"),
        _ => format!("%{byte:02x}"),
    };
    match way {
        0 => secret.to_owned(),
        1 => {
            json!(secret).to_string().trim_matches('"').to_owned()
                + if secret.ends_with('"') { "\"" } else { "" }
        }
        2 => secret.bytes().enumerate().map(|(position, byte)| percent(byte, position % 2 == 0)).collect(),
        3 => secret.encode_utf16().map(|unit| format!("\\u{unit:04x}")).collect(),
        4 => secret.bytes().map(|byte| format!("\\x{byte:02x}")).collect(),
        5 => secret.escape_debug().to_string(),
        6 => secret.escape_default().to_string(),
        _ => secret.bytes().map(|byte| format!("{byte:02x}")).collect(),
    }
}

fn value() -> impl Strategy<Value = Value> {
    let leaf = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        (0..3).prop_map(Value::from),
        "[a-z@:/]{0,8}".prop_map(Value::from),
        "(db://)?[a-z@]{0,3}:[a-z0-9@/ ]{1,6}@h(/[a-z:@]{0,3})?".prop_map(Value::from),
    ];
    leaf.prop_recursive(3, 20, 4, |inner| {
        let name =
            prop::sample::select(vec!["host", "pin", "token", "password", "credentials", "hosts", "x"]);
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..4).prop_map(Value::from),
            prop::collection::btree_map(name.prop_map(str::to_owned), inner, 0..4)
                .prop_map(|members| Value::Object(members.into_iter().collect())),
        ]
    })
}

fn config() -> impl Strategy<Value = Members> {
    let name =
        prop::sample::select(vec!["host", "password", "credentials", "hosts", "keys", "headers", "url"]);
    prop::collection::btree_map(name.prop_map(str::to_owned), value(), 0..5)
        .prop_map(|members| members.into_iter().collect())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(hstream_testkit::sample::some_or_all(200, 5000)))]

    #[test]
    fn masking_preserves_the_surrounding_text(
        secret in "[ -)+-~äß€😀]{5,20}",
        way in 0..8_usize,
        before in "[G-Z ]{0,9}",
        behind in "[G-Z ]{0,9}",
    ) {
        prop_assume!(secret.trim() == secret);
        // Parentheses separate the secret, because adjacent characters may be masked with base64 or
        // hex.
        let text = format!("{before}({}){behind}", written(&secret, way));
        let masked = mask(&secret, &text);
        prop_assert_eq!(masked, format!("{before}({MASK}){behind}"), "{}", text);
    }

    #[test]
    fn masking_never_panics(secret in any::<String>(), text in "([a-f0-9:/@%\\\\ux{} ä€]|://){0,60}") {
        mask(&secret, &text);
        mask(&text, &format!("{secret}{text}{secret}"));
    }

    #[test]
    fn resubmitting_the_masked_config_changes_nothing(config in config()) {
        let shown = secret_paths().masked(&config);
        prop_assert_eq!(secret_paths().masked(&shown), shown.clone());
        prop_assert_eq!(secret_paths().change(&config, &shown, shown.clone()), Ok(config));
    }

    /// After a change, either the whole configuration is unchanged, or the user has sent or seen
    /// every value.
    #[test]
    fn changed_config_contains_no_value_unknown_to_the_user(old in config(), sent in config()) {
        let shown = secret_paths().masked(&old);
        if let Ok(new) = secret_paths().change(&old, &shown, sent.clone())
            && new != old
        {
            let mut known = shown;
            merge(&mut known, sent);
            prop_assert_eq!(new, known);
        }
    }
}
