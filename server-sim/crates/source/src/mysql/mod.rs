//! Captures the changes of MySQL and MariaDB tables.
//!
//! | modules | job |
//! | --- | --- |
//! | `config`, `session`, `check`, `status`, `resume` | settings, connections, and what the server can do |
//! | `name`, `column`, `definition` | tables as the server describes them |
//! | `cell`, `charset`, `moment`, `decimal`, `binary_json`, `record` | values and records as JSON |
//! | `gtid`, `position`, `wire`, `binlog`, `layout`, `rows` | the binlog and its events |
//! | `token`, `words`, `statement`, `clause`, `declaration` | logged statements |
//! | `alteration`, `derivation` | a table's definition after a statement |
//! | `changes`, `transaction`, `prepared` | transactions |
//! | `origin`, `table`, `snapshot`, `apply`, `gaps`, `capture` | the `read` command |

mod alteration;
mod apply;
mod binary_json;
mod binlog;
mod capture;
mod cell;
mod changes;
mod charset;
mod check;
mod clause;
mod column;
mod config;
mod decimal;
mod declaration;
mod definition;
mod derivation;
mod gaps;
mod gtid;
mod layout;
mod moment;
mod name;
mod origin;
mod position;
mod prepared;
mod record;
mod resume;
mod rows;
mod session;
mod snapshot;
mod statement;
mod status;
mod table;
mod token;
mod transaction;
mod wire;
mod words;

use crate::{
    catalog::StreamName,
    source::{Source, Status},
    state::State,
};
use config::Config;
use hstream_airbyte::{
    failure::{Failure, Result},
    permissions::Permissions,
    settings::Settings,
};
use record::RecordWriter;
use serde_json::Value;
use session::Session;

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
        run(async {
            let mut session = Session::open(&self.0).await?;
            let mut streams = Vec::new();
            for table in &self.0.tables {
                let definition = definition::describe(&mut session, table).await?.definition;
                streams.push(RecordWriter::new(table, &self.0.stream(table), &definition)?.catalog_entry());
            }
            session.close().await;
            Ok(streams)
        })
    }

    fn read(&self, selected: &[StreamName], state: State) -> Result<()> {
        let tables = self.0.tables.iter().filter(|table| selected.contains(&self.0.stream(table)));
        run(capture::read(&self.0, &tables.cloned().collect::<Vec<_>>(), &state))
    }

    fn status(&self, state: &State) -> Result<Status> {
        run(status::status(&self.0, state))
    }
}

fn run<T>(command: impl Future<Output = Result<T>>) -> Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime =
        runtime.map_err(|error| Failure::system(format!("cannot start the I/O runtime: {error}")))?;
    let result = runtime.block_on(command);
    // A name lookup that has timed out must not delay the exit.
    runtime.shutdown_background();
    result
}
