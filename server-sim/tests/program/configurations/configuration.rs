//! The flags and the configuration file of one server process.

use serde_json::Value;

/// Settings have the name of their flag without the dashes, also those in the file.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Configuration {
    pub flags: Vec<(String, Option<String>)>,
    pub file: Option<Value>,
}

impl Configuration {
    /// Parses flags in the forms `--name`, `--name value` and `--name=value`.
    pub fn from_words(words: &[String]) -> Configuration {
        let (mut words, mut flags) = (words.iter().peekable(), Vec::new());
        while let Some(word) = words.next() {
            let flag = word.strip_prefix("--").unwrap_or_else(|| panic!("{word:?} is not a flag"));
            flags.push(match flag.split_once('=') {
                Some((name, value)) => (name.to_owned(), Some(value.to_owned())),
                None => (flag.to_owned(), words.next_if(|next| !next.starts_with("--")).cloned()),
            });
        }
        Configuration { flags, file: None }
    }

    pub fn from_line(line: &str) -> Configuration {
        Configuration::from_words(&shlex::split(line).expect(line))
    }

    pub fn arguments(&self) -> Vec<String> {
        let argument = |(name, value): &(String, Option<String>)| match value {
            Some(value) => format!("--{name}={value}"),
            None => format!("--{name}"),
        };
        self.flags.iter().map(argument).collect()
    }

    /// Returns a setting as text: `true` for a flag without a value, and the first item of a list.
    pub fn get(&self, setting: &str) -> Option<String> {
        if let Some((_, value)) = self.flags.iter().find(|(name, _)| name == setting) {
            return Some(value.clone().unwrap_or_else(|| "true".to_owned()));
        }
        let mut keys = self.file.as_ref()?.as_object()?.iter().flat_map(|(section, keys)| {
            keys.as_object().into_iter().flatten().map(|(key, value)| (flag_name(section, key), value))
        });
        let (_, value) = keys.find(|(name, _)| name == setting)?;
        let value = value.get(0).unwrap_or(value);
        Some(value.as_str().map_or_else(|| value.to_string(), str::to_owned))
    }

    pub fn has(&self, setting: &str) -> bool {
        self.get(setting).is_some_and(|value| value != "false")
    }

    /// Sets a flag, which overrides the file.
    pub fn set(&mut self, setting: &str, value: impl ToString) {
        self.flags.retain(|(name, _)| name != setting);
        self.flags.push((setting.to_owned(), Some(value.to_string())));
    }

    /// Passes the value of each flag and key to `change`.
    pub fn rewrite(&mut self, mut change: impl FnMut(&str, &mut Value)) {
        for (name, text) in &mut self.flags {
            if let Some(text) = text {
                let mut value = Value::from(text.as_str());
                change(name, &mut value);
                *text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            }
        }
        for (section, keys) in self.file.iter_mut().filter_map(Value::as_object_mut).flatten() {
            for (key, value) in keys.as_object_mut().into_iter().flatten() {
                change(&flag_name(section, key), value);
            }
        }
    }

    /// Returns the configuration of each node: one per seed if the nodes share a store, with consecutive ids.
    pub fn for_all_nodes(self) -> Vec<Configuration> {
        let Some(seeds) = self.get("seed-nodes").filter(|_| self.has("store")) else { return vec![self] };
        let with_id = |id| {
            let mut node = self.clone();
            node.set("server-id", id);
            node
        };
        (1..=seeds.split(',').count()).map(with_id).collect()
    }
}

/// Returns the name of the flag that corresponds to a key of the file.
fn flag_name(section: &str, key: &str) -> String {
    match (section, key) {
        ("store", "url") => "store".to_owned(),
        ("store", key) => format!("store-{key}"),
        (_, "tokens") => "token".to_owned(),
        (_, key) => key.to_owned(),
    }
}
