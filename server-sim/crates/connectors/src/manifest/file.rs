//! Reads the specification from the manifest that a program's command names.

use crate::airbyte::{Description, Extension, Spec};
use crate::registry::Program;
use crate::run::Failure;
use serde_json::{Map, Value};
use serde_saphyr::{DuplicateKeyPolicy, UserMessageFormatter};
use std::io::{self, Read as _};
use std::path::Path;
use std::time::SystemTime;

const OPTION: &str = "--manifest-path";
/// The largest of 396 published manifests has 1.3 MB.
const MAX_FILE_BYTES: u64 = 8 << 20;
const MAX_FILE_NODES: usize = 500_000;
/// Limits for a specification with its references replaced, which may be circular.
const MAX_SPEC_DEPTH: usize = 64;
const MAX_SPEC_NODES: usize = 50_000;

/// Returns the manifest that a program's command names. The last option counts, as it does for the runner.
pub(crate) fn path(program: &Program) -> Option<&Path> {
    let mut found = None;
    let mut arguments = program.arguments.iter();
    while let Some(argument) = arguments.next() {
        let value = match argument.split_once('=') {
            Some((OPTION, value)) => Some(value),
            None if argument == OPTION => arguments.next().map(String::as_str),
            _ => None,
        };
        // `cargo run` and `pixi run` name their project file with the same option.
        if let Some(value) = value.filter(|value| !value.ends_with(".toml")) {
            found = Some(Path::new(value));
        }
    }
    found
}

/// Returns the modification time and the size of a program's manifest, if it has one.
pub(crate) fn version(program: &Program) -> Option<(SystemTime, u64)> {
    let data = std::fs::metadata(path(program)?).ok()?;
    Some((data.modified().ok()?, data.len()))
}

/// Reads the specification in the manifest at `path`.
///
/// # Errors
/// The file cannot be read, or has no specification. The failure is transient, because the operator can replace it.
pub(crate) async fn describe(program: &Program, path: &Path) -> Result<Description, Failure> {
    let file = path.to_owned();
    let parsed = tokio::task::spawn_blocking(move || specification(&read(&file)?)).await;
    let schema = parsed.unwrap_or_else(|error| Err(error.to_string())).map_err(|why| {
        let Program { kind, target, .. } = program;
        Failure::passing(format!(
            "the manifest of the {kind} {target:?}, {}, cannot be used: {why}; the operator must correct the file or \
             {OPTION}",
            path.display()
        ))
    })?;
    let spec = Spec { schema_text: schema.to_string(), schema, destination_sync_modes: Vec::new() };
    Ok(Description { spec, extension: Extension::default(), is_from_manifest: true })
}

fn read(path: &Path) -> Result<Value, String> {
    if path.is_relative() {
        return Err("its path must be absolute, because every run has its own working directory".to_owned());
    }
    let file = std::fs::File::open(path).map_err(|error| error.to_string())?;
    let size = file.metadata().map_err(|error| error.to_string())?.len();
    if size > MAX_FILE_BYTES {
        return Err(format!("it has {size} bytes, and at most {MAX_FILE_BYTES} are read"));
    }
    parse(&io::read_to_string(file.take(MAX_FILE_BYTES)).map_err(|error| error.to_string())?)
}

fn parse(text: &str) -> Result<Value, String> {
    let options = serde_saphyr::options! {
        // As in the runner's parser.
        duplicate_keys: DuplicateKeyPolicy::LastWins,
        budget: serde_saphyr::budget! { max_nodes: MAX_FILE_NODES, enforce_alias_anchor_ratio: false },
    };
    // The error omits the text around the fault, because a private manifest may hold a credential.
    serde_saphyr::from_str_with_options(text, options)
        .map_err(|error| error.without_snippet().render_with_formatter(&UserMessageFormatter))
}

/// Returns the JSON Schema of a manifest's configuration.
///
/// # Errors
/// The manifest has none, or a reference in it is invalid.
pub(super) fn specification(manifest: &Value) -> Result<Value, String> {
    let mut resolver = Resolver { manifest, nodes_left: MAX_SPEC_NODES };
    let mut spec = resolver.resolve(&manifest["spec"], MAX_SPEC_DEPTH)?;
    let schema = spec.get_mut("connection_specification").map(Value::take);
    schema.filter(Value::is_object).ok_or_else(|| "it has no object spec.connection_specification".to_owned())
}

