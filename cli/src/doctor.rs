//! `hstream doctor`: checks each step of a connection separately, and then asks the nodes for their problems.

use crate::access::{Access, HTTP_PORT, http_status, is_about_option, speaks_http, with_options};
use crate::node_problems::{self, NodeProblem};
use crate::show::Show;
use crate::stopped_work::{self, StoppedWork};
use crate::table::table;
use crate::text::{self, plain};
use anyhow::Result;
use chrono::Utc;
use hstreamdb::{Client, ErrorKind, Node, NodeState};
use serde_json::{Value as Json, json};
use std::error::Error as StdError;
use std::net::SocketAddr;
use std::process::ExitCode;
use std::time::{Duration, Instant};
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;

/// Timeout for each step.
const STEP_TIMEOUT: Duration = Duration::from_secs(3);

/// The result of one step.
struct Finding {
    step: String,
    is_ok: bool,
    saw: String,
    /// The suggested fix. A step that is ok and has one is a warning, which does not change the exit code.
    advice: String,
}

#[derive(Default)]
struct Findings(Vec<Finding>);

impl Findings {
    fn ok(&mut self, step: &str, saw: impl Into<String>) {
        self.0.push(Finding { step: step.to_owned(), is_ok: true, saw: saw.into(), advice: String::new() });
    }

    fn warning(&mut self, step: &str, saw: String, advice: &str) {
        self.0.push(Finding { step: step.to_owned(), is_ok: true, saw, advice: advice.to_owned() });
    }

    fn problem(&mut self, step: &str, saw: impl Into<String>, advice: impl Into<String>) {
        self.0.push(Finding { step: step.to_owned(), is_ok: false, saw: saw.into(), advice: advice.into() });
    }

    fn show(self, show: Show) -> Result<ExitCode> {
        let is_well = self.0.iter().all(|finding| finding.is_ok);
        let json: Vec<Json> = self
            .0
            .iter()
            .map(|found| json!({"step": found.step, "ok": found.is_ok, "saw": found.saw, "advice": found.advice}))
            .collect();
        show.either(json, || {
            let word = |found: &Finding| match (found.is_ok, found.advice.is_empty()) {
                (true, true) => "ok",
                (true, false) => "WARNING",
                (false, _) => "PROBLEM",
            };
            let rows = self.0.iter().map(|found| {
                [plain(&found.step), word(found).to_owned(), plain(&found.saw), plain(&found.advice)]
            });
            table(["Step", "Result", "Seen", "What to do"], rows)
        })?;
        Ok(if is_well { ExitCode::SUCCESS } else { ExitCode::FAILURE })
    }
}

/// Checks the addresses in the options, then those that the cluster advertises. It connects to nothing else, and sends
/// a token only as the options specify.
///
/// # Errors
/// An option is invalid.
pub(crate) async fn run(access: &Access, is_connection_only: bool, show: Show) -> Result<ExitCode> {
    let _ = access.builder()?;
    let mut findings = Findings::default();
    let mut reached = false;
    for address in addresses(&access.service_url) {
        reached |= check_address(&address, &mut findings).await;
    }
    if reached && let Some(client) = check_credentials(access, &mut findings).await? {
        let nodes = check_advertised_addresses(&client, &mut findings).await;
        if !is_connection_only {
            for NodeProblem { node, resource, notice, advice } in
                node_problems::of_nodes(&client, &nodes).await
            {
                findings.problem(&resource, format!("node {node}: {notice}"), advice);
            }
            check_retention(&client, &mut findings).await;
            check_work(&client, &mut findings).await;
        }
        let _ = client.close(STEP_TIMEOUT).await;
    }
    findings.show(show)
}

