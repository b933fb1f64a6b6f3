//! The programs that the operator allows. A user chooses one of them by its name and can choose nothing else of it: no
//! path, no argument, no variable.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::fs::Metadata;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

/// Longest wait for an answer to `spec`, `check` or `discover`, unless the registry says otherwise.
pub const DEFAULT_ANSWER_TIMEOUT: Duration = Duration::from_secs(120);
/// Longest wait for a destination that is told to stop and writes what it has, unless the registry says otherwise.
pub const DEFAULT_END_TIMEOUT: Duration = Duration::from_secs(120);
/// Programs that a node runs at a time, unless the registry says otherwise. One in Python takes 80 to 180 MB.
pub const MAX_RUNNING: usize = 16;

/// Which way a connector moves records.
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
    /// As it is written on the wire.
    pub fn name(self) -> &'static str {
        match self {
            ConnectorKind::Source => "SOURCE",
            ConnectorKind::Sink => "SINK",
        }
    }
}

/// In a sentence. The section of the configuration file for its programs has the same name with an `s`.
impl fmt::Display for ConnectorKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            ConnectorKind::Source => "source",
            ConnectorKind::Sink => "sink",
        })
    }
}

/// What is no kind of connector.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("a connector is a SOURCE or a SINK")]
pub struct NoKind;

impl FromStr for ConnectorKind {
    type Err = NoKind;

    /// In any letter case.
    fn from_str(text: &str) -> Result<Self, NoKind> {
        let kinds = [ConnectorKind::Source, ConnectorKind::Sink];
        kinds.into_iter().find(|kind| kind.name().eq_ignore_ascii_case(text.trim())).ok_or(NoKind)
    }
}

/// A program that can be run as a connector.
#[derive(Clone, PartialEq, Eq)]
pub struct Program {
    /// Which way it moves records.
    pub kind: ConnectorKind,
    /// What users call it, such as `faker`.
    pub target: String,
    /// The file that is run.
    pub path: PathBuf,
    /// Fixed arguments; the command (`spec`, `read` …) comes behind them.
    pub arguments: Vec<String>,
    /// Variables that it gets besides the short list that every program gets.
    pub environment: BTreeMap<String, String>,
    /// Most memory in bytes; `None` for no limit.
    pub memory: Option<u64>,
    /// Most bytes of the working files of a run; `None` for no limit.
    pub disk: Option<u64>,
    /// Longest wait for an answer to `spec`, `check` or `discover`.
    pub answer_within: Duration,
    /// Longest wait for the end of a sink's program after its connector was paused or changed: it writes what it has.
    pub end_within: Duration,
    /// A run without a message for so long is ended; `None` for never.
    pub stall: Option<Duration>,
    /// Runs of this program at a time, on one node.
    pub max_running: usize,
}

impl Program {
    /// The program at `path`, with the default limits.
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

    /// Its file's name, for people.
    pub fn file_name(&self) -> String {
        self.path.file_name().unwrap_or(self.path.as_os_str()).to_string_lossy().into_owned()
    }
}

/// Without the values of variables, which may be secrets.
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

/// Everything that the operator said about connectors.
#[derive(Debug, Clone)]
pub struct Registry {
    /// Where connectors have their working folders; default a folder of the node's own.
    pub tasks_path: Option<PathBuf>,
    /// Runs at a time on one node, over all programs.
    pub max_running: usize,
    programs: BTreeMap<(ConnectorKind, String), Arc<Program>>,
    /// Container images that deployments of published servers name.
    images: BTreeMap<(ConnectorKind, String), String>,
}

impl Default for Registry {
    fn default() -> Self {
        Registry {
            tasks_path: None,
            max_running: MAX_RUNNING,
            programs: BTreeMap::new(),
            images: BTreeMap::new(),
        }
    }
}

/// Why there is no program for a target.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NoProgram {
    /// The operator named none.
    #[error(
        "this server has no {kind} {target:?}; {}; the operator adds one in the configuration file, under \
         hserver.hstream-io.{kind}s, or with --io-connector",
        known_ones(*kind, known)
    )]
    Unknown {
        /// The kind that was asked for.
        kind: ConnectorKind,
        /// The target that was asked for, shortened.
        target: String,
        /// What there is of the kind.
        known: Vec<String>,
    },
    /// The operator named a container image.
    #[error(
        "the {kind} {target:?} is configured as the container image {image}, and this server runs programs and no containers: \
         the operator installs the connector as a program and adds its command in the configuration file, under \
         hserver.hstream-io.{kind}s, or with --io-connector"
    )]
    Image {
        /// The kind that was asked for.
        kind: ConnectorKind,
        /// The target that was asked for.
        target: String,
        /// The image.
        image: String,
    },
    /// There is no such file on this node.
    #[error("the command of the {kind} {target:?}, {}, is not on this node or cannot be run", path.display())]
    Missing {
        /// The kind that was asked for.
        kind: ConnectorKind,
        /// The target that was asked for.
        target: String,
        /// The file.
        path: PathBuf,
    },
    /// This system cannot confine and clean up after a program.
    #[cfg(not(target_os = "linux"))]
    #[error("connectors need Linux, and this server runs on {}", std::env::consts::OS)]
    Unsupported,
}

