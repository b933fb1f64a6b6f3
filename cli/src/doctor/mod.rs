//! `hstream doctor`: checks each step of a connection separately, and then shows the server's findings.

mod findings;
mod report;

pub(crate) use report::Severity;

use crate::access::{Access, HTTP_PORT, is_about_option, speaks_http, with_options};
use crate::show::Show;
use crate::text;
use anyhow::Result;
use chrono::Utc;
use hstreamdb::{Client, ErrorKind, Node, NodeState};
use report::Report;
use std::error::Error as StdError;
use std::net::SocketAddr;
use std::process::ExitCode;
use std::time::{Duration, Instant};
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;

/// Timeout for each step.
const STEP_TIMEOUT: Duration = Duration::from_secs(3);

/// Checks the addresses in the options, then those that the cluster advertises. It connects to nothing else, and sends
/// a token only as the options specify.
///
/// # Errors
/// An option is invalid.
pub(crate) async fn run(
    access: &Access,
    is_connection_only: bool,
    fail_on: Severity,
    show: Show,
) -> Result<ExitCode> {
    let _ = access.builder()?;
    let mut report = Report::default();
    let mut reached = false;
    for address in addresses(&access.service_url) {
        reached |= check_address(&address, &mut report).await;
    }
    if reached && let Some(client) = check_credentials(access, &mut report).await? {
        check_advertised_addresses(&client, &mut report).await;
        if !is_connection_only {
            findings::check(&client, &mut report).await;
        }
        let _ = client.close(STEP_TIMEOUT).await;
    }
    report.show(show, fail_on)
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
async fn check_address(address: &str, report: &mut Report) -> bool {
    let found = match timeout(STEP_TIMEOUT, lookup_host(address)).await {
        Ok(Ok(found)) => found.collect::<Vec<SocketAddr>>(),
        Ok(Err(error)) => {
            let advice = "check the spelling; test the name with `getent hosts NAME`; or use an IP address";
            report.problem("name", format!("{address} has no address: {error}"), advice);
            return false;
        }
        Err(_) => {
            report.problem(
                "name",
                format!("resolving {address} timed out"),
                "the system's name server does not answer",
            );
            return false;
        }
    };
    let shown: Vec<String> = found.iter().map(|found| found.ip().to_string()).collect();
    report.ok("name", format!("{address} is {}", shown.join(", ")));
    let begin = Instant::now();
    match connect(&found).await {
        Ok(()) => {
            report.ok("port", format!("{address} takes connections ({} ms)", begin.elapsed().as_millis()));
            true
        }
        Err((saw, advice)) => {
            report.problem("port", format!("{address}: {saw}"), advice);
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
async fn check_credentials(access: &Access, report: &mut Report) -> Result<Option<Client>> {
    let error = match join(access).await {
        Ok(client) => {
            report.ok("TLS", if access.is_secure() { "the certificate is trusted" } else { "not used" });
            report.ok("token", if access.token.is_some() { "accepted" } else { "none is needed" });
            return Ok(Some(client));
        }
        Err(error) if is_about_option(&error) => return Err(with_options(error).into()),
        Err(error) => error,
    };
    let text = whole_text(&error);
    if error.kind() == ErrorKind::Unauthenticated && !speaks_http(&error) {
        report.ok("TLS", if access.is_secure() { "the certificate is trusted" } else { "not used" });
        let (saw, advice) = match access.token {
            None => ("the server requires a token", "give it with --token or HSTREAM_TOKEN"),
            Some(_) => (
                "the server does not know the token",
                "compare it with the tokens of the server's configuration",
            ),
        };
        report.problem("token", saw, advice);
        return Ok(None);
    }
    if speaks_http(&error) {
        report.problem("server", "a web server answers", HTTP_PORT);
    } else if error.http_status().is_some() {
        report.problem("gateway", text, "check that the nodes run, and read the gateway's error log");
    } else if let Some(advice) = certificate_advice(&text) {
        report.problem("TLS", text, advice);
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
        report.problem("TLS", saw, advice);
    } else {
        report.problem(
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

/// Checks the advertised addresses, all of which the client must be able to reach.
async fn check_advertised_addresses(client: &Client, report: &mut Report) {
    let nodes = match client.describe_cluster().await {
        Ok(description) => description.nodes,
        Err(error) => {
            report.problem(
                "cluster",
                error.to_string(),
                "the node answers, but does not know its cluster yet",
            );
            return;
        }
    };
    for node in nodes {
        let name = format!("node {} at {}", node.id, node.address);
        if node.state != NodeState::Running {
            report.node_problem(node.id, format!("{name} is {}", node.state.name()), advice_for(&node));
            continue;
        }
        let found = timeout(STEP_TIMEOUT, lookup_host(node.address.to_string())).await;
        let reached = match found {
            Ok(Ok(found)) => connect(&found.collect::<Vec<_>>()).await.map_err(|(saw, _)| saw),
            Ok(Err(error)) => Err(error.to_string()),
            Err(_) => Err("its name has no address".to_owned()),
        };
        match reached {
            Ok(()) => report.ok("advertised address", name),
            Err(saw) => report.problem(
                "advertised address",
                format!("{name}: {saw}"),
                "the cluster sends clients to this address: start the server with an --advertised-address that is reachable from here, or set host_mapping in the client",
            ),
        }
    }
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
