//! Validates the configuration of a webhook. Errors never quote a value, which may be a secret.

use super::delivery_id::DeliveryId;
use super::description::STREAM;
use super::signature::{Encoding, Scheme, Verifier};
use crate::airbyte::PrimaryKey;
use crate::definition::Definition;
use crate::settings::{Members, Settings};
use crate::units::{self, DURATION};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use http::HeaderName;
use http::header::{AUTHORIZATION, COOKIE, PROXY_AUTHORIZATION};
use serde_json::Value;
use std::time::Duration;

/// The default of Stripe's, Slack's and the Standard Webhooks libraries.
const DEFAULT_TOLERANCE: Duration = Duration::from_secs(300);
/// The settings that apply to every scheme.
const COMMON: [&str; 3] = ["signature", "headers", "key_header"];
/// The server's settings that have no meaning for a webhook.
const INAPPLICABLE: [&str; 4] = ["streams", "interval", "cursor", "error_stream"];
const SCHEMES: &str = "github, stripe, slack, shopify, meta, standard, hmac-sha256, token or none";

/// The configuration of a webhook.
pub(super) struct Config {
    /// `None` if the user has chosen to accept unsigned requests.
    pub verifier: Option<Verifier>,
    /// The headers that become attributes.
    pub headers: Vec<HeaderName>,
    pub key: Key,
    /// `None` if a repeated request is stored again.
    pub delivery_id: Option<DeliveryId>,
    /// Whether the sender may send changes, such as deletions. Otherwise every body is data.
    pub changes: bool,
    /// Whether each element of a JSON array is a record.
    pub splits_arrays: bool,
    /// The token with which Meta verifies the address.
    pub verify_token: Option<String>,
    /// Whether a wrong signature gets status 401, which shows that the webhook exists.
    pub refuses_with_401: bool,
    /// The name of the target stream.
    pub stream: String,
    pub settings: Settings,
}

/// The origin of the partition key.
#[derive(Debug)]
pub(super) enum Key {
    Header(HeaderName),
    Fields(PrimaryKey),
}

/// Checks the configuration of a webhook.
///
/// # Errors
/// A sentence that names the invalid setting.
pub(crate) fn check(definition: &Definition) -> Result<(), String> {
    if let Some(name) = INAPPLICABLE.iter().find(|name| definition.has_setting(name)) {
        return Err(format!("{name:?} does not apply to a webhook; remove it"));
    }
    let mut fields = Fields::new(&definition.config.own);
    Config::read(&mut fields, definition.settings()?)?;
    fields.check_all_used()
}

impl Config {
    /// Reads a stored configuration. Ignores unknown fields, which a later release may have added.
    ///
    /// # Errors
    /// As [`check`].
    pub fn of(definition: &Definition) -> Result<Config, String> {
        Config::read(&mut Fields::new(&definition.config.own), definition.settings()?)
    }

