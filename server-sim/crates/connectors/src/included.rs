//! The included connectors, whose programs are installed beside the server.

use super::registry::{ConnectorKind, Program, Registry, included_name};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The type of each included source, and the `--type` of `hstream-source` for it.
const SOURCES: [(&str, &str); 4] =
    [("postgresql", "postgresql"), ("mysql", "mysql"), ("mariadb", "mysql"), ("generator", "generator")];
/// The types of the included sinks, which are those of `hstream-destination`.
const SINKS: [&str; 6] = ["postgresql", "sqlite", "files", "s3", "http", "blackhole"];

/// The variables that name the system's certificate authorities. The operator cannot set others for these programs.
const INHERITED_VARIABLES: [&str; 2] = ["SSL_CERT_FILE", "SSL_CERT_DIR"];
/// Time for the HTTP sink to end. It has nothing to flush, but may be waiting for its next attempt.
const HTTP_END_TIMEOUT: Duration = Duration::from_secs(5);
/// The variable that marks a program whose output takes space from the store.
pub(crate) const SHARES_VOLUME: &str = "HSTREAM_SHARES_VOLUME";

impl Registry {
    /// Notes that the export directory is on the store's volume, so that file sinks leave its reserve.
    pub fn share_store_volume(&mut self) {
        let files = self.programs().find(|one| one.target == included_name("files"));
        if let Some(mut files) = files.map(|files| Program::clone(files)) {
            files.environment.insert(SHARES_VOLUME.to_owned(), "1".to_owned());
            self.add(files);
        }
    }

    /// Adds the included connectors. They may connect only to `hosts`, and write only below the absolute path
    /// `exports`.
    pub fn include(&mut self, hosts: &[String], exports: Option<&Path>) {
        let Some(folder) = self.included_folder() else {
            return tracing::warn!(
                "the included connectors are unavailable, because the server cannot find its own executable"
            );
        };
        programs(&folder, hosts, exports).into_iter().for_each(|program| self.add(program));
    }

    /// Returns the absolute directory of the included programs. `PATH` is not searched, because it may have another
    /// release.
    pub fn included_folder(&self) -> Option<PathBuf> {
        if let Some(folder) = &self.included_path {
            return std::path::absolute(folder).ok();
        }
        // macOS reports the link through which the server was started.
        let own = std::env::current_exe().ok()?;
        Some(own.canonicalize().unwrap_or(own).parent()?.to_owned())
    }
}

fn programs(folder: &Path, hosts: &[String], exports: Option<&Path>) -> Vec<Program> {
    let hosts =
        if hosts.is_empty() { "--no-hosts".to_owned() } else { format!("--hosts={}", hosts.join(",")) };
    let program = |kind, name: &str, file: &str, program_type: &str| {
        let mut program = Program::new(kind, included_name(name), folder.join(file));
        program.arguments = vec!["--included".to_owned(), format!("--type={program_type}"), hosts.clone()];
        // Only the node's limit applies, because the operator cannot set one for these programs.
        program.max_running = usize::MAX;
        let variable = |name: &str| Some((name.to_owned(), std::env::var(name).ok()?));
        program.environment = INHERITED_VARIABLES.into_iter().filter_map(variable).collect();
        program
    };
    let mut programs: Vec<Program> = SOURCES
        .map(|(name, program_type)| program(ConnectorKind::Source, name, "hstream-source", program_type))
        .into();
    programs.push(super::webhook::program());
    for name in SINKS {
        let mut sink = program(ConnectorKind::Sink, name, "hstream-destination", name);
        sink.arguments.extend(exports.and_then(Path::to_str).map(|path| format!("--files={path}")));
        if name == "http" {
            sink.end_within = HTTP_END_TIMEOUT;
        }
        programs.push(sink);
    }
    programs
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn programs_get_the_limits_of_the_operator() {
        let arguments = |hosts: &[String], exports: Option<&str>, kind, name: &str| {
            let all = programs(Path::new("/opt"), hosts, exports.map(Path::new));
            let found = all.into_iter().find(|one| one.kind == kind && one.target == included_name(name));
            found.unwrap().arguments.join(" ")
        };
        let hosts = ["db:5432".to_owned(), "s3".to_owned()];
        assert_eq!(
            arguments(&hosts, Some("/out"), ConnectorKind::Sink, "files"),
            "--included --type=files --hosts=db:5432,s3 --files=/out"
        );
        assert_eq!(
            arguments(&[], None, ConnectorKind::Sink, "sqlite"),
            "--included --type=sqlite --no-hosts"
        );
        assert_eq!(
            arguments(&[], Some("/out"), ConnectorKind::Source, "mariadb"),
            "--included --type=mysql --no-hosts"
        );
    }

    #[test]
    fn errors_explain_a_missing_program_and_a_missing_registration() {
        let mut registry = Registry::default();
        registry.included_path = Some("/nowhere".into());
        registry.include(&[], None);
        let says = |target: &str| registry.program(ConnectorKind::Sink, target).unwrap_err().to_string();
        let missing = says(&included_name("files"));
        assert!(
            missing.starts_with("the included sink \"files\" needs /nowhere/hstream-destination"),
            "{missing}"
        );
        assert!(
            says("lake").contains("it has blackhole, files, http, postgresql, s3, sqlite;"),
            "{}",
            says("lake")
        );
        assert!(says("postgresql").contains("created for a registered program"), "{}", says("postgresql"));
    }
}
