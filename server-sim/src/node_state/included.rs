//! Decides which hosts and files the included connectors of a node may reach.

use super::config::NodeConfig;
use crate::io::Registry;
use std::net::IpAddr;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Component, Path, PathBuf};

impl NodeConfig {
    /// Returns the registered programs together with the included connectors, and logs the limits of these.
    pub(crate) fn all_connectors(&self) -> Registry {
        let (hosts, reach) = self.allowed_hosts();
        let exports = self.export_path().unwrap_or_else(|why| {
            tracing::warn!("{why}");
            None
        });
        match &exports {
            Some(path) => tracing::info!(
                "included connectors may connect to {reach}, and write below {}",
                path.display()
            ),
            None => tracing::info!(
                "included connectors may connect to {reach}, and write no files without --io-export-path"
            ),
        }
        let mut registry = self.connectors.clone();
        registry.include(&hosts, exports.as_deref());
        if self.exports_beside_store().is_some() {
            registry.share_store_volume();
        }
        registry
    }

    /// Returns the allowed hosts, and a phrase that describes them and gives the reason.
    fn allowed_hosts(&self) -> (Vec<String>, String) {
        match (&self.connectors.allowed_hosts, self.outside_address()) {
            (Some(hosts), _) if hosts.is_empty() => (Vec::new(), "no host (--io-allowed-hosts)".to_owned()),
            (Some(hosts), _) => (hosts.clone(), format!("{} (--io-allowed-hosts)", hosts.join(", "))),
            (None, Some(address)) => (
                Vec::new(),
                format!("no host without --io-allowed-hosts, because the server is reachable at {address}"),
            ),
            (None, None) => {
                (vec!["*".to_owned()], "any host, because the server listens only on loopback".to_owned())
            }
        }
    }

    /// Returns an address beyond loopback that the node binds or is known by. The internal port and the extra listeners
    /// bind the address of the main listener. An advertised name or an HTTP host name indicates a proxy or a tunnel.
    fn outside_address(&self) -> Option<String> {
        let bound = [self.bind_address].into_iter().chain(self.http.iter().map(|http| http.address.ip()));
        let named =
            self.advertised_address.iter().chain(&self.cluster.gossip_address).chain(&self.http_hosts);
        let named = named.chain(self.extra_listeners.iter().map(|extra| &extra.host));
        bound.map(|address| address.to_string()).chain(named.cloned()).find(|host| !is_loopback(host))
    }

    /// Returns the export directory, if it is on the volume of the embedded store. Neither needs to exist yet.
    pub(crate) fn exports_beside_store(&self) -> Option<PathBuf> {
        let device =
            |path: &Path| Some(resolved(path)?.ancestors().find_map(|one| one.metadata().ok())?.dev());
        self.export_path()
            .ok()?
            .filter(|exports| self.store.is_none() && device(exports) == device(&self.data_dir))
    }

    /// Returns the absolute export directory. A node with a shared store has none by default.
    ///
    /// # Errors
    /// A sentence, if exports could overwrite the server's own files.
    pub(crate) fn export_path(&self) -> Result<Option<PathBuf>, String> {
        let data_dir = self.store.is_none().then(|| self.data_dir.clone());
        let default = || data_dir.as_ref().map(|data_dir| data_dir.join("exports"));
        let Some(given) = self.connectors.export_path.clone().or_else(default) else { return Ok(None) };
        let refused =
            |why: &str| format!("--io-export-path: {} {why}; choose a directory of its own", given.display());
        let exports = resolved(&given).filter(|path| path.to_str().is_some());
        let exports = exports.ok_or_else(|| refused("is not a usable path"))?;
        for (own, what) in [
            (data_dir, "the data directory"),
            (Some(self.tasks_path()), "the working files of connectors"),
            (self.connectors.included_folder(), "the server's programs"),
            (self.tls.as_ref().map(|tls| tls.key.clone()), "the TLS key"),
        ] {
            if own.and_then(|own| resolved(&own)).is_some_and(|own| own.starts_with(&exports)) {
                return Err(refused(&format!("contains {what}")));
            }
        }
        Ok(Some(exports))
    }
}

/// Other names are not looked up, because their addresses may change.
fn is_loopback(host: &str) -> bool {
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    address.map_or_else(
        |_| host.eq_ignore_ascii_case("localhost"),
        |address| address.to_canonical().is_loopback(),
    )
}

/// Returns an absolute path without `..` and symbolic links. The path need not exist.
fn resolved(path: &Path) -> Option<PathBuf> {
    let mut resolved = PathBuf::new();
    for part in std::path::absolute(path).ok()?.components() {
        if part == Component::ParentDir {
            resolved.pop();
        } else {
            resolved.push(part);
            resolved = resolved.canonicalize().unwrap_or(resolved);
        }
    }
    Some(resolved)
}

#[cfg(test)]
mod tests {
    use crate::config::Arguments;
    use crate::node_state::config::NodeConfig;
    use clap::Parser as _;

    fn config(flags: &str) -> Result<NodeConfig, String> {
        let words = ["hstream-server", "--insecure=true"].into_iter().chain(flags.split_whitespace());
        Ok(Arguments::try_parse_from(words).map_err(|error| error.to_string())?.settle()?.node)
    }

    #[test]
    fn any_address_beyond_loopback_closes_all_hosts_by_default() {
        for (flags, hosts) in [
            ("", "*"),
            ("--bind-address ::1 --http-address 127.0.0.2 --advertised-address localhost", "*"),
            ("--bind-address 0.0.0.0", ""),
            ("--bind-address ::", ""),
            ("--http-address 192.0.2.1", ""),
            ("--http-address 192.0.2.1 --http-port none", "*"),
            ("--http-host console.test", ""),
            ("--advertised-address node.test", ""),
            ("--advertised-address localhost.test", ""),
            ("--advertised-listeners a:hstream://a.test:7003", ""),
            ("--seed-nodes 127.0.0.1 --gossip-address 192.0.2.1", ""),
            ("--bind-address 0.0.0.0 --io-allowed-hosts db.test:5432,s3.test", "db.test:5432,s3.test"),
            ("--bind-address 0.0.0.0 --io-allowed-hosts *", "*"),
            ("--io-allowed-hosts none", ""),
        ] {
            assert_eq!(config(flags).unwrap().allowed_hosts().0.join(","), hosts, "{flags}");
        }
    }

    #[test]
    fn the_export_directory_never_contains_the_files_of_the_server() {
        let folder = tempfile::tempdir().unwrap();
        let root = folder.path().canonicalize().unwrap();
        std::os::unix::fs::symlink(&root, root.join("link")).unwrap();
        let exports = |flags: &str| config(&flags.replace("ROOT", root.to_str().unwrap()))?.export_path();
        assert_eq!(exports("--data-dir ROOT/data"), Ok(Some(root.join("data/exports"))));
        assert_eq!(
            exports("--data-dir ROOT/data --io-export-path ROOT/link/out"),
            Ok(Some(root.join("out")))
        );
        assert_eq!(exports("--store nats://127.0.0.1"), Ok(None));
        for path in ["ROOT", "ROOT/data", "ROOT/data/io", "ROOT/link", "ROOT/out/..", "/"] {
            let refused = exports(&format!("--data-dir ROOT/data --io-export-path {path}")).unwrap_err();
            assert!(
                refused.contains("--io-export-path") && refused.contains("contains the"),
                "{path}: {refused}"
            );
        }
    }
}
