//! The `hstream-server` program: command line, logging and signals.

use crate::backup::Location;
use crate::config::{Arguments, LogFormat, ProcessSettings};
use crate::local_cluster::TestCluster;
use crate::net::descriptors;
use crate::node::{Node, NodeConfig};
use crate::postgres::PostgresListen;
use crate::signals::Signals;
use crate::tls::InternalTls;
use crate::{backup, log_output, manual, memory, query, test_server, tls};
use clap::error::ErrorKind;
use hstream_query::Engine as _;
use hstream_query::engine::Zone;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

/// How long running calls may take to finish after a signal.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(10);

/// Runs the `hstream-server` program.
///
/// The flag `--write-manual FOLDER`, which `--help` omits, writes the man page and shell completions for a
/// release.
pub fn main() -> ExitCode {
    let arguments: Vec<_> = std::env::args_os().skip(1).collect();
    match &arguments[..] {
        [flag, folder] if flag == "--write-manual" => match manual::write(Path::new(folder)) {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => fail(&format!("cannot write the manual to {}: {error}", folder.display())),
        },
        _ => run(),
    }
}

/// Runs the program with this process's command line.
fn run() -> ExitCode {
    forbid_core_dumps();
    let arguments = match Arguments::read() {
        Ok(arguments) => arguments,
        Err(error) if error.use_stderr() => {
            // The first line names the flag and the problem, or introduces a list of arguments. Leave usage
            // and hints to --help.
            let text = error.to_string();
            let mut lines = text.lines().map(str::trim).take_while(|line| !line.is_empty());
            let first = lines.next().unwrap_or_default().trim_start_matches("error: ");
            let listed: String =
                lines.filter(|_| first.ends_with(':')).flat_map(|line| [" ", line]).collect();
            return fail(&format!("{first}{listed}; see --help"));
        }
        Err(help) => {
            // A failure to print cannot be reported anywhere.
            let _ = help.print();
            if help.kind() == ErrorKind::DisplayVersion {
                println!("SQL: {}", hstream_sql::Sql.version());
                println!("Time zones: {}", Zone::rules_version());
            }
            return ExitCode::SUCCESS;
        }
    };
    if let Some(server) = arguments.test_server() {
        return match test_server::run_with_postgres(server, arguments.postgres_port()) {
            Ok(()) => ExitCode::SUCCESS,
            Err(text) => fail(&text),
        };
    }
    let is_supervised = arguments.is_supervised();
    if is_supervised {
        test_server::end_with_supervisor();
    }
    let lowers_replicas = arguments.lowers_replicas();
    let backup_flags = arguments.backup;
    let (
        mut settings,
        ProcessSettings {
            log_format,
            memory_limit,
            state_limit,
            pauses_queries,
            pauses_connectors,
            reloads_on_hangup,
            webhooks_without_client_cert,
            postgres,
            internal_tls,
        },
    ) = match arguments.settle_process() {
        Ok(settings) => settings,
        Err(text) => return fail(&text),
    };
    let limit = memory::apply_limit(memory_limit);
    state_limit.apply();
    settings.node.limits = settings.node.limits.scaled();
    hstream_records::expect_batches_of(settings.node.max_record_size as usize);
    if webhooks_without_client_cert {
        tls::admit_webhook_senders();
    }
    if pauses_queries {
        query::pause_at_start();
    }
    if pauses_connectors {
        hstream_connectors::pause_all_at_start();
    }
    let log = match log_output::start_as(&settings.log, log_format) {
        Ok(log) => log,
        Err(text) => return fail(&text),
    };
    if lowers_replicas {
        let done = crate::lower_replicas::run(settings.node.store.as_ref());
        drop(log);
        return done.map_or_else(|text| fail(&text), |()| ExitCode::SUCCESS);
    }
    if let Some((command, folder)) = settings.command {
        let node = &settings.node;
        let directory = Location::Directory { path: &node.data_dir, serve_damaged: node.serve_damaged_log };
        let store = node.store.as_ref().map_or(directory, Location::Nats);
        let done = backup::run_on(command, &folder, store, backup_flags);
        drop(log);
        return done.map_or_else(|text| fail(&text), |()| ExitCode::SUCCESS);
    }
    for name in settings.meaningless {
        tracing::warn!("{name} has no meaning for this server and is IGNORED");
    }
    for warning in settings.warnings {
        tracing::warn!("{warning}");
    }
    memory::log_limit(limit, memory_limit);
    let logs_error = settings.log.file.is_some() || log_format == LogFormat::Json;
    descriptors::raise_limit();
    let outcome =
        serve(settings.nodes, settings.node, postgres, internal_tls, is_supervised, reloads_on_hangup);
    // Also log the error, or it would only be plain text on stderr.
    if let (true, Err(text)) = (logs_error, &outcome) {
        tracing::error!("{text}");
    }
    // Flush the log first, so that the error is the last line on stderr.
    drop(log);
    outcome.unwrap_or_else(|text| fail(&text))
}

