//! Runs the short commands `spec`, `check`, `discover`, `status` and `cleanup`.
//!
//! The program starts, prints its answer among other lines, and exits.

use super::catalog::Catalog;
use super::damaged::Damaged;
use super::extension::SourceStatus;
use super::message::{ConnectionStatus, Cut, Message};
use super::spec::{Description, Spec};
use super::trace::{Cause, Trace, TraceError};
use crate::manifest;
use crate::process::{Exit, Group, Launcher, Line, Lines, Process, TaskFolder};
use crate::registry::Program;
use crate::run::Failure;
use crate::task_log::{Level, TaskLog};
use bytes::Bytes;
use std::ffi::OsString;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// Time that a program may keep running after its answer. It may still send a configuration update.
const LINGER: Duration = Duration::from_secs(2);
/// Time between SIGTERM and SIGKILL.
const SIGTERM_GRACE: Duration = Duration::from_secs(2);
/// Maximum characters of the program's message that an error quotes.
const MAX_CHARS: usize = 1000;

/// The result of a command, and the last configuration update that the program sent.
///
/// The failure is permanent if the program rejects its configuration. Secrets known to the log are
/// masked. Store an update at once, even after a failure: the old configuration may hold an expired
/// token.
pub type Answer<T> = (Result<T, Failure>, Option<Bytes>);

/// Runs `spec`, which returns the schema of the program's configuration.
///
/// # Errors
/// The program could not be run or did not answer.
pub async fn spec(
    launcher: &Launcher,
    program: &Program,
    folder: &TaskFolder,
    log: &TaskLog,
) -> Answer<Spec> {
    let (answer, config) = describe(launcher, program, folder, log).await;
    (answer.map(|description| description.spec), config)
}

/// Like [`spec`], and also returns the declared extension.
pub(crate) async fn describe(
    launcher: &Launcher,
    program: &Program,
    folder: &TaskFolder,
    log: &TaskLog,
) -> Answer<Description> {
    let command = Command { launcher, program, folder, log, name: "spec", answer: "SPEC" };
    let parse = |line: &Bytes| match Message::parse(line) {
        Some(Message::Spec(spec)) => Some(Description::new(spec, line)),
        _ => None,
    };
    command.run(&[], AnswerForm::Extension(parse)).await
}

/// Runs `check`, which tests whether the program can work with `config`, a JSON object.
///
/// # Errors
/// As [`spec`], or the program rejects the configuration.
pub async fn check(
    launcher: &Launcher,
    program: &Program,
    folder: &TaskFolder,
    log: &TaskLog,
    config: &[u8],
) -> Answer<()> {
    check_with_catalog(launcher, program, folder, log, config, None).await
}

/// Like [`check`]. A destination with `check_catalog` also gets the configured `catalog`.
///
/// # Errors
/// As [`check`].
pub async fn check_with_catalog(
    launcher: &Launcher,
    program: &Program,
    folder: &TaskFolder,
    log: &TaskLog,
    config: &[u8],
    catalog: Option<&[u8]>,
) -> Answer<()> {
    let command = Command { launcher, program, folder, log, name: "check", answer: "CONNECTION_STATUS" };
    let is_answer = |message| match message {
        Message::ConnectionStatus(status) => Ok(status),
        other => Err(other.into()),
    };
    // The exit code is 0 even if the check fails, so only the message counts.
    let (answer, config) =
        command.run(&[("config", Some(config)), ("catalog", catalog)], AnswerForm::Message(is_answer)).await;
    let checked = answer.and_then(|status| match status {
        ConnectionStatus::Succeeded => Ok(()),
        ConnectionStatus::Failed(message) => {
            let no_reason = "it gives no reason, and its log may tell more";
            let message = log.mask(&message);
            let message = if message.trim().is_empty() { no_reason } else { &message };
            Err(Failure::lasting(command.sentence("refuses its configuration", message)))
        }
    });
    (checked, config)
}

/// Runs `discover`, which lists the streams that a source offers with `config`, a JSON object.
///
/// # Errors
/// As [`check`].
pub async fn discover(
    launcher: &Launcher,
    program: &Program,
    folder: &TaskFolder,
    log: &TaskLog,
    config: &[u8],
) -> Answer<Catalog> {
    let command = Command { launcher, program, folder, log, name: "discover", answer: "CATALOG" };
    let is_answer = |message| match message {
        Message::Catalog(catalog) => Ok(catalog),
        other => Err(other.into()),
    };
    command.run(&[("config", Some(config))], AnswerForm::Message(is_answer)).await
}

