//! The registry of programs: those that the operator has registered, and the included ones.
//!
//! A user selects a program by name, and cannot set its path, arguments or environment.

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::fs::Metadata;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

/// Default timeout for `spec`, `check` and `discover`.
pub const DEFAULT_ANSWER_TIMEOUT: Duration = Duration::from_secs(120);
/// Default time for a destination to flush and exit after a stop request.
pub const DEFAULT_END_TIMEOUT: Duration = Duration::from_secs(120);
/// Default limit of concurrent registered programs per node. A Python program takes 80 to 180 MB.
pub const MAX_RUNNING: usize = 16;
/// Default limit of concurrent included connectors per node. It allows one sink for each table of a database.
const MAX_RUNNING_INCLUDED: usize = 256;

/// Precedes the type of an included connector in the registry, in definitions and in the nodes' program lists.
///
/// The operator cannot register such a name. A connector therefore never changes between an included and a registered
/// program, and a node of an earlier release keeps the connector's data but never runs it.
const INCLUDED: &str = "included:";

/// Returns the registry's name for the included connector of a type.
pub(crate) fn included_name(type_name: &str) -> String {
    format!("{INCLUDED}{type_name}")
}

/// Returns whether a name in the registry is that of an included connector.
pub(crate) fn is_included(target: &str) -> bool {
    target.starts_with(INCLUDED)
}

/// Returns the name that users see for a name in the registry.
pub(crate) fn type_name(target: &str) -> &str {
    target.strip_prefix(INCLUDED).unwrap_or(target)
}

/// The direction in which a connector moves records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ConnectorKind {
    /// From another system into streams.
    #[serde(rename = "SOURCE")]
    Source,
    /// Out of streams into another system.
    #[serde(rename = "SINK")]
    Sink,
}

impl ConnectorKind {
    /// Returns the name on the wire: `SOURCE` or `SINK`.
    pub fn name(self) -> &'static str {
        match self {
            ConnectorKind::Source => "SOURCE",
            ConnectorKind::Sink => "SINK",
        }
    }
}

/// The lower-case name for messages. With an `s` appended, it names the section of the
/// configuration file.
impl fmt::Display for ConnectorKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            ConnectorKind::Source => "source",
            ConnectorKind::Sink => "sink",
        })
    }
}

/// The error for a string that is not a connector kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("a connector is a SOURCE or a SINK")]
pub struct NoKind;

impl FromStr for ConnectorKind {
    type Err = NoKind;

    /// Parsing is case-insensitive.
    fn from_str(text: &str) -> Result<Self, NoKind> {
        let kinds = [ConnectorKind::Source, ConnectorKind::Sink];
        kinds.into_iter().find(|kind| kind.name().eq_ignore_ascii_case(text.trim())).ok_or(NoKind)
    }
}

/// A program that can be run as a connector.
#[derive(Clone, PartialEq, Eq)]
pub struct Program {
    /// Source or sink.
    pub kind: ConnectorKind,
    /// The name by which users select the program, such as `faker`.
    pub target: String,
    /// The executable.
    pub path: PathBuf,
    /// Fixed arguments, which precede the command (`spec`, `read` …).
    pub arguments: Vec<String>,
    /// Environment variables in addition to the few that every program gets.
    pub environment: BTreeMap<String, String>,
    /// Memory limit in bytes, or `None` for no limit.
    pub memory: Option<u64>,
    /// Limit in bytes for the working files of a run, or `None` for no limit.
    pub disk: Option<u64>,
    /// Timeout for `spec`, `check` and `discover`.
    pub answer_within: Duration,
    /// Time for a sink's program to flush and exit after its connector is paused or changed.
    pub end_within: Duration,
    /// A run that sends no message for this long is stopped. `None` disables the timeout.
    pub stall: Option<Duration>,
    /// Maximum number of concurrent runs of this program per node.
    pub max_running: usize,
}

impl Program {
    /// Creates a program with the default limits.
    pub fn new(kind: ConnectorKind, target: impl Into<String>, path: impl Into<PathBuf>) -> Program {
        Program {
            kind,
            target: target.into(),
            path: path.into(),
            arguments: Vec::new(),
            environment: BTreeMap::new(),
            memory: None,
            disk: None,
            answer_within: DEFAULT_ANSWER_TIMEOUT,
            end_within: DEFAULT_END_TIMEOUT,
            stall: None,
            max_running: MAX_RUNNING,
        }
    }

    /// Returns whether this is one of the server's included connectors.
    pub fn is_included(&self) -> bool {
        is_included(&self.target)
    }

    /// Returns the file name of the executable, for display.
    pub fn file_name(&self) -> String {
        self.path.file_name().unwrap_or(self.path.as_os_str()).to_string_lossy().into_owned()
    }
}

/// Omits the values of environment variables, which may be secrets.
impl fmt::Debug for Program {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Program")
            .field("kind", &self.kind)
            .field("target", &self.target)
            .field("path", &self.path)
            .field("arguments", &self.arguments)
            .field("environment", &self.environment.keys())
            .finish_non_exhaustive()
    }
}