    fn read(fields: &mut Fields<'_>, settings: Settings) -> Result<Config, String> {
        let name = fields.text("signature")?.ok_or_else(|| {
            format!("\"signature\" is missing: it says how the sender signs its requests, and is {SCHEMES}")
        })?;
        let name = name.to_ascii_lowercase();
        let (scheme, usual_headers) = scheme(&name, fields)?;
        let headers = match fields.get("headers") {
            None => usual_headers.iter().map(|name| HeaderName::from_static(name)).collect(),
            Some(list) => header_names(list).ok_or("\"headers\" must be a list of header names")?,
        };
        let key_header = fields.header("key_header")?;
        let is_credential = |name: &&HeaderName| {
            [AUTHORIZATION, PROXY_AUTHORIZATION, COOKIE].contains(name)
                || matches!(&scheme, Some(Scheme::Token { header, .. }) if header == *name)
        };
        let id_header = fields.header("delivery_id_header")?;
        if let Some(name) = headers.iter().chain(&key_header).chain(&id_header).find(is_credential) {
            return Err(format!("the header {name} holds a credential, and cannot be stored in records"));
        }
        let paths = settings.primary_key.iter().map(|path| path.split('.').map(str::to_owned).collect());
        let key = match key_header {
            Some(name) if settings.primary_key.is_empty() => Key::Header(name),
            Some(_) => return Err("set either \"key_header\" or \"primary_key\"".to_owned()),
            None => Key::Fields(PrimaryKey::new(paths.collect())),
        };
        let verifier = scheme.map(|scheme| verifier(scheme, fields)).transpose()?;
        let stream = settings.stream.clone().unwrap_or_else(|| format!("{}{STREAM}", settings.prefix));
        let delivery_id = delivery_id(&name, id_header, fields)?;
        let missing = "\"verify_token\" is missing: it is the token that you enter beside the callback URL";
        let verify_token = match name.as_str() {
            "meta" => Some(fields.text("verify_token")?.ok_or(missing)?.to_owned()),
            _ => None,
        };
        let refuses_with_401 = match fields.get("refusal_status") {
            None => false,
            Some(status) if status == 403 || status == "403" => false,
            Some(status) if status == 401 || status == "401" => true,
            Some(_) => return Err("\"refusal_status\" must be 401 or 403".to_owned()),
        };
        let changes = fields.flag("changes")?;
        let splits_arrays = fields.flag("split_arrays")?;
        Ok(Config {
            verifier,
            headers,
            key,
            delivery_id,
            changes,
            splits_arrays,
            verify_token,
            refuses_with_401,
            stream,
            settings,
        })
    }
}

/// Returns the scheme with this name, and the headers in which its senders describe a delivery.
fn scheme(name: &str, fields: &mut Fields<'_>) -> Result<(Option<Scheme>, &'static [&'static str]), String> {
    let of_body = |header, prefix: &str, encoding| {
        Some(Scheme::Body { header: HeaderName::from_static(header), prefix: prefix.to_owned(), encoding })
    };
    let mut location = || {
        let header = fields.header("signature_header")?;
        let header =
            header.ok_or("\"signature_header\" is missing: it names the header with the signature")?;
        Ok::<_, String>((header, fields.text("signature_prefix")?.unwrap_or_default().to_owned()))
    };
    Ok(match name {
        "github" => (
            of_body("x-hub-signature-256", "sha256=", Encoding::Hex),
            &["x-github-event", "x-github-delivery"],
        ),
        "shopify" => (
            of_body("x-shopify-hmac-sha256", "", Encoding::Base64),
            &["x-shopify-topic", "x-shopify-shop-domain", "x-shopify-webhook-id", "x-shopify-event-id"],
        ),
        "meta" => (of_body("x-hub-signature-256", "sha256=", Encoding::Hex), &[]),
        "stripe" => (Some(Scheme::Stripe), &[]),
        "slack" => (Some(Scheme::Slack), &[]),
        "standard" => (Some(Scheme::Standard), &["webhook-id", "svix-id"]),
        "token" => (Some(location().map(|(header, prefix)| Scheme::Token { header, prefix })?), &[]),
        "hmac-sha256" => {
            let (header, prefix) = location()?;
            let encoding = match fields.text("signature_encoding")?.map(str::to_ascii_lowercase).as_deref() {
                None | Some("hex") => Encoding::Hex,
                Some("base64") => Encoding::Base64,
                Some(_) => return Err("\"signature_encoding\" must be hex or base64".to_owned()),
            };
            (Some(Scheme::Body { header, prefix, encoding }), &[])
        }
        "none" => (None, &[]),
        _ => return Err(format!("\"signature\" must be {SCHEMES}")),
    })
}

fn delivery_id(
    scheme: &str,
    header: Option<HeaderName>,
    fields: &mut Fields<'_>,
) -> Result<Option<DeliveryId>, String> {
    let chosen = match (header, fields.text("delivery_id_field")?) {
        (Some(_), Some(_)) => {
            return Err("set either \"delivery_id_header\" or \"delivery_id_field\"".to_owned());
        }
        (Some(name), None) => Some(DeliveryId::Header(name)),
        (None, path) => path.map(DeliveryId::field),
    };
    if fields.get("deduplicate").is_none() {
        return Ok(chosen);
    }
    let missing =
        "with this \"signature\", \"deduplicate\" needs \"delivery_id_header\" or \"delivery_id_field\"";
    let location = || chosen.or_else(|| DeliveryId::of_scheme(scheme)).ok_or_else(|| missing.to_owned());
    fields.flag("deduplicate")?.then(location).transpose()
}

fn verifier(scheme: Scheme, fields: &mut Fields<'_>) -> Result<Verifier, String> {
    let mut key = |name: &'static str| match fields.text(name)? {
        Some(secret) if scheme == Scheme::Standard => {
            let key = BASE64_STANDARD.decode(secret.strip_prefix("whsec_").unwrap_or(secret));
            let key = key.ok().filter(|key| !key.is_empty()).map(Some);
            key.ok_or_else(|| format!("{name:?} must be whsec_ and Base64, as Standard Webhooks defines it"))
        }
        secret => Ok(secret.map(Vec::from)),
    };
    let current = key("secret")?.ok_or(
        "\"secret\" is missing: it is the secret that the sender signs with; to accept unsigned requests, set \
         \"signature\" to none",
    )?;
    let keys = std::iter::once(current).chain(key("previous_secret")?).collect();
    let has_timestamp = matches!(scheme, Scheme::Stripe | Scheme::Slack | Scheme::Standard);
    let tolerance = match has_timestamp.then(|| fields.get("tolerance")).flatten() {
        None => DEFAULT_TOLERANCE,
        Some(value) => units::duration(value).ok_or_else(|| format!("\"tolerance\" must be {DURATION}"))?,
    };
    Ok(Verifier { scheme, keys, tolerance })
}