/// Disables core dumps, which would contain tokens, keys and records. `prlimit --core=unlimited --pid …`
/// enables them for a running server.
fn forbid_core_dumps() {
    let limit = getrlimit(Resource::Core);
    // Linux pipes a dump to a handler such as systemd-coredump even if the limit is 0, but not if it is 1.
    let current = Some(limit.maximum.unwrap_or(1).min(1));
    // Lowering a limit cannot fail.
    let _ = setrlimit(Resource::Core, Rlimit { current, ..limit });
}

/// Serves until a signal arrives.
fn serve(
    nodes: Option<u32>,
    config: NodeConfig,
    postgres: Option<PostgresListen>,
    internal_tls: Option<InternalTls>,
    is_supervised: bool,
    reloads_on_hangup: bool,
) -> Result<ExitCode, String> {
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    memory::limit_threads(&mut runtime);
    let runtime = runtime.enable_all().build().map_err(|error| format!("cannot start threads: {error}"))?;
    runtime.spawn(memory::keep_releasing());
    let outcome = runtime.block_on(async {
        let mut signals = Signals::with_hangup(reloads_on_hangup)?;
        match nodes {
            None => serve_one(config, postgres, internal_tls, is_supervised, &mut signals).await?,
            Some(nodes) => serve_many(nodes, config, postgres, is_supervised, &mut signals).await?,
        }
        Ok(signals.exit_code())
    });
    // Remaining tasks already had their grace period in `Node::shutdown`.
    runtime.shutdown_timeout(Duration::from_secs(1));
    outcome
}

fn fail(text: &str) -> ExitCode {
    eprintln!("hstream-server: {text}");
    ExitCode::FAILURE
}

async fn serve_one(
    config: NodeConfig,
    postgres: Option<PostgresListen>,
    internal_tls: Option<InternalTls>,
    is_supervised: bool,
    signals: &mut Signals,
) -> Result<(), String> {
    let node = tokio::select! {
        started = Node::start_with(config, postgres, internal_tls) => started.map_err(|error| error.to_string())?,
        signal = signals.next() => return stopped_early(signal),
    };
    if is_supervised {
        test_server::report_urls(&node.url(), node.http_url().as_deref(), node.postgres_url().as_deref());
    }
    let signal = signals.next().await;
    tracing::info!("{signal} received, stopping");
    tokio::select! {
        () = node.shutdown(SHUTDOWN_GRACE) => {}
        again = signals.next() => return Err(format!("{again} received again, stopped at once")),
    }
    tracing::info!("stopped");
    Ok(())
}

/// Handles a signal during start-up, when there is nothing to hand over.
fn stopped_early(signal: &str) -> Result<(), String> {
    tracing::info!("{signal} received while starting, stopped");
    Ok(())
}

/// Runs several nodes on one store, for development and tests.
async fn serve_many(
    nodes: u32,
    config: NodeConfig,
    postgres: Option<PostgresListen>,
    is_supervised: bool,
    signals: &mut Signals,
) -> Result<(), String> {
    let shared = match config.store {
        Some(_) => "all nodes end with this process",
        None => "all nodes end with this process, and all data with this disk",
    };
    tracing::warn!(
        "--nodes {nodes}: {nodes} NODES IN ONE PROCESS OVER ONE STORE. This is for development and tests only: {shared}"
    );
    let cluster = tokio::select! {
        started = TestCluster::builder().config(config).postgres(postgres).auto_init(true).nodes(nodes).start() => {
            started.map_err(|error| error.to_string())?
        }
        signal = signals.next() => return stopped_early(signal),
    };
    tracing::info!("clients connect to {}", cluster.url());
    if is_supervised {
        test_server::report_urls(&cluster.url(), None, cluster.postgres_url().as_deref());
    }
    let signal = signals.next().await;
    tracing::info!("{signal} received, stopping one node after the other");
    tokio::select! {
        () = cluster.shutdown() => {}
        again = signals.next() => return Err(format!("{again} received again, stopped at once")),
    }
    tracing::info!("all nodes have stopped");
    Ok(())
}
