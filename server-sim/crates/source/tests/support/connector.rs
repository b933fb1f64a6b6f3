//! A configured source and the commands of its program.

use super::{
    run::{Failed, Run},
    store::Store,
};
use serde_json::{Value, json};
use std::{
    fs,
    process::Command,
    sync::atomic::{AtomicU32, Ordering},
};
use tempfile::TempDir;

#[derive(Debug)]
pub struct Connector {
    pub config: Value,
    /// Options before the command, such as `--no-hosts`.
    pub options: Vec<&'static str>,
    /// Whether `on_table_error` is `continue`.
    pub isolates_tables: bool,
    /// It outlives each run.
    pub store: Store,
    kind: &'static str,
    id: u32,
    folder: TempDir,
}

impl Connector {
    /// Returns a connector with the name `shop` and a new id.
    pub fn new(kind: &'static str, config: Value) -> Connector {
        static LAST_ID: AtomicU32 = AtomicU32::new(0);
        let id = LAST_ID.fetch_add(1, Ordering::Relaxed) + 1;
        let folder = tempfile::tempdir().unwrap();
        Connector {
            config,
            options: Vec::new(),
            isolates_tables: false,
            store: Store::default(),
            kind,
            id,
            folder,
        }
    }

    /// Returns the same connector on another node, with a copy of the store.
    pub fn successor(&self) -> Connector {
        Connector { id: self.id, store: self.store.clone(), ..Connector::new(self.kind, self.config.clone()) }
    }

    /// Returns the message of a failed check.
    pub fn check(&self) -> Option<String> {
        let status = &self.answer("check", "CONNECTION_STATUS").unwrap()["connectionStatus"];
        (status["status"] != "SUCCEEDED").then(|| status["message"].as_str().unwrap().to_owned())
    }

    /// Returns the warnings of the check, one per line.
    pub fn warnings(&self) -> String {
        let messages = self.messages("check").unwrap();
        Vec::from_iter(messages.iter().filter_map(|message| message["log"]["message"].as_str())).join("\n")
    }

    /// Returns the streams of the catalog.
    pub fn discover(&self) -> Result<Vec<Value>, Failed> {
        Ok(self.answer("discover", "CATALOG")?["catalog"]["streams"].as_array().unwrap().clone())
    }

    pub fn status(&self) -> Result<Value, Failed> {
        Ok(self.answer("status", "STATUS")?["status"].take())
    }

    pub fn cleanup(&self) -> Result<(), Failed> {
        self.messages("cleanup").map(drop)
    }

    /// Starts to read all streams after the stored state, with confirmations.
    pub fn start(&mut self) -> Run<'_> {
        let mut command = self.read_command(self.discover().unwrap());
        command.env("HSTREAM_CONFIRMATIONS", "stdin").env("HSTREAM_TRANSACTIONS", "1");
        let frames = &self.store.frames;
        command.envs(frames.open_snapshot.map(|id| ("HSTREAM_OPEN_SNAPSHOTS", id.to_string())));
        if frames.last_transaction > 0 {
            command.env("HSTREAM_WRITTEN", format!("{} {}", frames.last_transaction, frames.timeline));
        }
        Run::start(command, &mut self.store, true)
    }

    /// Kills a run once it has saved a further part of two rows, and sent one more row.
    pub fn read_one_part(&mut self) {
        self.config["snapshot_part_rows"] = json!(2);
        let mut run = self.start();
        run.message("a row of a snapshot", |message| message["record"]["op"] == "snapshot");
        run.state();
        run.row();
    }

    /// Discovers and reads all streams as another runtime does: without confirmations, until the program exits.
    pub fn read_to_end(&mut self) -> Result<(), Failed> {
        Run::start(self.read_command(self.discover()?), &mut self.store, false).end()
    }

    fn read_command(&self, streams: Vec<Value>) -> Command {
        let configured = |stream| json!({"stream": stream, "sync_mode": "incremental"});
        let catalog = json!({"streams": streams.into_iter().map(configured).collect::<Vec<_>>()});
        let mut command = self.command("read");
        self.pass_file(&mut command, "catalog", &catalog);
        command
    }

    fn command(&self, name: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_hstream-source"));
        command.args(["--type", self.kind]).args(&self.options).arg(name);
        command.env("HSTREAM_CONNECTOR_ID", self.id.to_string()).env("HSTREAM_CONNECTOR_NAME", "shop");
        command.env("HSTREAM_ON_TABLE_ERROR", if self.isolates_tables { "continue" } else { "fail" });
        self.pass_file(&mut command, "config", &self.config);
        if let Some(state) = self.store.state.as_ref().filter(|_| !matches!(name, "check" | "discover")) {
            self.pass_file(&mut command, "state", &json!([state]));
        }
        command
    }

    fn pass_file(&self, command: &mut Command, option: &str, content: &Value) {
        let path = self.folder.path().join(option);
        fs::write(&path, content.to_string()).unwrap();
        command.arg(format!("--{option}")).arg(path);
    }

    fn messages(&self, command: &str) -> Result<Vec<Value>, Failed> {
        let output = self.command(command).output().unwrap();
        let text = String::from_utf8(output.stdout).unwrap();
        let messages: Vec<Value> = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        let failed = messages.iter().find_map(Failed::of);
        assert_eq!(output.status.success(), failed.is_none(), "{}", String::from_utf8_lossy(&output.stderr));
        failed.map_or(Ok(messages), Err)
    }

    fn answer(&self, command: &str, kind: &str) -> Result<Value, Failed> {
        Ok(self.messages(command)?.into_iter().find(|message| message["type"] == kind).expect("an answer"))
    }
}
