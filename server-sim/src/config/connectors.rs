//! Connector settings from flags and the configuration file.
//!
//! Upstream deployments configure container images and a container network. The server accepts those keys and
//! flags with any value and logs that it ignores them. Users who request such a connector get an explanation.

use crate::io::registry::{self, ConnectorKind, NoProgram, Program, Registry};
use crate::io::units::{self, DURATION, SIZE};
use hstream_hosts::AllowedHost;
use serde_json::{Map, Value};
use std::collections::BTreeMap;
use std::path::PathBuf;

const SECTION: &str = "hserver.hstream-io";
const KEYS: &str =
    "tasks-path, max-running, max-running-included, sources, sinks, allowed-hosts, export-path";
const PROGRAM_KEYS: &str =
    "command, protocol, environment, memory, disk, answer-within, end-within, stall, max-running";
/// Maximum length of a program's target name.
const MAX_TARGET_LEN: usize = 80;

/// Connector flags.
#[derive(Debug, Default, clap::Args)]
pub(super) struct ConnectorFlags {
    /// Register a program as a connector, such as "source faker /opt/faker/bin/source-faker"; repeatable
    #[arg(long = "io-connector", value_name = "source|sink NAME COMMAND")]
    connectors: Vec<String>,
    /// Directory for the working folders of connectors [default: io in --data-dir; with --store hstream-io]
    #[arg(long = "io-tasks-path", value_name = "DIRECTORY")]
    tasks_path: Option<PathBuf>,
    /// Servers that included connectors may reach: HOST, HOST:PORT, the path of a Unix socket, * or none [default: * if
    /// the server listens only on loopback, otherwise none]
    #[arg(long = "io-allowed-hosts", value_name = "HOST,...")]
    allowed_hosts: Vec<String>,
    /// Directory below which included connectors write files [default: exports in --data-dir; with --store none]
    #[arg(long = "io-export-path", value_name = "DIRECTORY")]
    export_path: Option<PathBuf>,
    #[arg(long = "io-tasks-network", hide = true)]
    tasks_network: Option<String>,
    #[arg(long = "io-connector-image", hide = true)]
    images: Vec<String>,
}

/// Non-fatal findings about the settings.
#[derive(Debug, Default)]
pub(super) struct Warnings {
    /// Names of flags and keys that this server ignores.
    pub(super) meaningless: Vec<String>,
    /// Warning messages.
    pub(super) warnings: Vec<String>,
}

/// Merges flags and file. A program given by a flag replaces the file's program of the same name.
///
/// # Errors
/// A one-sentence message that names the invalid setting and the expected form.
pub(super) fn registry(
    flags: ConnectorFlags,
    file: Option<Value>,
    notices: &mut Warnings,
) -> Result<Registry, String> {
    let mut registry = Registry::default();
    match file {
        None | Some(Value::Null) => {}
        Some(Value::Object(section)) => read_section(section, &mut registry, notices)?,
        Some(_) => notices.warnings.push(format!("{SECTION} is not a section and is IGNORED; it has {KEYS}")),
    }
    if let Some(path) = flags.tasks_path {
        registry.tasks_path = Some(path);
    }
    if !flags.allowed_hosts.is_empty() {
        registry.allowed_hosts = Some(allowed_hosts("--io-allowed-hosts", &flags.allowed_hosts)?);
    }
    if let Some(path) = flags.export_path {
        registry.export_path = Some(path);
    }
    if flags.tasks_network.is_some() {
        notices.meaningless.push("--io-tasks-network".to_owned());
    }
    for text in &flags.connectors {
        let wrong =
            || format!("--io-connector: {text:?} is not like \"source faker /opt/faker/bin/source-faker\"");
        let words = shlex::split(text).ok_or_else(wrong)?;
        let mut words = words.into_iter();
        let (Some(kind), Some(target)) = (words.next(), words.next()) else { return Err(wrong()) };
        let kind: ConnectorKind = kind.parse().map_err(|_| wrong())?;
        check_target(&target).map_err(|why| format!("--io-connector: {why}"))?;
        let command: Vec<String> = words.collect();
        if command.is_empty() {
            return Err(wrong());
        }
        registry.add(program(kind, target, command));
    }
    for text in &flags.images {
        let words = shlex::split(text).unwrap_or_default();
        if let [kind, target, image] = &words[..]
            && let Ok(kind) = kind.parse()
        {
            registry.add_image(kind, target, image);
        }
    }
    if !flags.images.is_empty() {
        notices.warnings.push(images("--io-connector-image"));
    }
    for program in registry.programs() {
        let here = registry.program(program.kind, &program.target);
        if let Err(error @ NoProgram::Missing { .. }) = here {
            notices.warnings.push(format!("{error}: such connectors cannot be created here"));
        }
    }
    Ok(registry)
}

