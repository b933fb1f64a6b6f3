//! Test support that starts the program and acts as its runtime.

use serde_json::{Value, json};
use std::{
    io::{BufRead as _, BufReader, Write as _},
    path::Path,
    process::{Child, ChildStdin, ChildStdout, Command, Stdio},
};
use tempfile::TempDir;

/// A folder with configuration and catalog, in which the program runs; files are written below `files/`.
pub struct Setup {
    pub folder: TempDir,
    pub config: Value,
    /// Additional variables for the program.
    pub environment: Vec<(String, String)>,
    /// The options before the command.
    pub arguments: Vec<String>,
    /// Whether the program is told that it runs under a runtime.
    pub under_a_runtime: bool,
    /// Whether the runtime accepts reports of rejected records.
    pub notes_rejected: bool,
}

/// The exit code and output of a run.
#[derive(Debug)]
pub struct Outcome {
    pub code: Option<i32>,
    pub messages: Vec<Value>,
    pub text: String,
}

impl Setup {
    pub fn new(config: Value) -> Setup {
        let folder = tempfile::tempdir().unwrap();
        let arguments = vec!["--files".to_owned(), folder.path().join("files").display().to_string()];
        Setup {
            folder,
            config,
            environment: Vec::new(),
            arguments,
            under_a_runtime: true,
            notes_rejected: false,
        }
    }

    /// Runs the program with `--type`.
    pub fn of_type(kind: &str, config: Value) -> Setup {
        let mut setup = Setup::new(config);
        setup.arguments.extend(["--type".to_owned(), kind.to_owned()]);
        setup
    }

    /// A path below the folder for files.
    pub fn file(&self, name: &str) -> std::path::PathBuf {
        self.folder.path().join("files").join(name)
    }

    fn command(&self, command: &str, catalog: Option<&Value>) -> Command {
        let write = |name: &str, value: &Value| {
            let path = self.folder.path().join(name);
            std::fs::write(&path, value.to_string()).unwrap();
            path
        };
        let mut program = Command::new(env!("CARGO_BIN_EXE_hstream-destination"));
        program.current_dir(self.folder.path()).args(&self.arguments).arg(command);
        program.env_remove("AIRBYTE_STAGING_DIRECTORY");
        if self.under_a_runtime {
            program.env("AIRBYTE_STAGING_DIRECTORY", self.folder.path());
        }
        program.env_remove("HSTREAM_REJECTED_RECORDS");
        if self.notes_rejected {
            program.env("HSTREAM_REJECTED_RECORDS", "report");
        }
        program.envs(self.environment.iter().cloned());
        program.arg("--config").arg(write("config.json", &self.config));
        if let Some(catalog) = catalog {
            program.arg("--catalog").arg(write("catalog.json", catalog));
        }
        program.stdin(Stdio::piped()).stdout(Stdio::piped());
        program
    }

    /// Starts `write`.
    pub fn start(&self, catalog: &Value) -> (Child, ChildStdin, BufReader<ChildStdout>) {
        start(self.command("write", Some(catalog)))
    }

