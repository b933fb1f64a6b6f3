//! Starts the server with the command lines and files of the manual, the example file and the compose file.

use super::configuration::Configuration;
use super::deployment::check;
use clap::Parser as _;
use hstream_server::config::Arguments;
use hstream_testkit::nats::{Nats, NatsOptions};
use serde_json::Value;
use std::path::Path;

const REPOSITORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
/// The folders whose Markdown files are for users.
const FOLDERS: [&str; 7] = [
    ".",
    "docs",
    "docs/getting-started",
    "examples",
    "server-sim",
    "server-sim/packages/npm",
    "server-sim/packages/python",
];
/// Each folder in these is a section of the manual.
const SECTIONS: [&str; 2] = ["docs/guides", "docs/reference"];

fn read(path: &str) -> String {
    std::fs::read_to_string(Path::new(REPOSITORY).join(path)).expect(path)
}

/// Returns the paths of a folder's entries, relative to the repository.
fn entries(folder: &str) -> impl Iterator<Item = String> {
    let entries = std::fs::read_dir(Path::new(REPOSITORY).join(folder)).expect(folder);
    entries.map(move |entry| format!("{folder}/{}", entry.unwrap().file_name().display()))
}

/// Returns the page, the language and the text of each code block of the manual.
fn code_blocks() -> Vec<(String, String, String)> {
    let mut blocks = Vec::new();
    let sections = SECTIONS.into_iter().flat_map(entries).filter(|entry| !entry.ends_with(".md"));
    for folder in FOLDERS.into_iter().map(String::from).chain(sections) {
        for page in entries(&folder) {
            if page.ends_with(".md") {
                for block in read(&page).split("```").skip(1).step_by(2) {
                    let (language, text) = block.split_once('\n').expect(&page);
                    blocks.push((page.clone(), language.to_owned(), text.to_owned()));
                }
            }
        }
    }
    blocks.sort();
    blocks
}

/// Returns the server's arguments if a line of a shell script or of a systemd unit runs the server.
fn server_arguments(line: &str) -> Option<Vec<String>> {
    let launchers = ["$ ", "ExecStart=", "npx ", "cargo run -p "];
    let line = launchers.iter().fold(line.trim(), |line, launcher| line.trim_start_matches(launcher));
    let (program, arguments) = line.split_once(' ').unwrap_or((line, ""));
    (program.rsplit('/').next() == Some("hstream-server") && !program.contains('=')).then(|| {
        let words = shlex::split(arguments).expect(line).into_iter();
        words.filter(|word| !["--", "&", "&&", "…"].contains(&word.as_str())).collect()
    })
}

/// Returns the distinct configurations of the manual, each with its first page.
fn configurations_of_the_manual() -> Vec<(String, Configuration)> {
    let mut found: Vec<(String, Configuration)> = Vec::new();
    for (page, language, text) in code_blocks() {
        let mut configurations = Vec::new();
        if language == "yaml" && text.lines().any(|line| ["hserver:", "hstore:"].contains(&line.trim())) {
            let file = Some(serde_saphyr::from_str(&text).expect(&page));
            configurations.push(Configuration { file, ..Configuration::default() });
        }
        for words in text.replace("\\\n", " ").lines().filter_map(server_arguments) {
            match words.first().map(String::as_str) {
                Some("--version" | "--help") => {}
                // These do not serve. The tests of backups follow their procedures.
                Some("backup" | "restore") => {
                    let parsed = Arguments::try_parse_from([String::new()].iter().chain(&words));
                    parsed.unwrap_or_else(|error| panic!("{page}: {error}"));
                }
                _ => configurations.push(Configuration::from_words(&words)),
            }
        }
        for configuration in configurations {
            if found.iter().all(|(_, known)| *known != configuration) {
                found.push((page.clone(), configuration));
            }
        }
    }
    found
}

#[test]
fn commands_are_found_in_each_form_that_the_manual_uses() {
    for line in [
        "   hstream-server --nodes 3 &   # three ports",
        "$ env/bin/hstream-server --nodes 3 …",
        "npx hstream-server --nodes 3 &&",
        "cargo run -p hstream-server -- --nodes 3",
        "ExecStart=/usr/local/bin/hstream-server --nodes 3",
    ] {
        assert_eq!(server_arguments(line).expect(line), ["--nodes", "3"]);
    }
    for line in ["cargo build -p hstream-server", "BINARY=dist/hstream-server escript testing.escript"] {
        assert_eq!(server_arguments(line), None);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_server_works_with_the_example_file() {
    let path = "server-sim/config.example.yaml";
    let file = Some(serde_saphyr::from_str(&read(path)).unwrap());
    check(path, Configuration { file, ..Configuration::default() }.for_all_nodes(), None).await;
}

mod system {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn the_server_works_with_each_configuration_of_the_manual() {
        let configurations = configurations_of_the_manual();
        let count = |is_counted: fn(&Configuration) -> bool| {
            configurations.iter().filter(|(_, configuration)| is_counted(configuration)).count()
        };
        assert!(count(|found| found.file.is_some()) >= 2 && count(|found| found.file.is_none()) >= 15);
        let nats = Nats::start(NatsOptions::for_nodes()).unwrap();
        for (page, configuration) in configurations {
            let origin = format!("{page}: {:?}", configuration.arguments());
            check(&origin, configuration.for_all_nodes(), Some(&nats)).await;
        }
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn the_nodes_of_the_compose_file_work_as_a_cluster() {
        let path = "deploy/jetstream/compose.yaml";
        let compose: Value = serde_saphyr::from_str(&read(path)).unwrap();
        let services = compose["services"].as_object().unwrap().values();
        let nodes: Vec<Configuration> = services
            .filter(|service| service["image"].as_str().unwrap().starts_with("hstream-server"))
            .map(|service| serde_json::from_value::<Vec<String>>(service["command"].clone()).unwrap())
            .map(|words| Configuration::from_words(&words))
            .collect();
        assert_eq!(nodes.len(), 3);
        check(path, nodes, Some(&Nats::start(NatsOptions::for_nodes()).unwrap())).await;
    }
}