/// Warns of stopped queries and failed connectors. A full table is a problem, like a full disk.
async fn check_work(client: &Client, findings: &mut Findings) {
    let unknown = "stopped queries and connectors are unknown: try again when the store is reachable";
    let stopped = match timeout(STEP_TIMEOUT, stopped_work::find(client)).await {
        Ok(Ok(stopped)) => stopped,
        Ok(Err(error)) if matches!(error.kind(), ErrorKind::Unimplemented | ErrorKind::PermissionDenied) => {
            return;
        }
        Ok(Err(error)) => return findings.warning("queries", error.to_string(), unknown),
        Err(_) => return findings.warning("queries", "the check timed out".to_owned(), unknown),
    };
    for StoppedWork { kind, notice, advice, refuses_writes } in stopped {
        match refuses_writes {
            true => findings.problem(kind, notice, advice),
            false => findings.warning(kind, notice, &advice),
        }
    }
}

/// Warns of lost records, and of holds that need attention.
async fn check_retention(client: &Client, findings: &mut Findings) {
    let unknown = "lost records and holds are unknown: try again when the store is reachable";
    let report = match timeout(STEP_TIMEOUT, client.check_retention()).await {
        Ok(Ok(report)) => report,
        Ok(Err(error)) if matches!(error.kind(), ErrorKind::Unimplemented | ErrorKind::PermissionDenied) => {
            return;
        }
        Ok(Err(error)) => return findings.warning("retention", error.to_string(), unknown),
        Err(_) => return findings.warning("retention", "the check timed out".to_owned(), unknown),
    };
    for hold in report.holds {
        let advice = match hold.held_bytes_above_limit {
            0 => "keep the holders running, so that they read these records in time",
            _ => "resume or speed up the holders, end their holds, or raise the limit",
        };
        findings.warning("holds", format!("stream {}: {}", hold.stream, hold.text), advice);
    }
    for loss in report.losses {
        let bound = if loss.is_lower_bound { "at least " } else { "" };
        let records = text::records(loss.removed_unread_records);
        let saw = format!("{} {} has lost {bound}{records} to retention or a trim", loss.kind, loss.name);
        findings.warning(
            "lost records",
            saw,
            "its results lack them; a hold or a longer retention prevents further losses",
        );
    }
}

/// `host:port` of each node in a URL.
fn addresses(url: &str) -> Vec<String> {
    let hosts = url.split_once("://").map_or(url, |(_, hosts)| hosts).trim_end_matches('/');
    let with_port = |host: &str| match host.rsplit_once(':') {
        Some((_, port)) if !port.is_empty() && port.bytes().all(|byte| byte.is_ascii_digit()) => {
            host.to_owned()
        }
        _ => format!("{host}:6570"),
    };
    hosts.split(',').map(str::trim).filter(|host| !host.is_empty()).map(with_port).collect()
}

/// Checks name resolution and the TCP connection.
async fn check_address(address: &str, findings: &mut Findings) -> bool {
    let found = match timeout(STEP_TIMEOUT, lookup_host(address)).await {
        Ok(Ok(found)) => found.collect::<Vec<SocketAddr>>(),
        Ok(Err(error)) => {
            let advice = "check the spelling; test the name with `getent hosts NAME`; or use an IP address";
            findings.problem("name", format!("{address} has no address: {error}"), advice);
            return false;
        }
        Err(_) => {
            findings.problem(
                "name",
                format!("resolving {address} timed out"),
                "the system's name server does not answer",
            );
            return false;
        }
    };
    let shown: Vec<String> = found.iter().map(|found| found.ip().to_string()).collect();
    findings.ok("name", format!("{address} is {}", shown.join(", ")));
    let begin = Instant::now();
    match connect(&found).await {
        Ok(()) => {
            findings.ok("port", format!("{address} takes connections ({} ms)", begin.elapsed().as_millis()));
            true
        }
        Err((saw, advice)) => {
            findings.problem("port", format!("{address}: {saw}"), advice);
            false
        }
    }
}