/// The operator's configuration of connectors.
#[derive(Debug, Clone)]
pub struct Registry {
    /// The parent of the connectors' working directories. By default the node chooses one.
    pub tasks_path: Option<PathBuf>,
    /// Maximum number of concurrent runs per node, over all registered programs. Change capture sources have as many
    /// slots of their own.
    pub max_running: usize,
    /// The same limit for the included connectors, which do not count towards `max_running`.
    pub max_running_included: usize,
    /// The servers that included connectors may reach: `HOST`, `HOST:PORT`, the path of a Unix socket, or `*` for every
    /// host. By default they may reach every host if the node listens only on loopback, and none otherwise.
    pub allowed_hosts: Option<Vec<String>>,
    /// The directory below which included connectors write files. Default: `exports` in the data directory, or none
    /// with a shared store.
    pub export_path: Option<PathBuf>,
    /// The directory with `hstream-source` and `hstream-destination`. Default: that of the running executable.
    pub included_path: Option<PathBuf>,
    programs: BTreeMap<(ConnectorKind, String), Arc<Program>>,
    /// Container images from the configuration of an upstream deployment.
    pub(crate) images: BTreeMap<(ConnectorKind, String), String>,
}

impl Default for Registry {
    fn default() -> Self {
        Registry {
            tasks_path: None,
            max_running: MAX_RUNNING,
            max_running_included: MAX_RUNNING_INCLUDED,
            allowed_hosts: None,
            export_path: None,
            included_path: None,
            programs: BTreeMap::new(),
            images: BTreeMap::new(),
        }
    }
}

/// The reason why a target has no usable program.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NoProgram {
    /// The operator has not configured the target.
    #[error(
        "this server has no {kind} {target:?}; {}; the operator adds one in the configuration file, under \
         hserver.hstream-io.{kind}s, or with --io-connector",
        known_programs_hint(*kind, target, known)
    )]
    Unknown {
        /// The requested kind.
        kind: ConnectorKind,
        /// The requested target, truncated to 80 characters.
        target: String,
        /// The configured targets of this kind.
        known: Vec<String>,
    },
    /// The operator configured a container image instead of a program.
    #[error(
        "the {kind} {target:?} is configured as the container image {image}, and this server runs programs and no containers: \
         the operator installs the connector as a program and adds its command in the configuration file, under \
         hserver.hstream-io.{kind}s, or with --io-connector"
    )]
    Image {
        /// The requested kind.
        kind: ConnectorKind,
        /// The requested target.
        target: String,
        /// The image.
        image: String,
    },
    /// The executable is missing on this node or cannot be run.
    #[error("{}", missing_text(*kind, target, path))]
    Missing {
        /// The requested kind.
        kind: ConnectorKind,
        /// The requested target.
        target: String,
        /// The path of the executable.
        path: PathBuf,
    },
    /// No longer returned.
    #[cfg(not(target_os = "linux"))]
    #[error("connectors are not supported on {}", std::env::consts::OS)]
    Unsupported,
}

fn known_programs_hint(kind: ConnectorKind, target: &str, known: &[String]) -> String {
    match known {
        [] => format!("it has no {kind}s at all"),
        _ if known.iter().any(|name| name == target) => {
            "the connector was created for a registered program, so it does not use the included one"
                .to_owned()
        }
        _ => format!("it has {}", known.join(", ")),
    }
}

fn missing_text(kind: ConnectorKind, target: &str, path: &Path) -> String {
    let name = type_name(target);
    let path = path.display();
    if !is_included(target) {
        return format!("the command of the {kind} {name:?}, {path}, is not on this node or cannot be run");
    }
    format!(
        "the included {kind} {name:?} needs {path}, which is missing or cannot be run; every server package has this program: \
         put it beside the server's executable"
    )
}

impl Registry {
    /// Adds a program. It replaces any program with the same kind and target.
    pub fn add(&mut self, program: Program) {
        self.programs.insert((program.kind, program.target.clone()), Arc::new(program));
    }

    /// Adds a program like [`Registry::add`], and returns the registry.
    #[must_use]
    pub fn with(mut self, program: Program) -> Registry {
        self.add(program);
        self
    }

    /// Records a container image, so that errors can explain why its target is unavailable.
    pub fn add_image(&mut self, kind: ConnectorKind, target: impl Into<String>, image: impl Into<String>) {
        self.images.insert((kind, target.into()), image.into());
    }

    /// All programs, sources first.
    pub fn programs(&self) -> impl Iterator<Item = &Arc<Program>> {
        self.programs.values()
    }