/// Runs `status`, which reports the effect of a source on the other system. `state` is its state file.
///
/// # Errors
/// As [`check`].
pub(crate) async fn status(
    launcher: &Launcher,
    program: &Program,
    folder: &TaskFolder,
    log: &TaskLog,
    config: &[u8],
    state: Option<&[u8]>,
) -> Result<SourceStatus, Failure> {
    let command = Command { launcher, program, folder, log, name: "status", answer: "STATUS" };
    let files = [("config", Some(config)), ("state", state)];
    let mut status = command.run(&files, AnswerForm::Extension(|line| SourceStatus::parse(line))).await.0?;
    status.warning = status.warning.map(|text| one_line(&log.mask(&text))).filter(|text| !text.is_empty());
    Ok(status)
}

/// Runs `cleanup`, which removes what a source has created in the other system.
///
/// # Errors
/// The program could not be run, reported an error, or did not exit with code 0.
pub(crate) async fn cleanup(
    launcher: &Launcher,
    program: &Program,
    folder: &TaskFolder,
    log: &TaskLog,
    config: &[u8],
    state: Option<&[u8]>,
) -> Result<(), Failure> {
    let command = Command { launcher, program, folder, log, name: "cleanup", answer: "error" };
    command.run(&[("config", Some(config)), ("state", state)], AnswerForm::Exit(|| ())).await.0
}

/// The options of a command that name files, with the contents. Options without contents are omitted.
type Files<'a> = [(&'static str, Option<&'a [u8]>)];

/// The form of a command's answer.
enum AnswerForm<T> {
    /// A message of the plain protocol. The function returns other messages as errors.
    Message(fn(Message) -> Result<T, Box<Message>>),
    /// A message that the extension adds or extends. The function returns `None` for other lines.
    Extension(fn(&Bytes) -> Option<Result<T, Damaged>>),
    /// Exit code 0, without a reported error.
    Exit(fn() -> T),
}

struct Command<'a> {
    launcher: &'a Launcher,
    program: &'a Program,
    folder: &'a TaskFolder,
    log: &'a TaskLog,
    name: &'static str,
    /// The message type of the answer.
    answer: &'static str,
}

/// The relevant output of the program so far.
struct CommandOutput<T> {
    answer: Option<T>,
    config: Option<Bytes>,
    /// The first reported error. Later ones are usually its consequences.
    error: Option<TraceError>,
    /// The reason why the answer could not be parsed.
    damage: Option<String>,
}

