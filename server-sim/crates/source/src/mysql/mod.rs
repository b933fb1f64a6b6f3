//! Captures the changes of MySQL and MariaDB tables.
//!
//! | modules | job |
//! | --- | --- |
//! | `config`, `session`, `tunnel` | settings and connections |
//! | `check`, `status`, `retention`, `resume` | what the server can do |
//! | `name`, `column`, `foreign_key`, `definition`, `listing` | tables as the server describes them |
//! | `cell`, `charset`, `moment`, `decimal`, `binary_json`, `record` | values and records as JSON |
//! | `gtid`, `position`, `timeline`, `wire`, `binlog`, `layout`, `rows` | the binlog and its events |
//! | `token`, `words`, `statement`, `clause`, `declaration`, `constant`, `variables` | logged statements |
//! | `alteration`, `derivation`, `identity` | a table's definition after a statement |
//! | `migration`, `cascade` | changes of rows that the binlog lacks |
//! | `changes`, `transaction`, `prepared` | transactions |
//! | `origin`, `table`, `roster`, `snapshot`, `locks`, `apply`, `gaps`, `capture` | the `read` command |

mod alteration;
mod apply;
mod binary_json;
mod binlog;
mod capture;
mod cascade;
mod cell;
mod changes;
mod charset;
mod check;
mod clause;
mod column;
mod config;
mod constant;
mod decimal;
mod declaration;
mod definition;
mod derivation;
mod foreign_key;
mod gaps;
mod gtid;
mod identity;
mod key_order;
mod layout;
mod listing;
mod locks;
mod migration;
mod moment;
mod name;
mod origin;
mod position;
mod prepared;
mod record;
mod resume;
mod retention;
mod roster;
mod rows;
mod session;
mod snapshot;
mod statement;
mod status;
mod table;
mod timeline;
mod token;
mod transaction;
mod tunnel;
mod variables;
mod wire;
mod words;

use crate::{
    catalog::StreamName,
    source::{Source, Status},
    state::State,
};
use config::Config;
use hstream_airbyte::{failure::Result, permissions::Permissions, settings::Settings};
use serde_json::Value;

#[derive(Debug)]
pub struct Mysql(Config);

impl Source for Mysql {
    fn spec() -> Value {
        config::spec()
    }

    fn new(settings: &Settings, permissions: &Permissions) -> Result<Mysql> {
        Config::of(settings, permissions).map(Mysql)
    }

    fn check(&self) -> Result<()> {
        run(check::check(&self.0))
    }

    fn discover(&self) -> Result<Vec<Value>> {
        run(listing::discover(&self.0))
    }

    fn read(&self, selected: &[StreamName], state: State) -> Result<()> {
        run(capture::read(&self.0, selected, &state))
    }

    fn status(&self, state: &State) -> Result<Status> {
        run(status::status(&self.0, state))
    }
}

fn run<T>(command: impl Future<Output = Result<T>>) -> Result<T> {
    let runtime = session::runtime()?;
    let result = runtime.block_on(command);
    // A name lookup that has timed out must not delay the exit.
    runtime.shutdown_background();
    result
}
