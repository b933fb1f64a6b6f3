//! Masks secrets in configurations, logs and errors.
//!
//! The program's specification marks the secret fields of its configuration. They are shown as
//! [`MASK`], regardless of their length. A configuration that is sent back exactly as shown keeps
//! its original values. A password in a URL is always secret.
//!
//! | module | job |
//! | --- | --- |
//! | `mask` | the placeholder for secrets |
//! | `texts` | finds and masks secrets in text |
//! | `encoded` | the encodings of a secret |
//! | `urls` | finds passwords in URLs |

mod encoded;
mod mask;
mod texts;
mod urls;

pub use mask::MASK;
pub use texts::Secrets;

use super::settings::{Members, merge};
use percent_encoding::percent_decode_str;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeSet;

/// Maximum number of secrets that an error lists.
const MAX_NAMES: usize = 10;
/// Limits for traversing a specification, which may be recursive.
const MAX_SPEC_DEPTH: usize = 24;
const MAX_SPEC_NODES: usize = 50_000;
/// A path segment that matches any field or array element.
const ANY: &str = "*";
/// A field whose name ends in one of these is secret, unless the specification describes it.
const SECRET_FIELD_NAMES: [&str; 8] =
    ["password", "passwd", "passphrase", "secret", "token", "apikey", "privatekey", "accesskey"];

/// The locations of the secrets in a configuration.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecretPaths {
    /// The paths of the secret fields.
    paths: BTreeSet<Vec<String>>,
    /// All field names that the specification describes, secret or not.
    described: BTreeSet<String>,
}

impl SecretPaths {
    /// Collects the fields that a specification, a JSON Schema, marks as secret.
    pub fn of(specification: &Value) -> SecretPaths {
        let mut secret_paths = SecretPaths::default();
        let mut budget = MAX_SPEC_NODES;
        secret_paths.collect(specification, specification, &mut Vec::new(), MAX_SPEC_DEPTH, &mut budget);
        secret_paths
    }

    /// Adds the secret fields of a manifest's specification.
    ///
    /// The earlier paths stay, because the configuration can still have a field that the manifest has dropped. No name
    /// counts as described, because some manifests do not mark a field such as `api_key`.
    pub(crate) fn with_manifest(&self, specification: &Value) -> SecretPaths {
        let mut paths = SecretPaths::of(specification).paths;
        paths.extend(self.paths.iter().cloned());
        SecretPaths { paths, described: BTreeSet::new() }
    }

    /// Returns paths by which every field is secret.
    pub(crate) fn all_fields() -> SecretPaths {
        SecretPaths { paths: [vec![ANY.to_owned()]].into(), described: BTreeSet::new() }
    }

    /// Returns whether the specification has a field of this name.
    pub(crate) fn describes(&self, name: &str) -> bool {
        self.described.contains(name)
    }

    fn collect(
        &mut self,
        root: &Value,
        schema: &Value,
        path: &mut Vec<String>,
        deeper: usize,
        budget: &mut usize,
    ) {
        let (Some(deeper), Some(left)) = (deeper.checked_sub(1), budget.checked_sub(1)) else { return };
        *budget = left;
        let Value::Object(schema) = schema else { return };
        let is = |key: &str, value: &Value| schema.get(key) == Some(value);
        if !path.is_empty()
            && (is("airbyte_secret", &true.into())
                || is("airbyte_secret", &"true".into())
                || is("ui:type", &"secret".into())
                || is("format", &"password".into())
                || is("writeOnly", &true.into()))
        {
            self.paths.insert(path.clone());
            return;
        }
        if let Some(Value::String(reference)) = schema.get("$ref")
            && let Some(there) = reference.strip_prefix('#').and_then(|pointer| root.pointer(pointer))
        {
            self.collect(root, there, path, deeper, budget);
        }
        for branches in ["oneOf", "anyOf", "allOf"] {
            for branch in schema.get(branches).and_then(Value::as_array).into_iter().flatten() {
                self.collect(root, branch, path, deeper, budget);
            }
        }
        for branch in ["if", "then", "else"].iter().filter_map(|branch| schema.get(*branch)) {
            self.collect(root, branch, path, deeper, budget);
        }
        for (name, member) in schema.get("properties").and_then(Value::as_object).into_iter().flatten() {
            self.described.insert(name.clone());
            path.push(name.clone());
            self.collect(root, member, path, deeper, budget);
            path.pop();
        }
        let patterns = schema.get("patternProperties").and_then(Value::as_object);
        let patterns = patterns.into_iter().flat_map(|patterns| patterns.values());
        let all = ["additionalProperties", "items"].iter().filter_map(|key| schema.get(*key));
        for each in all.chain(patterns) {
            path.push(ANY.to_owned());
            match each {
                // One schema for each element.
                Value::Array(each) => {
                    each.iter().for_each(|one| self.collect(root, one, path, deeper, budget));
                }
                each => self.collect(root, each, path, deeper, budget),
            }
            path.pop();
        }
    }

