//! What must not be seen: in configurations, which answers and status show, and in texts such as logs and errors.
//!
//! The program's specification says which members of a configuration are secret. They are shown as [`MASK`], whatever their
//! length, and a configuration that comes back as it was shown means the values that were there. A password in a URL is secret
//! whatever the specification says.
//!
//! | file | what |
//! | --- | --- |
//! | `mask` | the placeholder for secrets |
//! | `texts` | finds secrets in texts |
//! | `encoded` | how programs write a secret |
//! | `urls` | passwords in URLs |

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

/// Secrets that an error names.
const MAX_NAMES: usize = 10;
/// Levels and places of a specification that are looked at; it may refer to itself.
const MAX_SPEC_DEPTH: usize = 24;
const MAX_SPEC_NODES: usize = 50_000;
/// Stands for every member and every element.
const ANY: &str = "*";
/// Members that hold a secret unless the specification says something about them.
const SECRET_FIELD_NAMES: [&str; 8] =
    ["password", "passwd", "passphrase", "secret", "token", "apikey", "privatekey", "accesskey"];

/// Where in a configuration its secrets are.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecretPaths {
    /// Paths of names.
    paths: BTreeSet<Vec<String>>,
    /// Names that the specification knows, secret or not.
    described: BTreeSet<String>,
}

impl SecretPaths {
    /// The places that a specification, a JSON Schema, marks as secret.
    pub fn of(specification: &Value) -> SecretPaths {
        let mut places = SecretPaths::default();
        let mut budget = MAX_SPEC_NODES;
        places.collect(specification, specification, &mut Vec::new(), MAX_SPEC_DEPTH, &mut budget);
        places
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

    /// The configuration with the mask in place of every secret.
    pub fn masked(&self, config: &Members) -> Members {
        match self.mask(&Value::Object(config.clone()), &self.begin()) {
            Value::Object(masked) => masked,
            _ => Members::new(),
        }
    }

    /// The configuration `old` after a change: members replace those of the same name, `null` takes one away. `seen` is what `old`
    /// looked like to its user; a change that leaves it as it is changes nothing.
    ///
    /// Any other change has to bring all secrets. Else a user who changes the host is sent a password that only its owner knew. A
    /// member that leads a secret elsewhere cannot be told from others: it may be a host, a proxy, a URL that is itself secret, an
    /// alternative of a list.
    ///
    /// # Errors
    /// One sentence that names the secrets that are missing.
    pub fn change(&self, old: &Members, seen: &Members, change: Members) -> Result<Members, String> {
        let after = |change: Members| {
            let mut members = seen.clone();
            merge(&mut members, change);
            // A member that is `null` is as good as none.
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
             give again: {}",
            named(&missing)
        ))
    }

    /// The secrets of a configuration, to be masked in texts.
    pub fn secrets(&self, config: &Members) -> Secrets {
        let mut found = BTreeSet::new();
        self.find(&Value::Object(config.clone()), &self.begin(), &mut found);
        Secrets::new(found.into_iter().collect())
    }

    fn begin(&self) -> Vec<&[String]> {
        self.paths.iter().map(Vec::as_slice).collect()
    }

    fn is_secret(&self, name: &str, below: &Below<'_>, value: &Value) -> bool {
        let nothing = matches!(value, Value::Null) || value.as_str() == Some("");
        let is_described = self.described.contains(name);
        // A password may stand where the object with the password belongs.
        let in_place_of_object = (value.is_string() || value.is_number())
            && (below.has_secrets || (below.may_have_secrets && !is_described));
        let by_name = value.is_string() && !is_described && tells(name);
        !nothing && (below.is_secret || in_place_of_object || by_name)
    }

    fn mask(&self, value: &Value, paths: &[&[String]]) -> Value {
        let member = |name: &str, value: &Value| {
            let below = Below::new(paths, name);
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
            let below = Below::new(paths, name);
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

/// What the paths say about one member.
struct Below<'a> {
    is_secret: bool,
    /// Its own members or elements are secret.
    has_secrets: bool,
    /// Those of every member beside it are.
    may_have_secrets: bool,
    paths: Vec<&'a [String]>,
}

impl<'a> Below<'a> {
    fn new(paths: &[&'a [String]], name: &str) -> Below<'a> {
        let fits = |path: &&'a [String]| {
            let (first, rest) = path.split_first()?;
            (first == name || first == ANY).then_some(rest)
        };
        let leads_on = |first: &str| {
            paths.iter().any(|path| path.len() > 1 && path.first().is_some_and(|name| name == first))
        };
        let (has_secrets, may_have_secrets) = (leads_on(name), leads_on(ANY));
        let paths: Vec<&[String]> = paths.iter().filter_map(fits).collect();
        Below { is_secret: paths.iter().any(|path| path.is_empty()), has_secrets, may_have_secrets, paths }
    }
}

/// Refuses masks in a configuration that has nothing they could stand for.
///
/// # Errors
/// One sentence that names them.
pub fn check_new(config: &Members) -> Result<(), String> {
    match &masks(config)[..] {
        [] => Ok(()),
        masks => Err(format!(
            "answers show a mask for secrets; write the secret itself in its place: {}",
            named(masks)
        )),
    }
}

/// Where a configuration has the mask, as `hosts[0].password`.
fn masks(config: &Members) -> Vec<String> {
    fn find(value: &Value, place: &str, found: &mut Vec<String>) {
        match value {
            Value::String(text) if text == MASK || urls::has_mask(text) => found.push(place.to_owned()),
            Value::Array(elements) => {
                let elements = elements.iter().enumerate();
                elements.for_each(|(index, element)| find(element, &format!("{place}[{index}]"), found));
            }
            Value::Object(members) => {
                members.iter().for_each(|(name, value)| find(value, &format!("{place}.{name}"), found));
            }
            _ => {}
        }
    }
    let mut found = Vec::new();
    config.iter().for_each(|(name, value)| find(value, name, &mut found));
    found
}

fn named(places: &[String]) -> String {
    let named: Vec<String> = places.iter().take(MAX_NAMES).map(|place| format!("{place:?}")).collect();
    let more = match places.len().saturating_sub(MAX_NAMES) {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    named.join(", ") + &more
}

/// Whether a name says that what it names is secret.
fn tells(name: &str) -> bool {
    let plain: String =
        name.chars().filter(char::is_ascii_alphanumeric).collect::<String>().to_ascii_lowercase();
    SECRET_FIELD_NAMES.iter().any(|word| plain.ends_with(word))
}

/// All texts that a secret value has.
fn texts(value: &Value, found: &mut BTreeSet<String>) {
    match value {
        Value::String(text) => {
            found.insert(text.clone());
            in_urls(text, found);
            // The key file of a service account, as text.
            if let Ok(Value::Object(inner)) = serde_json::from_str::<Value>(text) {
                for (_, value) in inner.iter().filter(|(name, _)| tells(name)) {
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

/// The passwords of URLs in a text, as the program gets them and as it writes them.
fn in_urls(text: &str, found: &mut BTreeSet<String>) {
    for password in urls::passwords_of(text) {
        found.insert(percent_decode_str(password).decode_utf8_lossy().into_owned());
        found.insert(password.to_owned());
    }
}

#[doc(hidden)]
#[deprecated(note = "renamed to `SecretPaths`")]
pub type SecretPlaces = SecretPaths;

#[cfg(test)]
mod tests;