fn check_system() -> Result<(), NoProgram> {
    #[cfg(not(target_os = "linux"))]
    return Err(NoProgram::Unsupported);
    #[cfg(target_os = "linux")]
    Ok(())
}

fn known_ones(kind: ConnectorKind, known: &[String]) -> String {
    match known {
        [] => format!("it has no {kind}s at all"),
        _ => format!("it has {}", known.join(", ")),
    }
}

impl Registry {
    /// Adds a program, in place of the one that had its kind and target.
    pub fn add(&mut self, program: Program) {
        self.programs.insert((program.kind, program.target.clone()), Arc::new(program));
    }

    /// The same, for one expression.
    #[must_use]
    pub fn with(mut self, program: Program) -> Registry {
        self.add(program);
        self
    }

    /// Notes a container image, to tell users what has become of it.
    pub fn add_image(&mut self, kind: ConnectorKind, target: impl Into<String>, image: impl Into<String>) {
        self.images.insert((kind, target.into()), image.into());
    }

    /// All programs, sources first.
    pub fn programs(&self) -> impl Iterator<Item = &Arc<Program>> {
        self.programs.values()
    }

    /// The program for a target, if it can be run on this node.
    ///
    /// # Errors
    /// [`NoProgram`].
    pub fn program(&self, kind: ConnectorKind, target: &str) -> Result<Arc<Program>, NoProgram> {
        check_system()?;
        let key = (kind, target.to_owned());
        let Some(program) = self.programs.get(&key) else {
            let target = target.chars().take(80).collect();
            return Err(match self.images.get(&key) {
                Some(image) => NoProgram::Image { kind, target, image: image.clone() },
                None => {
                    let known = self.programs.keys().filter(|(of, _)| *of == kind);
                    NoProgram::Unknown { kind, target, known: known.map(|(_, name)| name.clone()).collect() }
                }
            });
        };
        if is_runnable(&program.path) {
            return Ok(program.clone());
        }
        // It may have been installed since the start.
        match find(&program.path) {
            Some(path) => Ok(Arc::new(Program { path, ..(**program).clone() })),
            None => Err(NoProgram::Missing { kind, target: key.1, path: program.path.clone() }),
        }
    }
}

/// The file that a command means: one without `/` is looked for beside the server's own and then in PATH. `None` if there
/// is none that can be run.
pub fn find(command: &Path) -> Option<PathBuf> {
    if command.components().count() != 1 || command.is_absolute() {
        // The program does not start in the folder that the server was started in.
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

#[doc(hidden)]
#[deprecated(note = "renamed to `DEFAULT_ANSWER_TIMEOUT`")]
pub const ANSWER_WITHIN: Duration = DEFAULT_ANSWER_TIMEOUT;

#[doc(hidden)]
#[deprecated(note = "renamed to `DEFAULT_END_TIMEOUT`")]
pub const END_WITHIN: Duration = DEFAULT_END_TIMEOUT;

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
    fn a_target_without_a_program_says_what_there_is_and_what_to_do() {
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
    fn commands_without_a_slash_are_looked_for_and_others_are_not() {
        assert!(find(Path::new("sh")).is_some_and(|path| path.is_absolute() && path.ends_with("sh")));
        assert_eq!(find(Path::new("no-such-command-here")), None);
        assert_eq!(find(Path::new("/bin/sh")).as_deref(), Some(Path::new("/bin/sh")));
        assert_eq!(find(Path::new("/bin")), None, "a folder is no program");
        assert_eq!(find(Path::new("./sh")), None, "it is not beside this test");
        // Beside the server's own file.
        let own = std::env::current_exe().unwrap();
        assert_eq!(find(Path::new(own.file_name().unwrap())), Some(own));
    }

    #[test]
    fn variables_do_not_show() {
        let mut program = Program::new(ConnectorKind::Source, "a", "/a");
        program.environment.insert("TOKEN".into(), "hunter2".into());
        let shown = format!("{program:?} {:?}", Registry::default().with(program.clone()));
        assert!(shown.contains("TOKEN") && !shown.contains("hunter2"), "{shown}");
    }
}