    /// Returns the configuration with every secret masked.
    pub fn masked(&self, config: &Members) -> Members {
        match self.mask(&Value::Object(config.clone()), &self.begin()) {
            Value::Object(masked) => masked,
            _ => Members::new(),
        }
    }

    /// Applies `change` to `old`. Fields replace those of the same name, and `null` removes one.
    ///
    /// `seen` is `old` as it was shown to the user. A change that leaves `seen` unchanged does
    /// nothing.
    ///
    /// Any other change must include all secrets. Otherwise a user could change the host and
    /// receive a password that only its owner knew. The server cannot tell which fields redirect a
    /// secret: a host, a proxy, a secret URL or another alternative of the schema may all do so.
    ///
    /// # Errors
    /// A sentence that lists the missing secrets.
    pub fn change(&self, old: &Members, seen: &Members, change: Members) -> Result<Members, String> {
        let after = |change: Members| {
            let mut members = seen.clone();
            merge(&mut members, change);
            // `null` counts as absent.
            members.retain(|_, value| !value.is_null());
            members
        };
        if after(change.clone()) == after(Members::new()) {
            return Ok(old.clone());
        }
        let mut new = self.masked(seen);
        merge(&mut new, change);
        let missing = masks(&new);
        if missing.is_empty() {
            return Ok(new);
        }
        Err(format!(
            "a change of the connector's own configuration must contain its secrets, because it could send them to another place; \
             one that the program has stored itself can be null; give again: {}",
            named(&missing)
        ))
    }

    /// Returns the secret values of a configuration, for masking text.
    pub fn secrets(&self, config: &Members) -> Secrets {
        let mut found = BTreeSet::new();
        self.find(&Value::Object(config.clone()), &self.begin(), &mut found);
        Secrets::new(found.into_iter().collect())
    }

    fn begin(&self) -> Vec<&[String]> {
        self.paths.iter().map(Vec::as_slice).collect()
    }

    fn is_secret(&self, name: &str, below: &PathMatch<'_>, value: &Value) -> bool {
        let nothing = matches!(value, Value::Null) || value.as_str() == Some("");
        let is_described = self.described.contains(name);
        // A user may put the password itself where an object with the password is expected.
        let in_place_of_object = (value.is_string() || value.is_number())
            && (below.has_secrets || (below.may_have_secrets && !is_described));
        let by_name = value.is_string() && !is_described && suggests_secret(name);
        !nothing && (below.is_secret || in_place_of_object || by_name)
    }

    fn mask(&self, value: &Value, paths: &[&[String]]) -> Value {
        let member = |name: &str, value: &Value| {
            let below = PathMatch::new(paths, name);
            match self.is_secret(name, &below, value) {
                true => Value::from(MASK),
                false => self.mask(value, &below.paths),
            }
        };
        match value {
            Value::Object(members) => {
                members.iter().map(|(name, value)| (name.clone(), member(name, value))).collect()
            }
            Value::Array(elements) => elements.iter().map(|element| member("", element)).collect(),
            Value::String(text) => Value::from(urls::masked(text)),
            other => other.clone(),
        }
    }

    fn find(&self, value: &Value, paths: &[&[String]], found: &mut BTreeSet<String>) {
        let mut member = |name: &str, value: &Value| {
            let below = PathMatch::new(paths, name);
            match self.is_secret(name, &below, value) {
                true => texts(value, found),
                false => self.find(value, &below.paths, found),
            }
        };
        match value {
            Value::Object(members) => members.iter().for_each(|(name, value)| member(name, value)),
            Value::Array(elements) => elements.iter().for_each(|element| member("", element)),
            Value::String(text) => in_urls(text, found),
            _ => {}
        }
    }
}

