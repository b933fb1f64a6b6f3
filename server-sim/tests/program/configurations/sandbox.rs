//! Confines a configuration to a temporary folder and to loopback ports that the test has reserved.

use super::configuration::Configuration;
use super::credentials::file_for;
use hstream_testkit::{Port, free_port};
use serde_json::{Value, json};
use std::net::IpAddr;
use std::path::Path;
use tempfile::TempDir;

const LOOPBACK: &str = "127.0.0.1";

/// The resources of one server process.
pub struct Sandbox {
    /// The working directory, which also replaces the root of absolute paths.
    pub folder: TempDir,
    pub internal_port: Port,
}

impl Sandbox {
    pub fn new() -> Sandbox {
        Sandbox { folder: TempDir::new().unwrap(), internal_port: Port::keep() }
    }

    /// Replaces all addresses and paths, also the default ones, and writes the files that the server reads.
    pub fn confine(&self, configuration: &mut Configuration, seeds: &str, store: Option<&str>) {
        // Several nodes in one process pick their own ports, because those of reserved ports would be 10 higher.
        let picks_ports = configuration.has("nodes");
        let port = || if picks_ports { 0 } else { free_port() };
        for setting in ["port", "internal-port", "http-port"] {
            if !configuration.has(setting) {
                configuration.set(setting, 0);
            }
        }
        let client_port = port();
        configuration.rewrite(|setting, value| match setting {
            "port" | "supervised" => *value = json!(client_port),
            "internal-port" => *value = json!(if picks_ports { 0 } else { self.internal_port.number() }),
            "http-port" | "postgres-port" if value != "none" => *value = json!(port()),
            "bind-address" | "http-address" | "postgres-address" | "advertised-address"
            | "gossip-address" => {
                if !value.as_str().unwrap().parse().is_ok_and(|address: IpAddr| address.is_loopback()) {
                    *value = json!(LOOPBACK);
                }
            }
            "advertised-listeners" => *value = listeners(value, port),
            "seed-nodes" => *value = json!(seeds),
            "store" => *value = json!(store.expect("a NATS server")),
            _ => {
                self.confine_paths(value);
                if let Some(content) = file_for(setting) {
                    self.write(value.as_str().unwrap(), &content);
                }
            }
        });
        // This also hides the machine's default configuration file.
        let path = configuration.get("config-path").unwrap_or_else(|| "config.yaml".to_owned());
        self.write(&path, &configuration.file.as_ref().map(Value::to_string).unwrap_or_default());
        configuration.set("config-path", path);
    }

    fn confine_paths(&self, value: &mut Value) {
        let folder = self.folder.path().to_str().unwrap();
        match value {
            Value::String(path) if path.starts_with('/') => path.insert_str(0, folder),
            Value::String(text) => *text = text.replace("$PWD", folder),
            Value::Array(items) => items.iter_mut().for_each(|item| self.confine_paths(item)),
            Value::Object(keys) => keys.values_mut().for_each(|item| self.confine_paths(item)),
            _ => {}
        }
    }

    fn write(&self, path: impl AsRef<Path>, content: &str) {
        let path = self.folder.path().join(path);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, content).unwrap();
    }
}

/// Gives each listener key of a flag or of the file one loopback address.
fn listeners(given: &Value, port: impl Fn() -> u16) -> Value {
    match given {
        Value::Object(keys) => {
            keys.keys().map(|key| (key, json!([{"address": LOOPBACK, "port": port()}]))).collect()
        }
        text => {
            let keys = text.as_str().unwrap().split(',').map(|entry| entry.split_once(':').unwrap().0);
            json!(
                keys.map(|key| format!("{key}:hstream://{LOOPBACK}:{}", port()))
                    .collect::<Vec<_>>()
                    .join(",")
            )
        }
    }
}

/// Returns the key and the port of each additional listener of a confined configuration.
pub fn extra_listeners(configuration: &Configuration) -> Vec<(String, String)> {
    let Some(text) = configuration.get("advertised-listeners") else { return Vec::new() };
    match serde_json::from_str(&text) {
        Ok(Value::Object(keys)) => {
            keys.into_iter().map(|(key, entries)| (key, entries[0]["port"].to_string())).collect()
        }
        _ => {
            let entries = text.split(',').map(|entry| entry.split(':').collect::<Vec<_>>());
            entries.map(|parts| (parts[0].to_owned(), parts[3].to_owned())).collect()
        }
    }
}