/// Reads a JSON list, or names that are separated by commas.
fn header_names(list: &Value) -> Option<Vec<HeaderName>> {
    match list {
        Value::Array(names) => names.iter().map(|name| name.as_str()?.trim().parse().ok()).collect(),
        Value::String(text) if text.starts_with('[') => header_names(&serde_json::from_str(text).ok()?),
        Value::String(text) => text.split(',').map(|name| name.trim().parse().ok()).collect(),
        _ => None,
    }
}

/// The fields of a configuration, and the names of those that its scheme uses.
struct Fields<'a> {
    members: &'a Members,
    used: Vec<&'static str>,
}

impl<'a> Fields<'a> {
    fn new(members: &'a Members) -> Fields<'a> {
        Fields { members, used: COMMON.into() }
    }

    fn get(&mut self, name: &'static str) -> Option<&'a Value> {
        if !self.used.contains(&name) {
            self.used.push(name);
        }
        self.members.get(name).filter(|value| is_given(value))
    }

    fn text(&mut self, name: &'static str) -> Result<Option<&'a str>, String> {
        self.get(name)
            .map(|value| value.as_str().ok_or_else(|| format!("{name:?} must be a string")))
            .transpose()
    }

    /// Reads a boolean, which SQL and forms may give as text. The default is false.
    fn flag(&mut self, name: &'static str) -> Result<bool, String> {
        let Some(value) = self.get(name) else { return Ok(false) };
        let flag = value.as_bool().or_else(|| value.as_str()?.to_ascii_lowercase().parse().ok());
        flag.ok_or_else(|| format!("{name:?} must be true or false"))
    }

    fn header(&mut self, name: &'static str) -> Result<Option<HeaderName>, String> {
        let parse = |text: &str| text.trim().parse().map_err(|_| format!("{name:?} must be a header name"));
        self.text(name)?.map(parse).transpose()
    }

    /// Refuses a field without an effect, such as a secret that would never be checked.
    fn check_all_used(&self) -> Result<(), String> {
        let is_unused =
            |(name, value): &(&String, &Value)| is_given(value) && !self.used.contains(&name.as_str());
        let Some((name, _)) = self.members.iter().find(is_unused) else { return Ok(()) };
        let name: String = name.chars().take(80).collect();
        Err(format!(
            "a webhook with this \"signature\" has no setting {name:?}; it has {}",
            self.used.join(", ")
        ))
    }
}

/// Forms send the empty string for a blank field.
fn is_given(value: &Value) -> bool {
    !value.is_null() && value.as_str() != Some("")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::registry::ConnectorKind;
    use serde_json::json;

    fn definition(config: Value) -> Definition {
        let mut definition = Definition::new("gh".into(), ConnectorKind::Source, "webhook".into(), 0);
        definition.config.own = config.as_object().unwrap().clone();
        definition
    }

    #[test]
    fn defaults_follow_the_scheme_and_the_name() {
        let config = Config::of(&definition(json!({"signature": "GitHub", "secret": "s"}))).unwrap();
        assert_eq!(config.headers, ["x-github-event", "x-github-delivery"]);
        assert_eq!(config.stream, "gh_events");
        for headers in [json!("A, b"), json!(["a", "B"]), json!(r#"["a", "b"]"#)] {
            let config = Config::of(&definition(json!({"signature": "none", "headers": headers}))).unwrap();
            assert_eq!(config.headers, ["a", "b"]);
        }
        let standard = json!({"signature": "standard", "secret": "whsec_bmV3", "previous_secret": "b2xk", "tolerance": "1h"});
        let verifier = Config::of(&definition(standard)).unwrap().verifier.unwrap();
        assert_eq!(
            (verifier.keys, verifier.tolerance.as_secs()),
            (vec![b"new".to_vec(), b"old".to_vec()], 3600)
        );
    }

    #[test]
    fn errors_name_the_setting_and_never_its_value() {
        for (config, problem) in [
            (json!({"secret": "hunter2"}), "\"signature\" is missing"),
            (json!({"signature": "hunter2"}), "must be github"),
            (json!({"signature": "github"}), "\"secret\" is missing"),
            (json!({"signature": "github", "secret": ""}), "\"secret\" is missing"),
            (json!({"signature": "none", "secret": "hunter2"}), "no setting \"secret\""),
            (
                json!({"signature": "github", "secret": "hunter2", "tolerance": "1m"}),
                "no setting \"tolerance\"",
            ),
            (json!({"signature": "standard", "secret": "hunter2"}), "whsec_"),
            (json!({"signature": "standard", "secret": "whsec_"}), "whsec_"),
            (json!({"signature": "hmac-sha256", "secret": "hunter2"}), "\"signature_header\" is missing"),
            (json!({"signature": "none", "changes": "hunter2"}), "true or false"),
            (json!({"signature": "meta", "secret": "hunter2"}), "\"verify_token\" is missing"),
            (json!({"signature": "none", "refusal_status": 200}), "401 or 403"),
            (json!({"signature": "none", "deduplicate": true}), "needs \"delivery_id_header\""),
            (json!({"signature": "none", "delivery_id_header": "a", "delivery_id_field": "b"}), "either"),
            (json!({"signature": "none", "delivery_id_header": "Cookie"}), "credential"),
            (json!({"signature": "none", "headers": "a b"}), "header names"),
            (json!({"signature": "none", "headers": "Authorization"}), "credential"),
            (
                json!({"signature": "token", "secret": "hunter2", "signature_header": "t", "key_header": "T"}),
                "credential",
            ),
        ] {
            let error = check(&definition(config)).unwrap_err();
            assert!(error.contains(problem) && !error.contains("hunter2"), "{error}");
        }
    }
}