    /// Returns the program for a target.
    ///
    /// # Errors
    /// [`NoProgram`] if this node cannot run it.
    pub fn program(&self, kind: ConnectorKind, target: &str) -> Result<Arc<Program>, NoProgram> {
        let key = (kind, target.to_owned());
        let Some(program) = self.programs.get(&key) else {
            let target = target.chars().take(80).collect();
            return Err(match self.images.get(&key) {
                Some(image) => NoProgram::Image { kind, target, image: image.clone() },
                None => self.unknown(kind, target),
            });
        };
        // The server itself runs an included connector that has no executable.
        if is_runnable(&program.path) || (program.is_included() && program.path.as_os_str().is_empty()) {
            return Ok(program.clone());
        }
        // The program may have been installed after the server started.
        match find(&program.path) {
            Some(path) => Ok(Arc::new(Program { path, ..(**program).clone() })),
            None => Err(NoProgram::Missing { kind, target: key.1, path: program.path.clone() }),
        }
    }

    /// Returns whether a target is in the registry, even if its executable is missing.
    pub(crate) fn has(&self, kind: ConnectorKind, target: &str) -> bool {
        self.programs.contains_key(&(kind, target.to_owned()))
    }

    /// Returns the error for a target that is not in the registry.
    pub(crate) fn unknown(&self, kind: ConnectorKind, target: String) -> NoProgram {
        let names =
            self.programs.keys().filter(|(of, _)| *of == kind).map(|(_, name)| type_name(name).to_owned());
        NoProgram::Unknown { kind, target, known: names.collect::<BTreeSet<_>>().into_iter().collect() }
    }
}

/// Resolves a command to an executable file, or returns `None`.
///
/// A command without `/` is looked up in the directory of the server's executable, then in `PATH`.
pub fn find(command: &Path) -> Option<PathBuf> {
    if command.components().count() != 1 || command.is_absolute() {
        // Make the path absolute, because the program runs in a different working directory.
        return std::path::absolute(command).ok().filter(|path| is_runnable(path));
    }
    let own = std::env::current_exe().ok().and_then(|own| Some(own.parent()?.to_owned()));
    let path = std::env::var_os("PATH").unwrap_or_default();
    let folders = own.into_iter().chain(std::env::split_paths(&path).filter(|folder| folder.is_absolute()));
    folders.map(|folder| folder.join(command)).find(|path| is_runnable(path))
}

fn is_runnable(path: &Path) -> bool {
    let may_run = |data: &Metadata| data.is_file() && data.permissions().mode() & 0o111 != 0;
    path.is_absolute() && std::fs::metadata(path).is_ok_and(|data| may_run(&data))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kinds_are_read_in_any_letter_case() {
        for (text, kind) in [
            ("SOURCE", Ok(ConnectorKind::Source)),
            ("sink", Ok(ConnectorKind::Sink)),
            ("Source", Ok(ConnectorKind::Source)),
            ("sources", Err(NoKind)),
            ("", Err(NoKind)),
        ] {
            assert_eq!(text.parse(), kind, "{text:?}");
        }
    }

    #[test]
    fn unknown_target_error_lists_the_programs_and_the_setting() {
        let mut registry = Registry::default().with(Program::new(ConnectorKind::Source, "sh", "/bin/sh"));
        registry.add_image(ConnectorKind::Sink, "mysql", "hstreamdb/sink-mysql:v0.3.1");
        registry.add(Program::new(ConnectorKind::Source, "gone", "/nowhere/source"));
        let says = |kind, target| registry.program(kind, target).unwrap_err().to_string();
        assert_eq!(registry.program(ConnectorKind::Source, "sh").unwrap().path, Path::new("/bin/sh"));
        let unknown = says(ConnectorKind::Source, "mysql");
        assert!(unknown.contains("it has gone, sh;") && unknown.contains("hstream-io.sources"), "{unknown}");
        assert!(says(ConnectorKind::Sink, "sh").contains("it has no sinks at all"));
        let image = says(ConnectorKind::Sink, "mysql");
        assert!(image.contains("hstreamdb/sink-mysql:v0.3.1") && image.contains("no containers"), "{image}");
        assert!(says(ConnectorKind::Source, "gone").contains("/nowhere/source"));
    }

    #[test]
    fn only_commands_without_a_slash_are_searched_for() {
        assert!(find(Path::new("sh")).is_some_and(|path| path.is_absolute() && path.ends_with("sh")));
        assert_eq!(find(Path::new("no-such-command-here")), None);
        assert_eq!(find(Path::new("/bin/sh")).as_deref(), Some(Path::new("/bin/sh")));
        assert_eq!(find(Path::new("/bin")), None, "a folder is no program");
        assert_eq!(find(Path::new("./sh")), None, "it is not beside this test");
        // In the directory of the server's executable.
        let own = std::env::current_exe().unwrap();
        assert_eq!(find(Path::new(own.file_name().unwrap())), Some(own));
    }

    #[test]
    fn debug_output_hides_environment_values() {
        let mut program = Program::new(ConnectorKind::Source, "a", "/a");
        program.environment.insert("TOKEN".into(), "hunter2".into());
        let shown = format!("{program:?} {:?}", Registry::default().with(program.clone()));
        assert!(shown.contains("TOKEN") && !shown.contains("hunter2"), "{shown}");
    }
}