/// Replaces references as the runner does: a string that starts with `#/` stands for that part of the manifest, and an
/// object inherits the fields of its `$ref`.
struct Resolver<'a> {
    manifest: &'a Value,
    nodes_left: usize,
}

impl Resolver<'_> {
    fn resolve(&mut self, value: &Value, depth_left: usize) -> Result<Value, String> {
        if depth_left == 0 || self.nodes_left == 0 {
            return Err("its spec is too large, or refers to itself".to_owned());
        }
        self.nodes_left -= 1;
        let depth_left = depth_left - 1;
        match value {
            Value::String(text) if text.starts_with("#/") => {
                let target = self.manifest.pointer(text.trim_start_matches('#'));
                let target = target.ok_or_else(|| format!("its spec refers to {text:?}, which it lacks"))?;
                self.resolve(target, depth_left)
            }
            Value::Array(elements) => {
                elements.iter().map(|element| self.resolve(element, depth_left)).collect()
            }
            Value::Object(fields) => {
                let mut own = Map::new();
                for (name, field) in fields {
                    own.insert(name.clone(), self.resolve(field, depth_left)?);
                }
                match own.remove("$ref") {
                    Some(Value::Object(inherited)) => Ok(inherited.into_iter().chain(own).collect()),
                    Some(other) => Ok(other),
                    None => Ok(Value::Object(own)),
                }
            }
            other => Ok(other.clone()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ConnectorKind;
    use serde_json::json;

    #[test]
    fn the_option_names_the_manifest_unless_it_belongs_to_a_build_tool() {
        for (arguments, expected) in [
            ("{} --manifest-path /a.yaml --components-path /c.py", Some("/a.yaml")),
            ("{} --manifest-path /a.yaml --manifest-path=/b=1.yaml", Some("/b=1.yaml")),
            ("run --manifest-path /pixi.toml runner {} --manifest-path /a.yaml", Some("/a.yaml")),
            ("run --manifest-path /Cargo.toml --", None),
            ("--manifest-path", None),
        ] {
            let mut program = Program::new(ConnectorKind::Source, "items", "/runner");
            program.arguments = arguments.split(' ').map(str::to_owned).collect();
            assert_eq!(path(&program), expected.map(Path::new), "{arguments}");
        }
    }

    #[test]
    fn references_anchors_and_repeated_keys_are_read_as_the_runner_reads_them() {
        let text = "\u{feff}definitions:
  key: &key {type: string, airbyte_secret: yes, title: Key}
spec:
  connection_specification:
    properties:
      a: '#/definitions/key'
      b: {$ref: '#/definitions/key', title: B}
      c: {type: integer}
      c: {<<: *key}
";
        let key = |title| json!({"type": "string", "airbyte_secret": true, "title": title});
        let expected = json!({"properties": {"a": key("Key"), "b": key("B"), "c": key("Key")}});
        for text in [text.to_owned(), text.replace('\n', "\r\n")] {
            assert_eq!(specification(&parse(&text).unwrap()), Ok(expected.clone()));
        }
    }

    #[test]
    fn an_unusable_manifest_is_refused_with_the_cause() {
        for (text, cause) in [
            ("", "no object spec.connection_specification"),
            ("<html>Not Found</html>", "no object spec.connection_specification"),
            ("spec: {connection_specification: '#/gone'}", "\"#/gone\", which it lacks"),
            ("spec: {a: '#/spec', b: '#/spec'}", "refers to itself"),
            ("token: hunter2\nspec: [}", "line 2"),
        ] {
            let why = parse(text).and_then(|manifest| specification(&manifest)).unwrap_err();
            assert!(why.contains(cause) && !why.contains("hunter2"), "{text:?}: {why}");
        }
        assert!(read(Path::new("items.yaml")).unwrap_err().contains("absolute"));
    }
}