    /// Writes lines under a file size limit of `kib` KiB.
    pub fn write_within(&self, kib: u32, catalog: &Value, lines: &[String]) -> Outcome {
        let program = self.command("write", Some(catalog));
        let limit = format!(r#"trap "" XFSZ; ulimit -f {}; exec "$0" "$@""#, kib * 2);
        let mut limited = Command::new("sh");
        limited.args(["-c", &limit]).arg(program.get_program()).args(program.get_args());
        limited.stdin(Stdio::piped()).stdout(Stdio::piped());
        feed(start(limited), lines)
    }

    /// Writes lines to the end of input.
    pub fn write(&self, catalog: &Value, lines: &[String]) -> Outcome {
        feed(self.start(catalog), lines)
    }

    /// Writes lines and expects that all goes well.
    pub fn write_all(&self, catalog: &Value, lines: &[String]) -> Outcome {
        let outcome = self.write(catalog, lines);
        assert_eq!(outcome.code, Some(0), "{}", outcome.text);
        outcome
    }

    pub fn run_check(&self, catalog: Option<&Value>) -> Outcome {
        let (child, _, output) = start(self.command("check", catalog));
        finish(child, output)
    }

    /// Runs `check` and returns its failure message, if any.
    pub fn check(&self) -> Option<String> {
        self.check_with(None)
    }

    /// Like [`Setup::check`], with an optional catalog.
    pub fn check_with(&self, catalog: Option<&Value>) -> Option<String> {
        let outcome = self.run_check(catalog);
        assert_eq!(outcome.code, Some(0), "{}", outcome.text);
        let status = &outcome.messages.last().unwrap()["connectionStatus"];
        match status["status"].as_str().unwrap() {
            "SUCCEEDED" => None,
            "FAILED" => Some(status["message"].as_str().unwrap().to_owned()),
            other => panic!("{other}"),
        }
    }
}

fn start(mut program: Command) -> (Child, ChildStdin, BufReader<ChildStdout>) {
    let mut child = program.spawn().unwrap();
    hstream_testkit::end_with_this_process(child.id());
    let (input, output) = (child.stdin.take().unwrap(), child.stdout.take().unwrap());
    (child, input, BufReader::new(output))
}

fn feed(
    (child, mut input, output): (Child, ChildStdin, BufReader<ChildStdout>),
    lines: &[String],
) -> Outcome {
    let text = lines.join("\n");
    // The program may fail before it has read all input.
    let writer =
        std::thread::spawn(move || input.write_all(text.as_bytes()).and_then(|()| input.write_all(b"\n")));
    let outcome = finish(child, output);
    let _ = writer.join().unwrap();
    outcome
}

fn finish(mut child: Child, output: BufReader<ChildStdout>) -> Outcome {
    let lines: Vec<String> = output.lines().map(Result::unwrap).collect();
    let messages = lines.iter().map(|line| serde_json::from_str(line).unwrap()).collect();
    Outcome { code: child.wait().unwrap().code(), messages, text: lines.join("\n") }
}

impl Outcome {
    /// Returns the echoed states as text.
    pub fn states(&self) -> Vec<&str> {
        self.text.lines().filter(|line| line.contains(r#""STATE""#)).collect()
    }

    /// Returns the ids of the rejected records.
    pub fn rejected(&self) -> Vec<&str> {
        let rejected = self.messages.iter().filter(|message| message["type"] == "REJECTED");
        rejected.filter_map(|message| message["rejected"]["record_id"].as_str()).collect()
    }

    /// Message and type of the error that ended the run.
    pub fn failure(&self) -> (&str, &str) {
        assert_eq!(self.code, Some(1), "{}", self.text);
        let error = &self.messages.last().unwrap()["trace"]["error"];
        (error["message"].as_str().unwrap(), error["failure_type"].as_str().unwrap())
    }
}

/// A catalog of one stream `users`.
pub fn catalog(properties: Value, more: Value) -> Value {
    let mut stream = json!({
        "stream": {"name": "users", "json_schema": {"type": "object", "properties": properties}, "supported_sync_modes": ["incremental"]},
        "sync_mode": "incremental", "destination_sync_mode": "append", "generation_id": 1, "minimum_generation_id": 0, "sync_id": 1,
    });
    stream.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    json!({"streams": [stream]})
}

/// Returns a record of the stream `users`, with `data` inserted verbatim.
pub fn record(data: &str) -> String {
    format!(r#"{{"type":"RECORD","record":{{"stream":"users","data":{data},"emitted_at":1700000000000}}}}"#)
}

pub fn state(number: usize) -> String {
    format!(
        r#"{{"type":"STATE","state":{{"stream":{{"stream_state":{{"n":{number}, "x": 1.2500}},"stream_descriptor":{{"name":"users"}}}},"type":"STREAM"}},"ours":[]}}"#
    )
}

pub fn ended(status: &str) -> String {
    json!({"type": "TRACE", "trace": {"type": "STREAM_STATUS", "emitted_at": 1.5,
        "stream_status": {"stream_descriptor": {"name": "users"}, "status": status}}})
    .to_string()
}

/// Queries a SQLite database and returns rows of text.
pub fn sqlite(path: &Path, sql: &str) -> Vec<Vec<String>> {
    let connection = rusqlite::Connection::open(path).unwrap();
    let mut statement = connection.prepare(sql).unwrap();
    let columns = statement.column_count();
    let rows = statement.query_map((), |row| {
        (0..columns)
            .map(|column| {
                use rusqlite::types::Value;
                Ok(match row.get(column)? {
                    Value::Null => "null".to_owned(),
                    Value::Integer(value) => value.to_string(),
                    Value::Real(value) => format!("{value:?}"),
                    Value::Text(value) => value,
                    Value::Blob(value) => format!("{value:?}"),
                })
            })
            .collect()
    });
    rows.unwrap().map(Result::unwrap).collect()
}
