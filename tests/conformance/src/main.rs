//! Runs the scenarios in each language. The last line is `conformance: N passed, N failed, N skipped`.
#![forbid(unsafe_code)]

use anyhow::{Context as _, Result, bail, ensure};
use clap::{Parser, ValueEnum};
use futures::{FutureExt as _, StreamExt as _, future::BoxFuture};
use hstream_conformance::{
    adapter::AdapterCommand,
    broken::BROKEN,
    calls,
    gateway::{Gateway, cuts},
    handlers::Runner,
    language::Language,
    runner,
    scenario::{self, Scenario},
    vectors,
};
use hstream_testkit::Fault;
use std::{
    fs::File,
    io::Write as _,
    path::PathBuf,
    process::ExitCode,
    time::{Duration, Instant},
};

/// Runs the conformance scenarios that every language must pass.
#[derive(Debug, Parser)]
#[command(version)]
struct Arguments {
    /// Folder of this crate, which contains the scenarios and adapters.
    #[arg(long, default_value = "tests/conformance")]
    folder: PathBuf,
    /// Languages to test.
    #[arg(long, value_enum, value_delimiter = ',', default_values_t = [Language::Raw, Language::Rust])]
    languages: Vec<Language>,
    /// Runners for the scenarios with scripted handlers. Broadway must be installed separately.
    #[arg(
        long,
        value_enum,
        value_delimiter = ',',
        default_value = "rust,asyncio,blocking,threads,node,erlang"
    )]
    runners: Vec<Runner>,
    /// A program to start instead of the language's adapter.
    #[arg(long)]
    adapter: Option<String>,
    /// Run only the scenarios whose name contains this text.
    #[arg(long, default_value = "")]
    only: String,
    /// Run only the cases of this make target.
    #[arg(long, value_enum)]
    target: Option<Target>,
    /// Also run against deliberately broken servers, and check that the scenarios detect each fault.
    #[arg(long)]
    broken: bool,
    /// Run the scenarios that have one server behind nginx, with the configuration from the manual.
    #[arg(long)]
    nginx: bool,
    /// Number of scenarios to run in parallel, each with its own server and adapter.
    #[arg(long, default_value_t = 2 * std::thread::available_parallelism().map_or(1, usize::from))]
    jobs: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Target {
    /// The vectors, the call comparison, the single-node scenarios in Rust, and those that cover the bindings.
    Test,
    /// The scenarios with several nodes in Rust.
    TestSystem,
    /// The remaining scenarios of the bindings.
    TestAll,
}

impl Target {
    fn of(scenario: &Scenario, language: Language) -> Target {
        match (scenario.nodes, language) {
            (1, Language::Rust) => Target::Test,
            (1, _) if scenario.covers_bindings => Target::Test,
            (_, Language::Rust) => Target::TestSystem,
            _ => Target::TestAll,
        }
    }
}

/// The result of a case that has not failed.
enum Outcome {
    Passed,
    /// The language cannot run the scenario.
    Skipped,
}

#[tokio::main]
async fn main() -> ExitCode {
    match run(&Arguments::parse()).await {
        Ok(0) => ExitCode::SUCCESS,
        Ok(_) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("conformance: {error:#}");
            ExitCode::FAILURE
        }
    }
}

/// The name of a case and the future that runs it.
type Case<'a> = (String, BoxFuture<'a, Result<Outcome>>);

fn check<'a>(name: String, run: impl Future<Output = Result<()>> + Send + 'a) -> Case<'a> {
    (name, run.map(|result| result.map(|()| Outcome::Passed)).boxed())
}