impl Command<'_> {
    async fn run<T>(&self, files: &Files<'_>, form: AnswerForm<T>) -> Answer<T> {
        let mut until = Instant::now() + self.program.answer_within;
        let mut command_output = CommandOutput { answer: None, config: None, error: None, damage: None };
        let process = match timeout_at(until, self.start(files)).await {
            Ok(Ok(process)) => process,
            Ok(Err(error)) => {
                let why = self.sentence("could not be run", &error.to_string());
                return (Err(Failure::passing(why)), None);
            }
            Err(_) => return (Err(self.explain(None, None, None, None)), None),
        };
        let Process { input, mut output, group, .. } = process;
        // These commands do not read stdin.
        drop(input);
        let exit = loop {
            match timeout_at(until, next(&mut output, &group)).await {
                Ok(Next::Line(line)) => {
                    let was_open = command_output.answer.is_none();
                    self.hear(&mut command_output, line, &form);
                    if was_open && command_output.answer.is_some() {
                        until = until.min(Instant::now() + LINGER);
                    }
                }
                Ok(Next::Exit(exit)) => break Some(exit),
                Err(_) => break None,
            }
        };
        group.end(SIGTERM_GRACE).await;
        let CommandOutput { mut answer, config, error, damage } = command_output;
        if let AnswerForm::Exit(done) = form {
            answer = (error.is_none() && exit.is_some_and(|exit| exit.code == Some(0))).then(done);
        }
        let none = || self.explain(error, damage, exit, group.last_stderr_line());
        (answer.ok_or_else(none), config)
    }

    async fn start(&self, files: &Files<'_>) -> std::io::Result<Process> {
        let mut arguments = vec![OsString::from(self.name)];
        for (option, contents) in files {
            let Some(contents) = contents else { continue };
            // Use separate files, because a run may be reading the previous configuration.
            let name = match *option {
                "config" => format!("{}.json", self.name),
                option => format!("{}-{option}.json", self.name),
            };
            let path = self.folder.write(&name, contents).await?;
            arguments.extend([format!("--{option}").into(), path.into()]);
        }
        self.launcher.launch(self.program, arguments, self.folder, self.log).await
    }

    fn hear<T>(&self, command_output: &mut CommandOutput<T>, line: Line, form: &AnswerForm<T>) {
        let line = match line {
            Line::Whole(line) => line,
            Line::TooLong { start, bytes } => {
                let text = format!("skipped a line of {bytes} bytes, more than this server reads");
                self.log.line(Level::WARN, &text);
                if Cut::of(&start).is_some_and(|cut| cut.kind == self.answer) {
                    command_output.damage =
                        Some(format!("its {} has {bytes} bytes, more than this server reads", self.answer));
                }
                return;
            }
        };
        let heard = || Message::hear(&line, self.log);
        let answer = match form {
            AnswerForm::Message(is_answer) => heard().map(is_answer),
            AnswerForm::Extension(parse) => match parse(&line) {
                Some(answer) => Some(answer.map_err(|damaged| Message::Damaged(damaged).into())),
                None => heard().map(|other| Err(other.into())),
            },
            AnswerForm::Exit(_) => heard().map(|other| Err(other.into())),
        };
        let message = match answer {
            None => return,
            Some(Ok(answer)) => {
                command_output.answer.get_or_insert(answer);
                return;
            }
            Some(Err(other)) => other,
        };
        match *message {
            Message::Control(control) => {
                command_output.config = Some(manifest::without_injected(self.program, control.config));
            }
            Message::Trace(Trace::Error(error)) => drop(command_output.error.get_or_insert(error)),
            Message::Damaged(damaged) => {
                self.log.line(Level::WARN, &damaged.to_string());
                if damaged.kind == self.answer {
                    command_output.damage = Some(damaged.to_string());
                }
            }
            _ => {}
        }
    }

    /// Explains why there is no answer. `exit` is `None` after a timeout.
    fn explain(
        &self,
        error: Option<TraceError>,
        damage: Option<String>,
        exit: Option<Exit>,
        words: Option<String>,
    ) -> Failure {
        let Command { name, answer, .. } = self;
        if let Some(error) = error {
            return match error.cause {
                Cause::Config => Failure::lasting(self.sentence("refuses its configuration", &error.message)),
                _ => Failure::passing(self.sentence(&format!("failed at {name:?}"), &error.message)),
            };
        }
        let what = format!("gave no answer to {name:?}");
        let why = match exit {
            _ if damage.is_some() => self.log.mask(&damage.unwrap_or_default()),
            None => {
                let limit = self.program.answer_within.as_secs_f64();
                format!(
                    "it was ended after {limit} s; try again when the node has less to do, or have the operator raise the \
                     limit with answer-within"
                )
            }
            Some(exit) => {
                let detail = words
                    .map(|words| format!(", and its last line on stderr was: {words}"))
                    .unwrap_or_default();
                let advice = match exit.code {
                    Some(2) => {
                        "; it seems not to know the command, so the operator should look at its fixed arguments"
                    }
                    Some(0) => "; the operator should see whether it is an Airbyte connector",
                    _ => "",
                };
                format!("it printed no {answer} and {}{advice}{detail}", ending(exit))
            }
        };
        Failure::passing(self.sentence(&what, &why))
    }

    /// Builds a one-line message. The caller masks the program's text first, because masking the
    /// whole line could hide the server's own words.
    fn sentence(&self, what: &str, why: &str) -> String {
        let Program { kind, target, .. } = self.program;
        format!("the {kind} {target:?} {what}: {}", one_line(why))
    }
}

/// Joins the lines of a program's text, and limits its length.
fn one_line(text: &str) -> String {
    let line = text.split_whitespace().collect::<Vec<_>>().join(" ");
    match line.char_indices().nth(MAX_CHARS) {
        Some((end, _)) => format!("{} …", line.get(..end).unwrap_or_default()),
        None => line,
    }
}

/// Describes an exit as a predicate: "ended with exit code 1" or "was killed by SIGTERM".
pub(crate) fn ending(exit: Exit) -> String {
    match exit {
        Exit { exceeded: None, code: Some(_), .. } => format!("ended with {exit}"),
        Exit { exceeded: None, code: None, signal: None } => exit.to_string(),
        _ => format!("was {exit}"),
    }
}

enum Next {
    Line(Line),
    Exit(Exit),
}

/// Returns the next line, or the program's exit. Cancel safe.
async fn next(output: &mut Lines, group: &Group) -> Next {
    match output.next().await {
        Ok(Some(line)) => Next::Line(line),
        // The exit status is more informative than a read error.
        Ok(None) | Err(_) => Next::Exit(group.exit().await),
    }
}
