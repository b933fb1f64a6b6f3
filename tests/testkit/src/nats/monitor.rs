//! Queries a NATS server's monitoring port, which needs no client credentials.

use crate::HANG_TIMEOUT;
use anyhow::{Context as _, Result, bail};
use serde_json::Value;
use std::{
    io::{Read as _, Write as _},
    net::{SocketAddr, TcpStream},
};

/// The monitoring port of one server. A paused server does not respond, so it must not be asked.
#[derive(Debug, Clone)]
pub(super) struct Monitor {
    name: String,
    address: SocketAddr,
}

/// The leaders as one server sees them.
#[derive(Debug, Default)]
pub(super) struct Leaders {
    /// The JetStream meta leader. A standalone server has none.
    pub meta: Option<String>,
    /// The leader of each stream that the server holds.
    pub streams: Vec<(String, Option<String>)>,
    /// The stream and the server of each replica that is not current, among the streams that this server leads.
    pub lagging: Vec<(String, String)>,
}

impl Monitor {
    pub(super) fn new(name: String, port: u16) -> Monitor {
        Monitor { name, address: ([127, 0, 0, 1], port).into() }
    }

    /// Returns an error with the reason unless the server is healthy and its replicas are up to date.
    pub(super) fn healthy(&self) -> Result<()> {
        let health = self.get("/healthz")?;
        match health.get("status").and_then(Value::as_str) {
            Some("ok") => Ok(()),
            _ => bail!("it says {health}"),
        }
    }

    pub(super) fn leaders(&self) -> Result<Leaders> {
        let answer = self.get("/jsz?accounts=1&streams=1")?;
        let name =
            |value: &Value| value["leader"].as_str().filter(|name| !name.is_empty()).map(str::to_owned);
        let mut leaders = Leaders { meta: name(&answer["meta_cluster"]), ..Leaders::default() };
        for account in answer["account_details"].as_array().into_iter().flatten() {
            for stream in account["stream_detail"].as_array().into_iter().flatten() {
                let of = stream["name"].as_str().unwrap_or_default().to_owned();
                // Only the leader has a Raft group's progress.
                if stream["cluster"]["leader"] == self.name.as_str() {
                    for replica in stream["cluster"]["replicas"].as_array().into_iter().flatten() {
                        if replica["current"] != true {
                            let server = replica["name"].as_str().unwrap_or_default().to_owned();
                            leaders.lagging.push((of.clone(), server));
                        }
                    }
                }
                leaders.streams.push((of, name(&stream["cluster"])));
            }
        }
        Ok(leaders)
    }

    /// Returns the body for any HTTP status, because it describes the problem.
    fn get(&self, path: &str) -> Result<Value> {
        let mut stream = TcpStream::connect_timeout(&self.address, HANG_TIMEOUT)?;
        stream.set_read_timeout(Some(HANG_TIMEOUT))?;
        stream.set_write_timeout(Some(HANG_TIMEOUT))?;
        stream.write_all(format!("GET {path} HTTP/1.0\r\nHost: {}\r\n\r\n", self.address).as_bytes())?;
        let mut answer = Vec::new();
        stream.read_to_end(&mut answer)?;
        let answer = String::from_utf8_lossy(&answer);
        let (_, body) = answer.split_once("\r\n\r\n").context("half an answer")?;
        Ok(serde_json::from_str(body)?)
    }
}
