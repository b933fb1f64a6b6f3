//! The entries of a list of allowed hosts. The server validates the operator's list, and the connector programs enforce
//! it.
#![forbid(unsafe_code)]

use std::fmt;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::str::FromStr;

/// A server that the operator has named.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AllowedHost {
    /// Every name and address, but no socket.
    Any,
    /// The folder of a Unix socket.
    Socket(PathBuf),
    /// A name or an address, optionally limited to one port.
    Host(String, Option<u16>),
}

impl FromStr for AllowedHost {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim();
        if text == "*" {
            return Ok(AllowedHost::Any);
        }
        if text.starts_with('/') {
            return Ok(AllowedHost::Socket(text.into()));
        }
        let (host, port) = match text.rsplit_once(':') {
            // The last part of an IPv6 address is not a port.
            Some((host, port)) if text.parse::<IpAddr>().is_err() && !text.ends_with(']') => {
                let port = port.parse::<u16>().ok().filter(|port| *port > 0);
                (host, Some(port.ok_or("a number from 1 to 65535 is expected after the colon")?))
            }
            _ => (text, None),
        };
        let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
        if host.is_empty() || host.contains(['*', '/', ' ']) {
            return Err("a name, an address, the folder of a Unix socket or * is expected".to_owned());
        }
        Ok(AllowedHost::Host(comparable(host), port))
    }
}

impl fmt::Display for AllowedHost {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            AllowedHost::Any => formatter.write_str("*"),
            AllowedHost::Socket(folder) => write!(formatter, "{}", folder.display()),
            AllowedHost::Host(host, None) => formatter.write_str(host),
            AllowedHost::Host(host, Some(port)) if host.contains(':') => write!(formatter, "[{host}]:{port}"),
            AllowedHost::Host(host, Some(port)) => write!(formatter, "{host}:{port}"),
        }
    }
}

/// Normalises a host name or address for comparison.
fn comparable(host: &str) -> String {
    host.parse::<IpAddr>().map_or_else(
        |_| host.strip_suffix('.').unwrap_or(host).to_ascii_lowercase(),
        |address| address.to_canonical().to_string(),
    )
}

impl AllowedHost {
    /// Returns whether this entry covers a server. A `host` that starts with `/` is a Unix socket.
    pub fn allows(&self, host: &str, port: u16) -> bool {
        match self {
            _ if host.starts_with('/') => {
                matches!(self, AllowedHost::Socket(folder) if folder == Path::new(host))
            }
            AllowedHost::Any => true,
            AllowedHost::Socket(_) => false,
            AllowedHost::Host(name, only) => {
                *name == comparable(host) && only.is_none_or(|only| only == port)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn malformed_allowed_hosts_are_refused() {
        for text in ["", "db:", "db:0", "db:70000", "db:x", "*.example.com", ":5432", "[]", "a b"] {
            assert!(text.parse::<AllowedHost>().is_err(), "{text:?}");
        }
    }
}