/// Validates comma-separated lists of hosts. The list `none`, or an empty one, allows no host.
fn allowed_hosts(name: &str, lists: &[String]) -> Result<Vec<String>, String> {
    let hosts: Vec<&str> = lists
        .iter()
        .flat_map(|list| list.split(','))
        .map(str::trim)
        .filter(|host| !host.is_empty())
        .collect();
    if hosts == ["none"] {
        return Ok(Vec::new());
    }
    let valid = |host: &str| match host.parse::<AllowedHost>() {
        Ok(_) if host == "none" => Err(format!("{name}: none cannot be combined with hosts")),
        Ok(_) => Ok(host.to_owned()),
        Err(why) => Err(format!("{name}: {host:?} is not valid: {why}")),
    };
    hosts.into_iter().map(valid).collect()
}

fn images(name: &str) -> String {
    format!(
        "{name}: CONTAINER IMAGES ARE NOT RUN. Install the connectors as programs and name their commands under {SECTION}.sources \
         and {SECTION}.sinks, or with --io-connector"
    )
}

fn read_section(
    section: Map<String, Value>,
    registry: &mut Registry,
    notices: &mut Warnings,
) -> Result<(), String> {
    let has_included_limit = section.contains_key("max-running-included");
    for (key, value) in section {
        let name = format!("{SECTION}.{key}");
        match key.as_str() {
            "tasks-path" => match value {
                Value::String(path) if !path.is_empty() => registry.tasks_path = Some(path.into()),
                Value::Null => {}
                _ => notices.warnings.push(format!("{name} is not a path and is IGNORED")),
            },
            "export-path" if value.is_null() => {}
            "allowed-hosts" => {
                let lists = match &value {
                    // A list whose entries are all commented out must not allow every host.
                    Value::Null => Some(Vec::new()),
                    Value::Array(hosts) => hosts.iter().map(word).collect(),
                    list => list.as_str().map(|list| vec![list.to_owned()]),
                };
                let lists = lists
                    .ok_or_else(|| must_be(&name, "a list such as [db.example.com, \"10.0.0.5:5432\"]"))?;
                registry.allowed_hosts = Some(allowed_hosts(&name, &lists)?);
            }
            "export-path" => {
                let path = value.as_str().filter(|path| !path.is_empty());
                registry.export_path = Some(path.ok_or_else(|| must_be(&name, "a path"))?.into());
            }
            "max-running" => {
                registry.max_running = count(&value).ok_or_else(|| must_be(&name, COUNT))?;
                if !has_included_limit {
                    registry.max_running_included = registry.max_running;
                }
            }
            "max-running-included" => {
                registry.max_running_included = count(&value).ok_or_else(|| must_be(&name, COUNT))?;
            }
            "sources" => read_programs(ConnectorKind::Source, value, registry)?,
            "sinks" => read_programs(ConnectorKind::Sink, value, registry)?,
            "tasks-network" | "extra-docker-args" | "fixed-connector-image" => {
                notices.meaningless.push(name);
            }
            "source-images" | "sink-images" => {
                let kind = if key == "source-images" { ConnectorKind::Source } else { ConnectorKind::Sink };
                let Value::Object(named) = value else { continue };
                if !named.is_empty() {
                    notices.warnings.push(images(&name));
                }
                for (target, image) in named {
                    registry.add_image(kind, target, word(&image).unwrap_or_default());
                }
            }
            // Ignoring a misspelt limit would lift it.
            _ if ["allow", "host", "export"].iter().any(|part| key.to_ascii_lowercase().contains(part)) => {
                return Err(format!("{name} is not known; there are {KEYS}"));
            }
            _ => notices.warnings.push(format!("{name} is not known and is IGNORED; there are {KEYS}")),
        }
    }
    Ok(())
}

