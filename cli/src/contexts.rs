//! `hstream context`: saves connection settings under a name.

use crate::access::Access;
use crate::show::Show;
use crate::table::table;
use anyhow::{Context as _, Result, bail};
use clap::Subcommand;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{ErrorKind, Write as _};
use std::path::PathBuf;
use std::process::ExitCode;

#[derive(Debug, Subcommand)]
pub(crate) enum Contexts {
    /// Save the address, token and TLS files as a context: `context add prod --service-url hstreams://db1`
    Add {
        /// Name of the context
        name: String,
    },
    /// List contexts, without their tokens
    List,
    /// Select the context to use when no address or --context is given
    Use {
        /// Name of the context
        name: String,
    },
    /// Delete a context
    Delete {
        /// Name of the context
        name: String,
    },
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct ContextFile {
    current: Option<String>,
    contexts: BTreeMap<String, Access>,
}

impl Contexts {
    /// Runs the subcommand. `given` returns the connection options to save.
    ///
    /// # Errors
    /// `given` failed, the context does not exist, or the file cannot be read or written.
    pub(crate) fn run(&self, given: impl FnOnce() -> Result<Access>, show: Show) -> Result<ExitCode> {
        let mut kept = ContextFile::read()?;
        match self {
            Contexts::List => return kept.show(show),
            Contexts::Add { name } => {
                kept.contexts.insert(name.clone(), given()?);
                kept.current.get_or_insert_with(|| name.clone());
            }
            Contexts::Use { name } => {
                kept.find(name)?;
                kept.current = Some(name.clone());
            }
            Contexts::Delete { name } => {
                kept.find(name)?;
                kept.contexts.remove(name);
                kept.current = kept.current.filter(|current| current != name);
            }
        }
        kept.write()?;
        show.either(json!({"current": kept.current}), || "Done.".to_owned())
    }
}

/// # Errors
/// The context does not exist, or the file cannot be read.
pub(crate) fn find(name: &str) -> Result<Access> {
    ContextFile::read()?.usable(name)
}

/// The context named by HSTREAM_CONTEXT, or else the selected one.
///
/// # Errors
/// As for [`find`].
pub(crate) fn current() -> Result<Option<Access>> {
    let kept = ContextFile::read()?;
    let named = std::env::var("HSTREAM_CONTEXT").ok().filter(|name| !name.is_empty());
    named.or_else(|| kept.current.clone()).map(|name| kept.usable(&name)).transpose()
}

/// HSTREAM_CONFIG, or hstream/contexts.json in the user's configuration directory. `None` without a home directory.
fn path() -> Option<PathBuf> {
    let folder = |name: &str| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    folder("HSTREAM_CONFIG").or_else(|| {
        let settings = folder("XDG_CONFIG_HOME")
            .or_else(|| folder("APPDATA"))
            .or_else(|| folder("HOME").map(|home| home.join(".config")))?;
        Some(settings.join("hstream").join("contexts.json"))
    })
}

impl ContextFile {
    fn read() -> Result<ContextFile> {
        let Some(path) = path() else {
            return Ok(ContextFile::default());
        };
        let text = match fs::read_to_string(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(ContextFile::default()),
            text => text.with_context(|| format!("cannot read {}", path.display()))?,
        };
        serde_json::from_str(&text)
            .with_context(|| format!("{} is not a valid contexts file", path.display()))
    }

    /// Writes the file so that only its owner can read it, because it contains tokens.
    fn write(&self) -> Result<()> {
        let path = path().context("cannot find a configuration directory; set HSTREAM_CONFIG to a file")?;
        let new = path.with_extension("new");
        let written = || {
            if let Some(folder) = path.parent() {
                fs::create_dir_all(folder)?;
            }
            let mut options = File::options();
            options.write(true).create(true).truncate(true);
            #[cfg(unix)]
            std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
            let mut file = options.open(&new)?;
            file.write_all(serde_json::to_string_pretty(self)?.as_bytes())?;
            file.sync_all()?;
            fs::rename(&new, &path)
        };
        written().with_context(|| format!("cannot write {}", path.display()))
    }

    fn find(&self, name: &str) -> Result<Access> {
        let known = || self.contexts.keys().map(String::as_str).collect::<Vec<_>>().join(", ");
        match self.contexts.get(name) {
            Some(access) => Ok(access.clone()),
            None if self.contexts.is_empty() => {
                bail!("there is no context {name:?}; `hstream context add` creates one")
            }
            None => bail!("there is no context {name:?}; there are {}", known()),
        }
    }

    /// Finds a context to connect with.
    fn usable(&self, name: &str) -> Result<Access> {
        let access = self.find(name)?;
        if let Some(year) = access.edition
            && let Err(reason) = hstreamdb_proto::edition::check(&year.to_string())
        {
            bail!("context {name:?}: {reason}; save the context again with `hstream context add`");
        }
        Ok(access)
    }

    fn show(&self, show: Show) -> Result<ExitCode> {
        let is_current = |name: &String| self.current.as_ref() == Some(name);
        let list = self.contexts.iter().map(|(name, access)| {
            json!({
                "name": name,
                "current": is_current(name),
                "service_url": access.service_url,
                "tls": access.is_secure(),
                "token": access.token.is_some(),
            })
        });
        show.either(list.collect::<Vec<_>>(), || {
            let yes = |is: bool| if is { "yes" } else { "" }.to_owned();
            let rows = self.contexts.iter().map(|(name, access)| {
                let url = access.service_url.clone();
                [
                    name.clone(),
                    yes(is_current(name)),
                    url,
                    yes(access.is_secure()),
                    yes(access.token.is_some()),
                ]
            });
            table(["Name", "Current", "Address", "TLS", "Token"], rows)
        })
    }
}