/// The result of matching one field against the secret paths.
struct PathMatch<'a> {
    is_secret: bool,
    /// A path through this field's name leads to a secret.
    has_secrets: bool,
    /// A wildcard path through this field leads to a secret.
    may_have_secrets: bool,
    paths: Vec<&'a [String]>,
}

impl<'a> PathMatch<'a> {
    fn new(paths: &[&'a [String]], name: &str) -> PathMatch<'a> {
        let fits = |path: &&'a [String]| {
            let (first, rest) = path.split_first()?;
            (first == name || first == ANY).then_some(rest)
        };
        let leads_on = |first: &str| {
            paths.iter().any(|path| path.len() > 1 && path.first().is_some_and(|name| name == first))
        };
        let has_secrets = leads_on(name);
        let may_have_secrets = leads_on(ANY);
        let paths: Vec<&[String]> = paths.iter().filter_map(fits).collect();
        PathMatch {
            is_secret: paths.iter().any(|path| path.is_empty()),
            has_secrets,
            may_have_secrets,
            paths,
        }
    }
}

/// Rejects masks in a new configuration, which has no earlier values for them to stand for.
///
/// # Errors
/// A sentence that lists the masked fields.
pub fn check_new(config: &Members) -> Result<(), String> {
    match &masks(config)[..] {
        [] => Ok(()),
        masks => Err(format!(
            "answers show a mask for secrets; write the secret itself in its place: {}",
            named(masks)
        )),
    }
}

/// Returns the paths of the masked values, such as `hosts[0].password`.
fn masks(config: &Members) -> Vec<String> {
    fn find(value: &Value, field_path: &str, found: &mut Vec<String>) {
        match value {
            Value::String(text) if text == MASK || urls::has_mask(text) => found.push(field_path.to_owned()),
            Value::Array(elements) => {
                let elements = elements.iter().enumerate();
                elements.for_each(|(index, element)| find(element, &format!("{field_path}[{index}]"), found));
            }
            Value::Object(members) => {
                members.iter().for_each(|(name, value)| find(value, &format!("{field_path}.{name}"), found));
            }
            _ => {}
        }
    }
    let mut found = Vec::new();
    config.iter().for_each(|(name, value)| find(value, name, &mut found));
    found
}

fn named(secret_paths: &[String]) -> String {
    let named: Vec<String> =
        secret_paths.iter().take(MAX_NAMES).map(|field_path| format!("{field_path:?}")).collect();
    let more = match secret_paths.len().saturating_sub(MAX_NAMES) {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    named.join(", ") + &more
}

/// Returns whether a field name suggests a secret.
fn suggests_secret(name: &str) -> bool {
    let plain: String =
        name.chars().filter(char::is_ascii_alphanumeric).collect::<String>().to_ascii_lowercase();
    SECRET_FIELD_NAMES.iter().any(|word| plain.ends_with(word))
}

/// Collects all strings and numbers in a secret value.
fn texts(value: &Value, found: &mut BTreeSet<String>) {
    match value {
        Value::String(text) => {
            found.insert(text.clone());
            in_urls(text, found);
            // The string may be JSON, such as the key file of a service account.
            if let Ok(Value::Object(inner)) = serde_json::from_str::<Value>(text) {
                for (_, value) in inner.iter().filter(|(name, _)| suggests_secret(name)) {
                    texts(value, found);
                }
            }
        }
        Value::Number(number) => {
            found.insert(number.to_string());
        }
        Value::Array(elements) => elements.iter().for_each(|element| texts(element, found)),
        Value::Object(members) => members.values().for_each(|member| texts(member, found)),
        Value::Null | Value::Bool(_) => {}
    }
}

/// Collects the passwords of the URLs in `text`, both encoded and decoded.
fn in_urls(text: &str, found: &mut BTreeSet<String>) {
    for password in urls::passwords_of(text) {
        found.insert(percent_decode_str(password).decode_utf8_lossy().into_owned());
        found.insert(password.to_owned());
    }
}

#[cfg(test)]
mod tests;