fn read_programs(kind: ConnectorKind, value: Value, registry: &mut Registry) -> Result<(), String> {
    let section = format!("{SECTION}.{kind}s");
    let programs = match value {
        Value::Null => return Ok(()),
        Value::Object(programs) => programs,
        _ => {
            return Err(format!(
                "{section} must name programs, as \"faker: {{command: /opt/faker/bin/source-faker}}\""
            ));
        }
    };
    for (target, entry) in programs {
        check_target(&target).map_err(|why| format!("{section}: {why}"))?;
        registry.add(read_program(kind, &format!("{section}.{target}"), target, entry)?);
    }
    Ok(())
}

const COMMAND: &str =
    "the command of a program, as /opt/faker/bin/source-faker or as a list of the command and its arguments";
const COUNT: &str = "a number from 1 on";

fn must_be(name: &str, what: &str) -> String {
    format!("{name} must be {what}")
}

fn read_program(kind: ConnectorKind, name: &str, target: String, entry: Value) -> Result<Program, String> {
    let mut settings = match entry {
        Value::Object(settings) => settings,
        // Short form: only the command.
        command => Map::from_iter([("command".to_owned(), command)]),
    };
    let command = settings.remove("command").and_then(command);
    let command = command.ok_or_else(|| must_be(&format!("{name}.command"), COMMAND))?;
    let mut program = program(kind, target, command);
    for (key, value) in settings {
        let name = format!("{name}.{key}");
        let duration = || {
            let found = units::duration(&value).filter(|duration| !duration.is_zero());
            found.ok_or_else(|| must_be(&name, DURATION))
        };
        match key.as_str() {
            "protocol" if word(&value).as_deref() == Some("airbyte") => {}
            "protocol" => return Err(format!("{name}: the only protocol is airbyte")),
            "environment" => {
                program.environment = environment(&value)
                    .ok_or_else(|| must_be(&name, "a map of variables to strings, such as {REGION: eu}"))?;
            }
            "memory" | "disk" => {
                let size = units::size(&value).filter(|size| *size > 0);
                let size = Some(size.ok_or_else(|| must_be(&name, SIZE))?);
                *if key == "memory" { &mut program.memory } else { &mut program.disk } = size;
            }
            "answer-within" => program.answer_within = duration()?,
            "end-within" => program.end_within = duration()?,
            "stall" => program.stall = Some(duration()?),
            "max-running" => program.max_running = count(&value).ok_or_else(|| must_be(&name, COUNT))?,
            _ => return Err(format!("{name} is not known; there are {PROGRAM_KEYS}")),
        }
    }
    Ok(program)
}

/// Builds a program from `command`, which must not be empty.
fn program(kind: ConnectorKind, target: String, command: Vec<String>) -> Program {
    let mut words = command.into_iter();
    let path = PathBuf::from(words.next().unwrap_or_default());
    let found = registry::find(&path);
    // The program may be installed later and started from another working directory.
    let absolute = || match path.components().count() {
        1 => path.clone(),
        _ => std::path::absolute(&path).unwrap_or(path.clone()),
    };
    let path = found.unwrap_or_else(absolute);
    Program { arguments: words.collect(), ..Program::new(kind, target, path) }
}

fn check_target(target: &str) -> Result<(), String> {
    let fits = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    if target.is_empty() || target.len() > MAX_TARGET_LEN || !target.chars().all(fits) {
        return Err(format!(
            "{target:?} is not a valid program name; use 1 to {MAX_TARGET_LEN} letters, digits, dashes, underscores and dots"
        ));
    }
    Ok(())
}

/// Reads a command from a list of words, or from a string that is split as in a shell.
fn command(value: Value) -> Option<Vec<String>> {
    let words = match value {
        Value::String(text) => shlex::split(&text)?,
        Value::Array(words) => words.iter().map(word).collect::<Option<Vec<String>>>()?,
        _ => return None,
    };
    let has_file = words.first().is_some_and(|file| !file.is_empty());
    (has_file && !words.iter().any(|word| word.contains('\0'))).then_some(words)
}