/// Tries to connect to any of the addresses. The error is the reason and the advice.
async fn connect(addresses: &[SocketAddr]) -> Result<(), (String, &'static str)> {
    match timeout(STEP_TIMEOUT, TcpStream::connect(addresses)).await {
        Ok(Ok(_)) => Ok(()),
        Ok(Err(error)) if error.kind() == std::io::ErrorKind::ConnectionRefused => Err((
            error.to_string(),
            "no server listens there: start it, or use the port of its log line \"Server is started on port\"",
        )),
        Ok(Err(error)) => Err((error.to_string(), "this address is not reachable from here")),
        Err(_) => Err((
            format!("no answer within {} s", STEP_TIMEOUT.as_secs()),
            "a firewall drops the connection, or the address is that of another machine",
        )),
    }
}

/// Checks TLS and the token.
///
/// # Errors
/// A file or an option value is invalid.
async fn check_credentials(access: &Access, findings: &mut Findings) -> Result<Option<Client>> {
    let error = match join(access).await {
        Ok(client) => {
            findings.ok("TLS", if access.is_secure() { "the certificate is trusted" } else { "not used" });
            findings.ok("token", if access.token.is_some() { "accepted" } else { "none is needed" });
            return Ok(Some(client));
        }
        Err(error) if is_about_option(&error) => return Err(with_options(error).into()),
        Err(error) => error,
    };
    let text = whole_text(&error);
    if error.kind() == ErrorKind::Unauthenticated && !speaks_http(&text) {
        findings.ok("TLS", if access.is_secure() { "the certificate is trusted" } else { "not used" });
        let (saw, advice) = match access.token {
            None => ("the server requires a token", "give it with --token or HSTREAM_TOKEN"),
            Some(_) => (
                "the server does not know the token",
                "compare it with the tokens of the server's configuration",
            ),
        };
        findings.problem("token", saw, advice);
        return Ok(None);
    }
    if speaks_http(&text) {
        findings.problem("server", "a web server answers", HTTP_PORT);
    } else if http_status(&text).is_some() {
        findings.problem("gateway", text, "check that the nodes run, and read the gateway's error log");
    } else if let Some(advice) = certificate_advice(&text) {
        findings.problem("TLS", text, advice);
    } else if has_tls_mismatch(access).await {
        let (saw, advice) = match access.is_secure() {
            true => {
                ("the server does not speak TLS", "leave out --tls-ca and write hstream:// for hstreams://")
            }
            false => (
                "the server speaks TLS",
                "name its authority with --tls-ca, or write hstreams:// if the system trusts it",
            ),
        };
        findings.problem("TLS", saw, advice);
    } else {
        findings.problem(
            "server",
            text,
            "something listens there, but it does not answer as an HStreamDB server; its log may say why",
        );
    }
    Ok(None)
}

async fn join(access: &Access) -> hstreamdb::Result<Client> {
    let builder = access.builder().map_err(|error| {
        hstreamdb::Error::new(ErrorKind::InvalidArgument, "connect").with_message(format!("{error:#}"))
    })?;
    builder.connect_timeout(STEP_TIMEOUT)?.connect().await
}

/// Whether connecting works with the opposite TLS setting. The token is not sent.
async fn has_tls_mismatch(access: &Access) -> bool {
    let hosts = access.service_url.split_once("://").map_or(access.service_url.as_str(), |(_, hosts)| hosts);
    let scheme = if access.is_secure() { "hstream" } else { "hstreams" };
    let other = Access { service_url: format!("{scheme}://{hosts}"), ..Access::default() };
    match join(&other).await {
        Ok(_) => true,
        Err(error) => {
            error.kind() == ErrorKind::Unauthenticated || certificate_advice(&whole_text(&error)).is_some()
        }
    }
}

fn whole_text(error: &hstreamdb::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        let cause_text = text::cause(cause);
        if !text.contains(&cause_text) {
            text = format!("{text}: {cause_text}");
        }
        source = cause.source();
    }
    text
}