async fn run(arguments: &Arguments) -> Result<usize> {
    let scenarios = scenario::load(&arguments.folder.join("scenarios"))?;
    let chosen = |name: &str| name.contains(&arguments.only);
    let includes = |target: Target| arguments.target.is_none_or(|only| only == target);
    let gateway = arguments.nginx.then(|| Gateway::of_manual(&arguments.folder)).transpose()?;
    let mut cases: Vec<Case<'_>> = Vec::new();
    if let Some(gateway) = &gateway {
        for limit in cuts::LIMITS {
            let name = format!("calls outlast a small {}", limit.directive);
            cases.extend(chosen(&name).then(|| check(name, cuts::run(gateway, limit))));
        }
    }
    for language in &arguments.languages {
        let mut adapter = language.adapter(arguments.folder.clone())?;
        if let Some(program) = &arguments.adapter {
            adapter.command = vec![program.clone()];
        }
        let runners: Vec<_> =
            language.runners().iter().copied().filter(|runner| arguments.runners.contains(runner)).collect();
        let scenarios = scenarios
            .iter()
            .filter(|scenario| chosen(&scenario.name) && includes(Target::of(scenario, *language)));
        if let Some(gateway) = &gateway {
            let single = scenarios.filter(|scenario| scenario.nodes == 1);
            cases.extend(single.flat_map(|scenario| cases_of(scenario, &adapter, &runners, Some(gateway))));
            continue;
        }
        for set in vectors::SETS.into_iter().filter(|set| chosen(set) && includes(Target::Test)) {
            // Error kinds are assigned by clients. The protocol has only a status and a body.
            if matches!(language, Language::Raw) && set == "errors" {
                continue;
            }
            let (folder, adapter) = (&arguments.folder, adapter.clone());
            let name = format!("{}: golden vectors {set}", adapter.language);
            cases.push(check(name, async move { vectors::run(set, folder, &adapter).await }));
        }
        if !matches!(language, Language::Raw) && chosen(calls::NAME) && includes(Target::Test) {
            let (adapter, rust) = (adapter.clone(), Language::Rust.adapter(arguments.folder.clone())?);
            let name = format!("{}: {}", adapter.language, calls::NAME);
            cases.push(check(name, async move { calls::run(&adapter, &rust).await }));
        }
        cases.extend(scenarios.flat_map(|scenario| cases_of(scenario, &adapter, &runners, None)));
    }
    for scenario in &scenarios {
        let covered = BROKEN.iter().any(|(_, name)| *name == scenario.name);
        ensure!(covered, "no server fault is listed for scenario {:?}", scenario.name);
    }
    if arguments.broken {
        for (fault, name) in BROKEN.iter().filter(|(_, name)| chosen(name)) {
            let scenario = scenarios.iter().find(|scenario| scenario.name == *name);
            let scenario = scenario.with_context(|| format!("no scenario is called {name:?}"))?;
            let languages: &[Language] = match scenario.has_workers() {
                true if scenario.not_for.contains_key(&Runner::Rust) => &[Language::Node],
                true => &[Language::Rust],
                false => &[Language::Rust, Language::Raw],
            };
            let adapters = languages.iter().map(|language| language.adapter(arguments.folder.clone()));
            cases.push(broken_case(scenario, adapters.collect::<Result<_>>()?, *fault));
        }
    }
    let mut times = Times::open(arguments.nginx)?;
    let (mut passed, mut failed, mut skipped) = (0, 0, 0);
    let mut results = futures::stream::iter(cases)
        .map(|(name, case)| async move {
            let began = Instant::now();
            let result = case.await;
            (name, result, began.elapsed())
        })
        // Unordered, so that a slow case does not block the others.
        .buffer_unordered(arguments.jobs.max(1));
    while let Some((name, result, took)) = results.next().await {
        times.add(&name, took)?;
        match result {
            Ok(Outcome::Skipped) => {
                println!("skip  {name}");
                skipped += 1;
            }
            Ok(Outcome::Passed) => {
                println!("ok    {name}");
                passed += 1;
            }
            Err(error) => {
                println!("FAIL  {name}: {error:#}");
                failed += 1;
            }
        }
    }
    println!("conformance: {passed} passed, {failed} failed, {skipped} skipped");
    Ok(failed)
}

/// Appends test durations to the file HSTREAM_TEST_TIMES, which `make test` collects.
struct Times {
    file: Option<File>,
    suite: &'static str,
}

impl Times {
    fn open(is_behind_nginx: bool) -> Result<Self> {
        let path = std::env::var_os("HSTREAM_TEST_TIMES").filter(|path| !path.is_empty());
        let file = path.map(|path| File::options().append(true).create(true).open(path)).transpose();
        let replicated = std::env::var("HSTREAM_TEST_STORE").is_ok_and(|store| store == "nats");
        Ok(Times {
            file: file.context("HSTREAM_TEST_TIMES")?,
            suite: match (is_behind_nginx, replicated) {
                (true, _) => "conformance-nginx",
                (false, true) => "conformance-jetstream",
                (false, false) => "conformance",
            },
        })
    }

    fn add(&mut self, name: &str, took: Duration) -> Result<()> {
        if let Some(file) = &mut self.file {
            // A single write, so that lines from concurrent programs do not interleave.
            let line = format!("{:.3}\t{}\t{name}\n", took.as_secs_f64(), self.suite);
            file.write_all(line.as_bytes()).context("HSTREAM_TEST_TIMES")?;
        }
        Ok(())
    }
}

/// Returns the case of a scenario, or with scripted handlers one for each runner to which it applies.
fn cases_of<'a>(
    scenario: &'a Scenario,
    adapter: &AdapterCommand,
    runners: &[Runner],
    gateway: Option<&'a Gateway>,
) -> Vec<Case<'a>> {
    if !scenario.has_workers() {
        return vec![case(scenario, adapter.clone(), gateway)];
    }
    let case_of = |runner: &Runner| {
        let (name, run) =
            case(scenario, AdapterCommand { runner: Some(*runner), ..adapter.clone() }, gateway);
        (format!("{name} ({runner:?})"), run)
    };
    runners.iter().filter(|runner| !scenario.not_for.contains_key(runner)).map(case_of).collect()
}

fn case<'a>(scenario: &'a Scenario, adapter: AdapterCommand, gateway: Option<&'a Gateway>) -> Case<'a> {
    let reason = scenario.except.get(&adapter.language);
    let name = match reason {
        None => format!("{}: {}", adapter.language, scenario.name),
        Some(reason) => format!("{}: {} (cannot: {reason})", adapter.language, scenario.name),
    };
    let run = async move {
        match (runner::run(scenario, &adapter, None, gateway).await, reason) {
            (result, None) => result.map(|()| Outcome::Passed),
            (Err(_), Some(_)) => Ok(Outcome::Skipped),
            (Ok(()), Some(reason)) => bail!("it passes, so the reason {reason:?} no longer holds"),
        }
    };
    (name, run.boxed())
}

/// One of the adapters must detect the fault. Our client compensates for some.
fn broken_case(scenario: &Scenario, adapters: Vec<AdapterCommand>, fault: Fault) -> Case<'_> {
    let name = format!("broken server {fault:?} is noticed by {:?}", scenario.name);
    let run = async move {
        // An adapter that is expected to fail this scenario proves nothing about the server.
        for adapter in adapters.iter().filter(|adapter| !scenario.except.contains_key(&adapter.language)) {
            if runner::run(scenario, adapter, Some(fault), None).await.is_err() {
                return Ok(());
            }
        }
        bail!("a server with the fault {fault:?} passed")
    };
    check(name, run)
}