/// Reads a scalar as text. YAML parses unquoted words as numbers or booleans where it can.
fn word(value: &Value) -> Option<String> {
    match value {
        Value::String(word) => Some(word.clone()),
        Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
        _ => None,
    }
}

fn environment(value: &Value) -> Option<BTreeMap<String, String>> {
    let Value::Object(variables) = value else { return value.is_null().then(BTreeMap::new) };
    let fits =
        |name: &str, value: &str| !name.is_empty() && !name.contains(['=', '\0']) && !value.contains('\0');
    let variables = variables.iter().map(|(name, value)| {
        let value = word(value)?;
        fits(name, &value).then(|| (name.clone(), value))
    });
    variables.collect()
}

fn count(value: &Value) -> Option<usize> {
    word(value)?.trim().parse().ok().filter(|count| *count > 0)
}

#[cfg(test)]
mod tests {
    use super::super::Arguments;
    use super::super::file::File;
    use super::*;
    use clap::Parser as _;

    fn settle(flags: &[&str], section: &str) -> Result<Registry, String> {
        let arguments = Arguments::try_parse_from(["hstream-server"].iter().chain(flags)).unwrap();
        Ok(arguments.over(File::parse(&format!("hserver:\n  hstream-io: {section}\n"))?)?.node.connectors)
    }

    #[test]
    fn max_running_also_limits_included_connectors_unless_they_have_their_own_limit() {
        for (section, expected) in [
            ("{}", (16, 256)),
            ("{max-running: 4}", (4, 4)),
            ("{max-running-included: 50}", (16, 50)),
            ("{max-running-included: 50, max-running: 4}", (4, 50)),
        ] {
            let registry = settle(&[], section).unwrap();
            assert_eq!((registry.max_running, registry.max_running_included), expected, "{section}");
        }
    }

    #[test]
    fn limits_of_included_connectors_come_from_flags_or_from_the_file() {
        let section = r#"{allowed-hosts: [a, "b:5432"], export-path: /out, max-running: "8"}"#;
        let from_file = settle(&[], section).unwrap();
        assert_eq!(from_file.allowed_hosts.unwrap(), ["a", "b:5432"]);
        assert_eq!((from_file.export_path, from_file.max_running), (Some("/out".into()), 8));
        let flags = ["--io-allowed-hosts", "c, d", "--io-allowed-hosts=/run/pg", "--io-export-path=/other"];
        let from_flags = settle(&flags, section).unwrap();
        assert_eq!(from_flags.allowed_hosts.unwrap(), ["c", "d", "/run/pg"]);
        assert_eq!(from_flags.export_path, Some("/other".into()));
        for (flags, section) in [(&["--io-allowed-hosts="][..], section), (&[], "{allowed-hosts: []}")] {
            assert_eq!(settle(flags, section).unwrap().allowed_hosts, Some(Vec::new()));
        }
    }

    #[test]
    fn a_misspelt_or_empty_limit_does_not_allow_every_host() {
        for key in ["allowed_hosts", "allowedHosts", "allow-host", "io-allowed-hosts", "export_path"] {
            let refused = settle(&[], &format!("{{{key}: none}}")).unwrap_err();
            assert!(refused.contains(&format!("{key} is not known")), "{refused}");
        }
        assert_eq!(settle(&[], "\n    allowed-hosts:").unwrap().allowed_hosts, Some(Vec::new()));
        assert_eq!(settle(&[], "{later-key: 1}").unwrap().allowed_hosts, None);
    }

    #[test]
    fn invalid_hosts_are_refused() {
        for hosts in ["*.example.com", "db:0", "https://db", "none,db"] {
            assert!(
                settle(&["--io-allowed-hosts", hosts], "{}").unwrap_err().starts_with("--io-allowed-hosts: "),
                "{hosts}"
            );
        }
        assert!(settle(&[], "{allowed-hosts: {a: b}}").unwrap_err().contains("allowed-hosts must be a list"));
    }
}
