//! The operator's restrictions, passed as options before the command.
//!
//! They limit where this program writes on the server's disk and, optionally, which hosts it
//! connects to.

use crate::failure::{Failure, Result};
use clap::Args;
use std::{
    fmt,
    net::IpAddr,
    path::{Component, Path, PathBuf},
    str::FromStr,
};

/// Airbyte runtimes set this variable for each run. They remove the working directory afterwards.
const RUNTIME: &str = "AIRBYTE_STAGING_DIRECTORY";

#[derive(Debug, Default, Args)]
pub struct Permissions {
    /// The folder in which SQLite databases and JSON lines may be written; without it, only
    /// PostgreSQL is available
    #[arg(long, value_name = "FOLDER")]
    pub files: Option<PathBuf>,
    /// The allowed PostgreSQL servers: HOST, HOST:PORT, the folder of a Unix socket, or * for every
    /// host; by default every host, but no Unix socket
    #[arg(long, value_name = "HOST,...", value_delimiter = ',')]
    pub hosts: Option<Vec<AllowedHost>>,
}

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

    fn from_str(text: &str) -> std::result::Result<Self, String> {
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
    fn is(&self, host: &str, port: u16) -> bool {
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

impl Permissions {
    /// Checks that this program may connect to a PostgreSQL server.
    ///
    /// Unix sockets always need explicit permission, because PostgreSQL may authenticate the
    /// server's operating system user over them without a password.
    ///
    /// # Errors
    /// The operator has not allowed the server.
    pub fn server(&self, host: &str, port: u16) -> Result<()> {
        match &self.hosts {
            None if host.starts_with('/') => Err(Failure::config(
                "\"host\" names a Unix socket, which the operator of this destination has to allow with --hosts FOLDER",
            )),
            Some(allowed) if !allowed.iter().any(|allowed| allowed.is(host, port)) => {
                let allowed: Vec<String> = allowed.iter().map(ToString::to_string).collect();
                Err(Failure::config(format!(
                    "the operator of this destination allows only these servers: {}",
                    allowed.join(", ")
                )))
            }
            _ => Ok(()),
        }
    }

    /// Resolves `path` inside the operator's folder. With `is_folder`, the folder itself is valid,
    /// too.
    ///
    /// # Errors
    /// The path escapes the folder, no folder is configured, or the folder would be removed with
    /// the run.
    pub fn file(&self, path: &str, is_folder: bool) -> Result<PathBuf> {
        let Some(files) = &self.files else {
            return Err(Failure::config(
                "this destination may write no files here: its operator has to start it with --files FOLDER",
            ));
        };
        if files.is_relative() && std::env::var_os(RUNTIME).is_some() {
            return Err(Failure::config(format!(
                "the operator has to write --files {} as an absolute path: it would be a part of the folder of this run, which is removed after it",
                files.display()
            )));
        }
        let path = Path::new(path);
        let path = path.strip_prefix(files).unwrap_or(path);
        let inside = path.components().all(|part| matches!(part, Component::Normal(_) | Component::CurDir));
        let names_file = path.components().any(|part| matches!(part, Component::Normal(_)));
        if !inside || path.as_os_str().as_encoded_bytes().contains(&0) || !(is_folder || names_file) {
            return Err(Failure::config(
                "\"path\" must name a place below the folder that the operator has given with --files, without ..",
            ));
        }
        Ok(files.join(path))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn allowing(hosts: &str) -> Permissions {
        let hosts = hosts.split(',').map(|host| host.parse().unwrap()).collect();
        Permissions { hosts: Some(hosts), ..Permissions::default() }
    }

    #[test]
    fn only_allowed_hosts_are_accepted() {
        let named = allowing("db.example.com,10.0.0.5:5433,[::1]:5432,fe80::1,/run/postgresql");
        for (host, port, allowed) in [
            ("db.example.com", 5432, true),
            ("DB.Example.com.", 1, true),
            ("other.example.com", 5432, false),
            ("db.example.com.evil.example", 5432, false),
            ("10.0.0.5", 5433, true),
            ("::ffff:10.0.0.5", 5433, true),
            ("10.0.0.5", 5432, false),
            ("0:0:0:0:0:0:0:1", 5432, true),
            ("::1", 5433, false),
            ("FE80::1", 9, true),
            ("/run/postgresql/", 5432, true),
            ("/run/postgresql/..", 5432, false),
            ("/tmp", 5432, false),
            ("*", 5432, false),
        ] {
            assert_eq!(named.server(host, port).is_ok(), allowed, "{host}:{port}");
        }
        let refused = named.server("elsewhere", 5432).unwrap_err();
        let all = "db.example.com, 10.0.0.5:5433, [::1]:5432, fe80::1, /run/postgresql";
        assert!(refused.message.ends_with(all), "{refused}");
    }

    #[test]
    fn unix_sockets_need_explicit_permission() {
        for (permissions, any_host, socket) in [
            (Permissions::default(), true, false),
            (allowing("*"), true, false),
            (allowing("*,/tmp"), true, true),
            (allowing("/tmp"), false, true),
        ] {
            assert_eq!(permissions.server("db", 5432).is_ok(), any_host, "{permissions:?}");
            assert_eq!(permissions.server("/tmp", 5432).is_ok(), socket, "{permissions:?}");
        }
    }

    #[test]
    fn malformed_allowed_hosts_are_refused() {
        for text in ["", "db:", "db:0", "db:70000", "db:x", "*.example.com", ":5432", "[]", "a b"] {
            assert!(text.parse::<AllowedHost>().is_err(), "{text:?}");
        }
    }

    #[test]
    fn file_paths_are_confined_to_the_allowed_folder() {
        let permissions = Permissions { files: Some("/exports".into()), ..Permissions::default() };
        let file = |path: &str| permissions.file(path, false).ok();
        assert_eq!(file("a/b.db"), Some("/exports/a/b.db".into()));
        assert_eq!(file("/exports/b.db"), Some("/exports/b.db".into()));
        for path in ["../b.db", "a/../../b.db", "/etc/b.db", "", ".", "/exports", "a\0b"] {
            assert_eq!(file(path), None, "{path:?}");
        }
        assert_eq!(permissions.file("", true).unwrap(), Path::new("/exports"));
        let failure = Permissions::default().file("a", false).unwrap_err();
        assert!(failure.message.contains("--files FOLDER"), "{failure}");
    }
}
