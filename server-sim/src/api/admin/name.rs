//! The argument that names a query or a connector.

use clap::Args;

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub(super) struct Name {
    /// Its name
    name: Option<String>,
    /// Its name, in the syntax of the upstream tools
    #[arg(short, long)]
    id: Option<String>,
}

impl Name {
    pub(super) fn as_str(&self) -> &str {
        self.name.as_deref().or(self.id.as_deref()).unwrap_or_default()
    }
}