/// Advice for a rejected certificate, or `None` for any other error.
fn certificate_advice(text: &str) -> Option<String> {
    let lower = text.to_lowercase();
    let has = |words: &[&str]| words.iter().any(|word| lower.contains(word));
    if has(&["notvalidyet", "not valid yet", "expired"]) {
        let now = Utc::now().format("%Y-%m-%d %H:%M:%S UTC");
        return Some(format!(
            "this machine's clock says {now}: set it if that is wrong, otherwise renew the certificate"
        ));
    }
    if has(&["unknownissuer", "unknown issuer", "unknownca", "unknown ca", "badsignature"]) {
        return Some(
            "its authority is not trusted: name the PEM file of the authority with --tls-ca".to_owned(),
        );
    }
    if has(&["notvalidforname", "not valid for name"]) {
        return Some("connect by a name that is in the certificate, or add this one to it".to_owned());
    }
    if has(&["certificaterequired", "certificate required"]) {
        return Some("the server requires a client certificate: use --tls-cert and --tls-key".to_owned());
    }
    has(&["invalid peer certificate", "invalidcertificate"])
        .then(|| "the certificate of the server cannot be used".to_owned())
}

/// Advice for a node that is not serving.
fn advice_for(node: &Node) -> String {
    match node.state {
        NodeState::Starting => {
            "its log says why it is waiting; a new cluster with several seeds needs `hstream init`".into()
        }
        NodeState::Dead => format!(
            "start it again; if it does not come back, `hstream node forget {}` takes it out of the list",
            node.id
        ),
        _ => {
            "unless its release is too old, it is about to stop or does not reach its store: `/readyz` on its HTTP port and its log say why"
                .into()
        }
    }
}

/// Checks the advertised addresses, all of which the client must be able to reach. Returns the nodes to ask for
/// their problems.
async fn check_advertised_addresses(client: &Client, findings: &mut Findings) -> Vec<Node> {
    let nodes = match client.describe_cluster().await {
        Ok(description) => description.nodes,
        Err(error) => {
            findings.problem(
                "cluster",
                error.to_string(),
                "the node answers, but does not know its cluster yet",
            );
            return Vec::new();
        }
    };
    let mut to_ask = Vec::new();
    for node in nodes {
        let name = format!("node {} at {}", node.id, node.address);
        if node.state != NodeState::Running {
            findings.problem("cluster", format!("{name} is {}", node.state.name()), advice_for(&node));
            // A node whose store is full loses its lease, and can still report the cause.
            to_ask.push(node);
            continue;
        }
        let found = timeout(STEP_TIMEOUT, lookup_host(node.address.to_string())).await;
        let reached = match found {
            Ok(Ok(found)) => connect(&found.collect::<Vec<_>>()).await.map_err(|(saw, _)| saw),
            Ok(Err(error)) => Err(error.to_string()),
            Err(_) => Err("its name has no address".to_owned()),
        };
        match reached {
            Ok(()) => {
                findings.ok("advertised address", name);
                to_ask.push(node);
            }
            Err(saw) => findings.problem(
                "advertised address",
                format!("{name}: {saw}"),
                "the cluster sends clients to this address: start the server with an --advertised-address that is reachable from here, or set host_mapping in the client",
            ),
        }
    }
    to_ask
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn url_yields_every_address_with_default_ports() {
        assert_eq!(addresses("hstream://a,b:7000, [::1]:1/"), ["a:6570", "b:7000", "[::1]:1"]);
        assert_eq!(addresses("hstreams://[::1]"), ["[::1]:6570"]);
    }

    #[test]
    fn only_certificate_errors_get_certificate_advice() {
        for (text, says) in [
            ("invalid peer certificate: UnknownIssuer", "--tls-ca"),
            ("invalid peer certificate: certificate expired: verification time 1", "clock"),
            ("invalid peer certificate: certificate not valid for name \"a\"", "by a name"),
        ] {
            assert!(certificate_advice(text).unwrap().contains(says), "{text}");
        }
        assert_eq!(certificate_advice("connection refused"), None);
    }
}
